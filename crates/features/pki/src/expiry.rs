//! The metrics of when the server's certificates expire.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
};

use generic_server::transport::CertificateFiles;
use histograms::families::{describe, family, labels, number};
use parking_lot::Mutex;
use prometheus::{
    core::{Collector, Desc},
    proto::{MetricFamily, MetricType},
};
use reload::Stamp;
use x509::pem::{Bundle, Pem};

use super::{Options, Pki};

/// Reports the expiry of each certificate in use. A scrape reads only the files that have changed.
pub struct Expiry {
    desc: Desc,
    lifetime: Desc,
    sources: Mutex<Vec<Source>>,
}

/// A certificate with its key, or a CA bundle.
struct Source {
    name: String,
    certificate: PathBuf,
    key: Option<PathBuf>,
    stamp: Option<Stamp>,
    /// The validity period of the last usable content, which is what the server keeps using.
    validity: Option<(i64, i64)>,
}

impl Expiry {
    /// Makes the collector for a server's certificates.
    pub fn new(options: &Options, pki: &Pki) -> Self {
        let pairs = [
            ("serving", Some(&pki.tls.default)),
            ("loopback", pki.loopback.as_ref()),
            ("admin", pki.admin.as_ref()),
            ("kubelet-client", Some(&pki.kubelet_client)),
            ("front-proxy-client", Some(&pki.proxy_client)),
            ("etcd-client", options.etcd_client.as_ref()),
        ];
        let bundles = [
            ("ca", pki.own_ca.as_ref()),
            ("client-ca", Some(&pki.client_ca)),
            ("front-proxy-ca", Some(&pki.front_proxy_ca)),
            ("root-ca", pki.root_ca_file.as_ref()),
        ];
        let others = options.other_bundles.iter().map(|(name, path)| Source::bundle(name, path));
        let sni =
            options.serving.sni.iter().enumerate().map(|(at, sni)| Source::pair(&format!("sni-{at}"), &sni.files));
        let sources = pairs
            .into_iter()
            .filter_map(|(name, files)| Some(Source::pair(name, files?)))
            .chain(bundles.into_iter().filter_map(|(name, path)| Some(Source::bundle(name, path?))))
            .chain(others)
            .chain(sni);
        let desc = describe(
            "apiserver_certificate_expiration_timestamp_seconds",
            "When a certificate in use expires, in Unix seconds. For a chain or a CA bundle, the earliest.",
            &["name"],
        );
        let lifetime = describe(
            "apiserver_certificate_lifetime_seconds",
            "The whole validity period of a certificate in use. For a chain or a CA bundle, of the first to expire.",
            &["name"],
        );
        // A pipe cannot be read again.
        let mut sources: Vec<_> = sources.filter(|source| source.certificate.is_file()).collect();
        sources.iter_mut().for_each(Source::refresh);
        Expiry { desc, lifetime, sources: Mutex::new(sources) }
    }
}

impl Collector for Expiry {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.desc, &self.lifetime]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut sources = self.sources.lock();
        sources.iter_mut().for_each(Source::refresh);
        let gauges = |desc: &Desc, value: fn((i64, i64)) -> i64| {
            let series = sources.iter().filter_map(|source| {
                Some(number(
                    labels([("name", source.name.as_str())]),
                    MetricType::GAUGE,
                    value(source.validity?) as f64,
                ))
            });
            family(desc, MetricType::GAUGE, series.collect())
        };
        gauges(&self.desc, |(_, end)| end)
            .into_iter()
            .chain(gauges(&self.lifetime, |(start, end)| end - start))
            .collect()
    }
}

impl Source {
    fn bundle(name: &str, path: &Path) -> Self {
        Source { name: name.to_owned(), certificate: path.to_owned(), key: None, stamp: None, validity: None }
    }

    fn pair(name: &str, files: &CertificateFiles) -> Self {
        Source { key: Some(files.key.clone()).filter(|key| key.is_file()), ..Self::bundle(name, &files.certificate) }
    }

    fn refresh(&mut self) {
        let stamp = Some(Stamp::of([&self.certificate].into_iter().chain(&self.key)));
        if stamp != self.stamp {
            self.validity = self.read().or(self.validity);
            self.stamp = stamp;
        }
    }

    fn read(&self) -> Option<(i64, i64)> {
        let found = Pem::parse(&std::fs::read(&self.certificate).ok()?).authorities(Bundle::Etcd).ok()?;
        // The server has checked the first pair already.
        if let Some(key) = self.key.as_ref().filter(|_| self.stamp.is_some()) {
            Pem::parse(&std::fs::read(key).ok()?).key_for(&found.first()?.1, &x509::provider()).ok()?;
        }
        // A bundle may still hold the predecessor of a renewed CA.
        let mut by_subject: HashMap<&[u8], (i64, i64)> = HashMap::new();
        for (_, certificate) in &found {
            let latest = by_subject.entry(certificate.raw_subject()).or_insert(certificate.validity());
            *latest = std::cmp::max_by_key(*latest, certificate.validity(), |(_, end)| *end);
        }
        by_subject.into_values().min_by_key(|(_, end)| *end)
    }
}
