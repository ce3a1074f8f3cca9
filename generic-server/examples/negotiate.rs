//! Shows how one Accept header is negotiated for built-in and custom resources.

use generic_server::negotiate::{Offer, negotiate};

fn main() {
    let client_go = "application/vnd.kubernetes.protobuf,application/json";
    let accept = std::env::args().nth(1).unwrap_or_else(|| client_go.to_owned());
    for (resources, offer) in [("built-in", Offer::OBJECTS), ("custom", Offer::CUSTOM)] {
        match negotiate(Some(&accept), None, None, &offer) {
            Some(accepted) => println!("{resources}: {} as {:?}", accepted.media.name(), accepted.form),
            None => println!("{resources}: 406 Not Acceptable"),
        }
    }
}
