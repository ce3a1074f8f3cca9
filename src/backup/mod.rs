//! Backups of a whole installation: the embedded store, certificates and keys.
