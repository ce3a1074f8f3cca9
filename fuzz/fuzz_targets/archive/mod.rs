//! The reader of backup archives. Its neighbors depend on the whole server, so these types stand in for them. They
//! parse nothing but through serde.

use std::{collections::BTreeMap, ops::Range};

pub use backup::read;

pub const VERSION: &str = "";
pub const ROOT_KEYS: [(); 0] = [];

/// Contents by name.
pub type Contents = BTreeMap<String, Vec<u8>>;

pub mod host {
    pub fn name() -> &'static str {
        ""
    }
}

pub mod record {
    pub const ENCRYPTION: &str = "encryption-provider-config";

    #[derive(Clone, Debug, serde::Deserialize, serde::Serialize)]
    pub struct Record {
        arguments: Vec<String>,
    }

    impl Record {
        pub fn of_shown<A, B>(_: A, _: B) -> Self {
            unreachable!("the reader does not interpret flags")
        }

        pub fn shown<T>(&self) -> T {
            unreachable!("the reader does not interpret flags")
        }

        pub fn arguments(&self) -> std::iter::Empty<(&str, &str)> {
            unreachable!("the reader does not interpret flags")
        }
    }
}

#[path = "../../../crates/features/backup/src"]
mod backup {
    mod archive;

    type Observer<'a> = &'a mut dyn FnMut(&'static str, u64) -> std::io::Result<()>;

    /// Returns an intact archive's files, the place of its snapshot, and the names in its manifest.
    pub fn read(bytes: &[u8]) -> Option<(super::Contents, super::Range<u64>, Vec<String>)> {
        let read = archive::read(bytes, &mut |_, _| Ok(())).ok()?;
        Some((read.files, read.snapshot, read.manifest.listing.all().map(|file| file.name.clone()).collect()))
    }

    mod files {
        mod name;

        pub(super) use self::name::is_safe_name;
        use crate::archive::{Contents, record::Record};

        const PKI: &str = "pki";
        const FLAG_FILES: &str = "flag-files";
        pub const MAX_BYTES: usize = 4096;
        pub const MAX_FILES: usize = 8;

        pub struct Files {
            pub record: Record,
            pub listing: Listing,
            pub contents: Contents,
        }

        #[derive(Debug, serde::Deserialize, serde::Serialize)]
        pub struct FlagFile {
            pub flag: String,
            pub path: String,
            pub name: String,
        }

        #[derive(Debug, Default, serde::Deserialize, serde::Serialize)]
        #[serde(default)]
        pub struct Listing {
            pub files: Vec<FlagFile>,
            pub referred: Vec<FlagFile>,
            directories: Vec<FlagFile>,
            pub left_out: Vec<String>,
        }

        impl Listing {
            pub fn all(&self) -> impl Iterator<Item = &FlagFile> {
                self.files.iter().chain(&self.referred).chain(&self.directories)
            }

            pub fn contents(&self, _: &Contents) -> std::iter::Empty<(&FlagFile, &[u8])> {
                std::iter::empty()
            }
        }
    }

    mod keys {
        pub struct KeyPair {
            pub private: Box<KeyPair>,
        }

        impl KeyPair {
            pub fn of<A, B>(_: A, _: B) -> Self {
                unreachable!("the reader does not examine keys")
            }

            pub fn fingerprint(&self) -> Option<&str> {
                unreachable!("the reader does not examine keys")
            }
        }
    }
}
