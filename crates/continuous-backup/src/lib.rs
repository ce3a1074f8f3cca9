//! Continuous backup to S3 or a directory.
