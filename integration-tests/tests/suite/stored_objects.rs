//! Objects that an older server or the Go server stored.
