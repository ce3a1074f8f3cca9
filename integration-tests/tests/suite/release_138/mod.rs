//! What Kubernetes 1.38 has changed, beside the answers of 1.37.

mod access_reviews;
mod admission_files;
mod command_lines;
mod compressed_values;
mod controllers;
mod custom_rules;
mod devices;
mod group_rules;
mod pods;
mod protocol;
mod quantities_and_plugins;
mod tables;
