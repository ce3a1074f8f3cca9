//! Turns a command line into options.

use std::{
    ffi::OsString,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    time::Duration,
};

use apimachinery::Str;
use authn::RequestHeaderOptions;
use flags::{Flag, FlagError, Parsed, Parser};

use super::{
    AuthenticationOptions, AuthorizationOptions, HealthOptions, Options, RequestOptions, ServingOptions,
    StorageOptions, table::FLAGS,
};
use crate::{
    logging::{self, LogFormat, Logging},
    transport::{BindOptions, CertificateFiles, ShutdownOptions},
};

/// A command line that gives no options.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OptionsError {
    /// It asks for the help, which this holds.
    #[error("{0}")]
    Help(String),
    /// A flag is unknown, or its value is not of its type.
    #[error(transparent)]
    Flag(#[from] FlagError),
    /// A value is not allowed.
    #[error("--{flag} {rule}")]
    Invalid {
        /// The flag.
        flag: &'static str,
        /// The rule that it breaks.
        rule: &'static str,
    },
    /// A flag is set without one that it depends on.
    #[error("--{flag} needs --{missing}")]
    Incomplete {
        /// The flag.
        flag: &'static str,
        /// The other.
        missing: &'static str,
    },
    /// The tracing configuration is unusable.
    #[cfg(feature = "tracing")]
    #[error(transparent)]
    Tracing(#[from] crate::tracer::TracingError),
}

impl Default for Options {
    fn default() -> Self {
        Options::parse([""; 0]).expect("the defaults are valid")
    }
}

impl Options {
    /// Parses the program's arguments. For `--help` or a mistake, it prints a message and exits.
    pub fn from_command_line() -> Self {
        Self::from_command_line_with(&[]).0
    }

    /// Like [`Self::from_command_line`], for a program with flags of its own. Also returns the values of all flags.
    pub fn from_command_line_with(own: &'static [Flag]) -> (Self, Parsed) {
        Self::parse_with(std::env::args_os().skip(1), own).unwrap_or_else(|error| {
            use std::io::Write as _;
            // A reader that has gone changes nothing.
            if let OptionsError::Help(help) = &error {
                let _ = write!(std::io::stdout(), "{help}");
                std::process::exit(0);
            }
            eprintln!("Error: {}", logging::escaped(&error.to_string()));
            std::process::exit(1)
        })
    }

    /// Parses the arguments after a program's name.
    ///
    /// # Errors
    /// The first mistake, or the help.
    pub fn parse(arguments: impl IntoIterator<Item = impl Into<OsString>>) -> Result<Self, OptionsError> {
        Self::parse_with(arguments, &[]).map(|(options, _)| options)
    }

    /// Like [`Self::parse`], for a program with flags of its own. Also returns the values of all flags.
    ///
    /// ```
    /// use generic_server::{Options, flags::{Flag, ValueKind}};
    ///
    /// static OWN: &[Flag] = &[Flag::new("metric-resolution", ValueKind::Duration, "1m0s", "Time between scrapes.")];
    /// let (_, flags) = Options::parse_with(["--metric-resolution=15s"], OWN).unwrap();
    /// assert_eq!(flags.duration("metric-resolution").positive().as_secs(), 15);
    /// ```
    ///
    /// # Errors
    /// The first mistake, or the help.
    pub fn parse_with(
        arguments: impl IntoIterator<Item = impl Into<OsString>>,
        own: &'static [Flag],
    ) -> Result<(Self, Parsed), OptionsError> {
        if let Some(flag) = own.iter().find(|flag| FLAGS.iter().any(|known| known.name == flag.name)) {
            return Err(OptionsError::Invalid { flag: flag.name, rule: "is defined twice" });
        }
        if let Some(flag) = own.iter().find(|flag| !flag.has_valid_default()) {
            return Err(OptionsError::Invalid { flag: flag.name, rule: "has a default that is not of its kind" });
        }
        let program = std::env::args_os().next().map(PathBuf::from).unwrap_or_default();
        let program = program.file_name().map_or(Path::new("apiserver"), Path::new).display().to_string();
        let flags = Parser::new(&program, FLAGS).with(own).parse(arguments.into_iter().map(Into::into));
        if flags.bool("help") {
            return Err(OptionsError::Help(help(&program, own)));
        }
        let flags = flags.valid()?;
        Ok((Values(&flags).options(program)?, flags))
    }
}

fn help(program: &str, own: &[Flag]) -> String {
    let section = |flags: &[Flag]| {
        let title =
            if flags[0].section.is_empty() { "Flags".to_owned() } else { format!("{} flags", flags[0].section) };
        format!("\n{title}:\n\n{}", flags.iter().map(Flag::help_entry).collect::<String>())
    };
    let sections = [own, FLAGS].into_iter().flat_map(|flags| flags.chunk_by(|a, b| a.section == b.section));
    format!("Usage: {program} [flags]\n{}", sections.map(section).collect::<String>())
}

/// Reads and checks the values of flags.
struct Values<'a>(&'a Parsed);

impl Values<'_> {
    fn options(&self, program: String) -> Result<Options, OptionsError> {
        let requests = RequestOptions {
            timeout: self.duration("request-timeout")?,
            max_reads: self.count("max-requests-inflight")?,
            max_writes: self.count("max-mutating-requests-inflight")?,
            refused_until_ready: false,
        };
        Ok(Options {
            serving: self.serving(requests.timeout())?,
            requests,
            kubeconfig: self.path("kubeconfig"),
            authentication: self.authentication()?,
            authorization: AuthorizationOptions {
                kubeconfig: self.path("authorization-kubeconfig"),
                always_allow_paths: self.0.list("authorization-always-allow-paths"),
                authorized_ttl: self.duration("authorization-webhook-cache-authorized-ttl")?,
                unauthorized_ttl: self.duration("authorization-webhook-cache-unauthorized-ttl")?,
            },
            disabled_admission_plugins: self.0.list("disable-admission-plugins"),
            storage: self.storage()?,
            health: HealthOptions {
                store_timeout: Duration::from_secs(2),
                store_ready_timeout: Duration::from_secs(2),
                livez_grace_period: Duration::ZERO,
                cache_sync_timeout: Duration::from_secs(60),
                object_count_period: Duration::from_secs(60),
                store_size_period: Duration::from_secs(30),
            },
            profiling: cfg!(feature = "profiling") && self.0.bool("profiling"),
            #[cfg(feature = "tracing")]
            tracing: self.path("tracing-config-file").map(|path| crate::tracer::Tracing::load(&path)).transpose()?,
            logging: self.logging(program)?,
        })
    }

    fn serving(&self, drain: Duration) -> Result<ServingOptions, OptionsError> {
        let invalid = OptionsError::Invalid { flag: "secure-port", rule: "must be between 0 and 65535" };
        let port = u16::try_from(self.0.int("secure-port")).map_err(|_| invalid)?;
        let address = self.0.ip("bind-address").unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let certificate = self.pair("tls-cert-file", "tls-private-key-file")?;
        Ok(ServingOptions {
            bind: BindOptions { address, port, share_port: false },
            certificate: certificate.map(|(certificate, key)| CertificateFiles { certificate, key }),
            cert_dir: self.0.text("cert-dir").into(),
            only_tls13: match self.0.text("tls-min-version").as_str() {
                "VersionTLS13" => true,
                "" | "VersionTLS12" => false,
                _ => {
                    return Err(OptionsError::Invalid {
                        flag: "tls-min-version",
                        rule: "must be VersionTLS12 or VersionTLS13",
                    });
                }
            },
            connection: Default::default(),
            shutdown: ShutdownOptions { delay: self.duration("shutdown-delay-duration")?, drain, ..Default::default() },
        })
    }

    fn authentication(&self) -> Result<AuthenticationOptions, OptionsError> {
        let request_header_ca = self.path("requestheader-client-ca-file");
        let list = |flag| match self.0.is_given(flag) && request_header_ca.is_none() {
            // The cluster's value would silently win, which for allowed names is less strict than was asked.
            true if flag == "requestheader-allowed-names" => {
                Err(OptionsError::Incomplete { flag, missing: "requestheader-client-ca-file" })
            }
            _ => Ok(self.0.list(flag).into_iter().map(Str::from).collect()),
        };
        Ok(AuthenticationOptions {
            kubeconfig: self.path("authentication-kubeconfig"),
            skip_lookup: self.0.bool("authentication-skip-lookup"),
            tolerate_lookup_failure: self.0.bool("authentication-tolerate-lookup-failure"),
            token_cache_ttl: self.duration("authentication-token-webhook-cache-ttl")?,
            client_ca: self.path("client-ca-file"),
            request_header: RequestHeaderOptions {
                allowed_names: list("requestheader-allowed-names")?,
                username_headers: list("requestheader-username-headers")?,
                uid_headers: list("requestheader-uid-headers")?,
                group_headers: list("requestheader-group-headers")?,
                extra_prefixes: list("requestheader-extra-headers-prefix")?,
            },
            request_header_ca,
        })
    }

    fn storage(&self) -> Result<StorageOptions, OptionsError> {
        Ok(StorageOptions {
            data_dir: self
                .path("data-dir")
                .ok_or(OptionsError::Invalid { flag: "data-dir", rule: "must not be empty" })?,
            #[cfg(feature = "etcd")]
            etcd: self.etcd()?,
            prefix: self.0.text("etcd-prefix"),
            compaction_interval: self.duration("etcd-compaction-interval")?,
        })
    }

    #[cfg(feature = "etcd")]
    fn etcd(&self) -> Result<Option<storage::etcd::EtcdOptions>, OptionsError> {
        let (servers, ca) = (self.0.list("etcd-servers"), self.path("etcd-cafile"));
        let identity = self.pair("etcd-certfile", "etcd-keyfile")?;
        if servers.is_empty() {
            let given = ["etcd-cafile", "etcd-certfile"].into_iter().find(|flag| self.path(flag).is_some());
            return given.map_or(Ok(None), |flag| Err(OptionsError::Incomplete { flag, missing: "etcd-servers" }));
        }
        Ok(Some(storage::etcd::EtcdOptions { servers, ca, identity, ..Default::default() }))
    }

    fn logging(&self, program: String) -> Result<Logging, OptionsError> {
        let format = match self.0.text("logging-format").as_str() {
            "text" => LogFormat::Text,
            "json" => LogFormat::Json,
            _ => return Err(OptionsError::Invalid { flag: "logging-format", rule: "must be text or json" }),
        };
        // A binary's crate has the binary's name.
        let verbosity = self.0.int("v");
        Ok(Logging { verbosity, modules: [(program, verbosity)].into(), format, ..Logging::default() })
    }

    fn path(&self, flag: &str) -> Option<PathBuf> {
        Some(self.0.text(flag)).filter(|text| !text.is_empty()).map(PathBuf::from)
    }

    fn pair(&self, first: &'static str, second: &'static str) -> Result<Option<(PathBuf, PathBuf)>, OptionsError> {
        match (self.path(first), self.path(second)) {
            (Some(_), None) => Err(OptionsError::Incomplete { flag: first, missing: second }),
            (None, Some(_)) => Err(OptionsError::Incomplete { flag: second, missing: first }),
            (first, second) => Ok(first.zip(second)),
        }
    }

    fn duration(&self, flag: &'static str) -> Result<Duration, OptionsError> {
        self.0.duration(flag).to_std().ok_or(OptionsError::Invalid { flag, rule: "must not be negative" })
    }

    fn count(&self, flag: &'static str) -> Result<u64, OptionsError> {
        u64::try_from(self.0.int(flag)).map_err(|_| OptionsError::Invalid { flag, rule: "must not be negative" })
    }
}

#[cfg(test)]
mod tests {
    use flags::ValueKind;

    use super::*;

    #[test]
    fn mistakes_name_their_flag() {
        for (argument, expected) in [
            ("--secure-port=70000", "--secure-port must be between 0 and 65535"),
            ("--tls-cert-file=a", "--tls-cert-file needs --tls-private-key-file"),
            ("--request-timeout=-1s", "--request-timeout must not be negative"),
            ("--requestheader-allowed-names=a", "--requestheader-allowed-names needs --requestheader-client-ca-file"),
            ("--kubeconfi=a", "unknown flag: --kubeconfi; did you mean --kubeconfig?"),
        ] {
            assert_eq!(Options::parse([argument]).expect_err(argument).to_string(), expected);
        }
    }

    #[test]
    fn a_programs_flags_are_checked_and_listed() {
        static TAKEN: &[Flag] = &[Flag::new("v", ValueKind::Bool, "", "")];
        static INVALID: &[Flag] = &[Flag::new("size", ValueKind::Int, "large", "")];
        static OWN: &[Flag] = &[Flag::new("size", ValueKind::Int, "3", "How large.")];
        let message = |own| Options::parse_with(["--help"], own).expect_err("no options").to_string();
        assert_eq!(message(TAKEN), "--v is defined twice");
        assert_eq!(message(INVALID), "--size has a default that is not of its kind");
        assert!(message(OWN).contains("--size int\n          How large. (default 3)"));
        assert!(FLAGS.iter().all(Flag::has_valid_default));
    }
}
