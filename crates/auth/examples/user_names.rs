//! Classifies user names as service accounts, nodes or plain users.

fn main() {
    for name in ["system:serviceaccount:team:builder", "system:serviceaccount:team:A", "system:node:n1", "alice"] {
        match (auth::service_account_of_name(name), auth::node_of_name(name)) {
            (Some((namespace, account)), _) => println!("{name}: service account {account} in {namespace}"),
            (_, Some(node)) => println!("{name}: node {node}"),
            _ => println!("{name}: user"),
        }
    }
}
