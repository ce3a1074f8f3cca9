//! The rules of objects that an OpenAPI schema describes, rather than a built-in type: those of CRDs, and those of the
//! Rust types in [`resource`](crate::resource).

pub mod cel;
mod columns;
mod scale;
mod strategy;

use apimachinery::{Str, meta::GvkRef};
use aws_lc_rs::digest;
use base64::{Engine as _, engine::general_purpose::STANDARD};
pub use columns::Columns;
pub use scale::ScalePaths;
pub(crate) use scale::unreadable_scale;
pub use strategy::{CustomStrategy, CustomVersion, Hooks};

/// Returns the hash by which discovery shows the storage version.
pub fn storage_hash(GvkRef { group, version, kind }: GvkRef<'_>) -> Str {
    let digest = digest::digest(&digest::SHA256, format!("{group}/{version}/{kind}").as_bytes());
    STANDARD.encode(&digest.as_ref()[..8]).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_storage_hash_is_upstreams() {
        assert_eq!(storage_hash(GvkRef::new("crd-create.example.dev", "v1", "Gear")), "E+zMBSBIsDY=");
        assert_eq!(storage_hash(GvkRef::new("group-crd.test", "v1", "Gadget")), "bXdS8KWgAkU=");
    }
}
