//! The flags and files that a control plane in process has by default.

use std::{ffi::OsString, fs, io};

use ::flags::Parsed;
use assembly::instance;
use configuration::{
    config::Config,
    flags::{self, FLAGS},
};
use rcgen::KeyPair;
use tempfile::TempDir;

use super::ControlPlaneError;

/// The configuration of a control plane, and its data directory unless the flags name one.
pub(super) struct Settings {
    pub(super) flags: Parsed,
    pub(super) config: Config,
    pub(super) directory: Option<TempDir>,
}

impl Settings {
    pub(super) fn new(given: Vec<OsString>) -> Result<Self, ControlPlaneError> {
        let parse = |arguments| flags::parse(arguments).map_err(|error| ControlPlaneError::Flags(error.to_string()));
        let flags = parse(given.clone())?;
        if let Some(flag) = process_flag(&flags) {
            return Err(ControlPlaneError::ProcessFlag(flag));
        }
        // A later value replaces an earlier one, except in a list.
        let mut arguments: Vec<OsString> =
            ["--bind-address=127.0.0.1", "--secure-port=0", "--record-refusals", "--record-activity"]
                .map(Into::into)
                .into();
        let directory = (!flags.is_given("data-dir")).then(temporary_directory).transpose()?;
        arguments.extend(directory.iter().flat_map(|directory| ["--data-dir".into(), directory.path().into()]));
        arguments.extend(given);
        let flags = parse(arguments)?;
        let config = instance::read_config(&flags, |_| ());
        let config = config.map_err(|error| ControlPlaneError::Flags(format!("{error:#}")))?;
        if config.authentication.client_ca.is_some() {
            return Err(ControlPlaneError::NoAdministrator);
        }
        Ok(Settings { flags, config, directory })
    }
}

/// Returns a flag that was given although it configures the process's log, or prints instead of serving.
fn process_flag(flags: &Parsed) -> Option<&'static str> {
    let prints = |name: &str| name == "help" || name == "version" && !flags.text(name).starts_with('v');
    FLAGS
        .iter()
        .filter(|flag| flag.section == "Logs" || prints(flag.name))
        .map(|flag| flag.name)
        .find(|name| flags.is_given(name))
}

/// Creates a data directory with an ECDSA key for service account tokens. The usual RSA key takes longer to generate
/// than all the rest of a start.
fn temporary_directory() -> io::Result<TempDir> {
    let directory = tempfile::Builder::new().prefix("kube-apiserver-").tempdir()?;
    fs::set_permissions(directory.path(), std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
    pki::skip_syncs();
    let (pki, key) = (
        directory.path().join("pki"),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)?,
    );
    pki::store_service_account_key(&pki, &key).map_err(io::Error::other)?;
    Ok(directory)
}
