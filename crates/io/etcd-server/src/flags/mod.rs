//! Parses and validates etcd's flags and environment variables into a configuration.

mod error;
mod table;

use std::{path::PathBuf, sync::Arc, time::Duration};

use flags::{Effect, Flag, Parsed, Parser, ValueKind};
use storage::embedded::{EmbeddedOptions, UnsyncedFiles};
use tracing::level_filters::LevelFilter;

pub use self::error::{FlagError, UrlFault};
use self::table::FLAGS;
use crate::{
    compaction::{self, Retention},
    database::Limits,
    serve::{Config, Listen, TlsFiles},
};

/// The default quota, as in etcd.
const QUOTA: u64 = 2 << 30;
const CLIENTS: &str = "http://localhost:2379";
const PEERS: &str = "http://localhost:2380";

/// The action that the command line requests.
#[derive(Debug)]
pub enum Asked {
    /// Run the server.
    Run(Box<Flags>),
    /// Print the version.
    Version,
    /// Print the flags.
    Help,
}

/// The parsed flags.
#[derive(Debug)]
pub struct Flags {
    /// The server configuration.
    pub config: Config,
    /// The log level.
    pub log_level: LevelFilter,
}

/// Returns the help text for all flags.
pub(crate) fn help() -> String {
    let entry = |flag: &Flag| {
        let value = if flag.kind == ValueKind::Bool { "" } else { " VALUE" };
        format!("  --{}{value}\n        {}\n", flag.name, flag.description())
    };
    let entries: String = FLAGS.iter().map(entry).collect();
    let usage = "Usage: etcd [FLAGS]\n\nEvery flag can be given by the environment too: --data-dir is ETCD_DATA_DIR.";
    format!("{usage}\n\n{}", entries.trim_end())
}

impl Flags {
    /// Parses arguments and the environment (`ETCD_DATA_DIR` is `--data-dir`). Arguments take precedence.
    ///
    /// # Errors
    /// A flag is unknown or rejected, a value is invalid, or flags conflict.
    pub fn parse(
        arguments: impl Iterator<Item = String>,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<Asked, FlagError> {
        let settings = || FLAGS.iter().filter(|flag| !["help", "version"].contains(&flag.name));
        let from_environment = environment.filter_map(|(name, value)| {
            settings().find(|flag| variable(flag.name) == name).map(|flag| format!("--{}={value}", flag.name))
        });
        let parsed = Parser::new("etcd", FLAGS).single_dash().parse(from_environment.chain(arguments).map(Into::into));
        if parsed.bool("version") {
            return Ok(Asked::Version);
        }
        if parsed.bool("help") {
            return Ok(Asked::Help);
        }
        let given = Given(parsed.valid().map_err(FlagError::of_syntax)?);
        settings().try_for_each(|flag| given.check_supported(flag))?;
        given.flags().map(|flags| Asked::Run(Box::new(flags)))
    }
}

fn variable(flag: &str) -> String {
    format!("ETCD_{}", flag.replace('-', "_").to_uppercase())
}

/// The raw flag values.
struct Given(Parsed);

impl Given {
    fn check_supported(&self, flag: &Flag) -> Result<(), FlagError> {
        let value =
            if flag.kind == ValueKind::Bool { self.0.bool(flag.name).to_string() } else { self.0.text(flag.name) };
        // A disabled or default value requests nothing.
        if flag.effect == Effect::Refused && !matches!(&*value, "" | "0" | "false" | "0s") {
            return Err(FlagError::Refused { flag: flag.name, value, why: flag.help });
        }
        Ok(())
    }

    fn get(&self, name: &str) -> Option<String> {
        Some(self.0.text(name)).filter(|value| !value.is_empty())
    }

    fn number<T: std::str::FromStr>(&self, name: &'static str, default: T) -> Result<T, FlagError> {
        let Some(text) = self.get(name) else { return Ok(default) };
        text.parse().map_err(|_| FlagError::invalid(name, &text))
    }

    fn flags(&self) -> Result<Flags, FlagError> {
        let name = self.get("name").unwrap_or_else(|| "default".to_owned());
        let peer_urls = self.urls("initial-advertise-peer-urls", PEERS)?;
        self.urls("listen-peer-urls", PEERS)?;
        self.check_cluster(&name)?;
        if self.get("listen-client-urls").is_some() && self.get("advertise-client-urls").is_none() {
            return Err(FlagError::NotAdvertised);
        }
        let quota: i64 = self.number("quota-backend-bytes", 0)?;
        let limits = Limits {
            txn_ops: self.number("max-txn-ops", 128)?,
            request_bytes: self.number("max-request-bytes", 1536 << 10)?,
            quota: if quota == 0 { QUOTA } else { u64::try_from(quota).unwrap_or(0) },
        };
        let config = Config {
            data_dir: self.get("data-dir").map_or_else(|| format!("{name}.etcd").into(), PathBuf::from),
            from_snapshot: self.get("from-snapshot").map(PathBuf::from),
            store: self.store(),
            limits,
            listen: self.listen()?,
            tls: self.tls()?,
            client_urls: self.urls("advertise-client-urls", CLIENTS)?.into_iter().map(Url::into_text).collect(),
            peer_urls: peer_urls.into_iter().map(Url::into_text).collect(),
            progress_interval: self.progress_interval()?,
            retention: self.retention()?,
            name,
        };
        Ok(Flags { config, log_level: self.log_level()? })
    }

    fn store(&self) -> EmbeddedOptions {
        match self.0.bool("unsafe-no-fsync") {
            true => EmbeddedOptions { relaxed: true, files: Arc::new(UnsyncedFiles), ..EmbeddedOptions::default() },
            false => EmbeddedOptions::default(),
        }
    }

    /// Rejects a cluster that excludes this member or has several members.
    fn check_cluster(&self, name: &str) -> Result<(), FlagError> {
        if let Some(state) = self.get("initial-cluster-state").filter(|state| !matches!(&**state, "new" | "existing")) {
            return Err(FlagError::invalid("initial-cluster-state", &state));
        }
        let Some(cluster) = self.get("initial-cluster") else { return Ok(()) };
        let mut names: Vec<&str> =
            cluster.split(',').map(|member| member.split_once('=').map_or(member, |(name, _)| name)).collect();
        names.dedup();
        match &*names {
            [one] if *one == name => Ok(()),
            [_] => Err(FlagError::NotOfCluster(name.to_owned())),
            _ => Err(FlagError::Cluster(cluster.clone())),
        }
    }

    fn listen(&self) -> Result<Vec<Listen>, FlagError> {
        let mut listen = Vec::new();
        for (flag, default, metrics_only) in [("listen-client-urls", CLIENTS, false), ("listen-metrics-urls", "", true)]
        {
            for url in self.urls(flag, default)? {
                listen.push(Listen { tls: url.tls, address: url.address, metrics_only });
            }
        }
        Ok(listen)
    }

    fn tls(&self) -> Result<Option<TlsFiles>, FlagError> {
        let ca = self.get("trusted-ca-file");
        match (self.get("cert-file"), self.get("key-file")) {
            (Some(certificate), Some(key)) => {
                let wanted = self.0.bool("client-cert-auth");
                // etcd requires client certificates whenever a CA is configured.
                if wanted && ca.is_none() {
                    return Err(FlagError::NoClientAuthority);
                }
                let client_ca = ca.map(PathBuf::from);
                Ok(Some(TlsFiles { certificate: certificate.into(), key: key.into(), client_ca }))
            }
            (None, None) => Ok(None),
            _ => Err(FlagError::HalfIdentity),
        }
    }

    fn progress_interval(&self) -> Result<Duration, FlagError> {
        let names = ["watch-progress-notify-interval", "experimental-watch-progress-notify-interval"];
        let Some((name, text)) = names.iter().find_map(|name| Some((name, self.get(name)?))) else {
            return Ok(Duration::from_secs(600));
        };
        let interval = parse_duration(&text).filter(|interval| *interval >= Duration::from_millis(1));
        interval.ok_or_else(|| FlagError::invalid(name, &text))
    }

    fn retention(&self) -> Result<Option<Retention>, FlagError> {
        let (mode, retention) = (self.get("auto-compaction-mode"), self.get("auto-compaction-retention"));
        let (mode, retention) = (mode.as_deref().unwrap_or("periodic"), retention.as_deref().unwrap_or("0"));
        Ok(compaction::parse(mode, retention, parse_duration)?)
    }

    fn log_level(&self) -> Result<LevelFilter, FlagError> {
        match self.get("log-level").as_deref().unwrap_or("info") {
            "debug" => Ok(LevelFilter::DEBUG),
            "info" => Ok(LevelFilter::INFO),
            "warn" => Ok(LevelFilter::WARN),
            "error" | "dpanic" | "panic" | "fatal" => Ok(LevelFilter::ERROR),
            other => Err(FlagError::LogLevel(other.to_owned())),
        }
    }

    fn urls(&self, name: &'static str, default: &str) -> Result<Vec<Url>, FlagError> {
        let text = self.get(name).unwrap_or_else(|| default.to_owned());
        let urls = text.split(',').filter(|url| !url.is_empty());
        let wrong = |why| FlagError::Url { flag: name, value: text.clone(), why };
        urls.map(|url| Url::parse(url).map_err(wrong)).collect()
    }
}

/// A server URL without a path.
struct Url {
    tls: bool,
    address: String,
    text: String,
}

impl Url {
    fn parse(text: &str) -> Result<Url, UrlFault> {
        let (scheme, rest) = text.split_once("://").ok_or(UrlFault::NoScheme)?;
        let tls = match scheme {
            "http" => false,
            "https" => true,
            _ => return Err(UrlFault::Scheme(text.to_owned())),
        };
        let address = rest.strip_suffix('/').unwrap_or(rest);
        if address.contains('/') {
            return Err(UrlFault::Path(text.to_owned()));
        }
        let port = address.rsplit_once(':').map(|(_, port)| port);
        if port.and_then(|port| port.parse::<u16>().ok()).is_none() {
            return Err(UrlFault::NoPort(text.to_owned()));
        }
        Ok(Url { tls, address: address.to_owned(), text: text.to_owned() })
    }

    fn into_text(self) -> String {
        self.text
    }
}

/// Parses a Go duration that is not negative.
fn parse_duration(text: &str) -> Option<Duration> {
    apimachinery::meta::GoDuration::parse(text).ok()?.to_std()
}

#[cfg(test)]
mod tests;
