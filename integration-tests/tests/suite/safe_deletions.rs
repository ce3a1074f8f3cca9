//! Deletions that the server starts itself are confirmed against the store.
