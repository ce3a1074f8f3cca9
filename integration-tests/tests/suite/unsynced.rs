//! Authentication, authorization and admission before their caches have synced.
