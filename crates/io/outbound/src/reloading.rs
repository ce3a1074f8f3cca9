//! Clients and TLS settings whose CA bundle and certificate follow their files.

use std::{
    error::Error,
    path::{Path, PathBuf},
    sync::Arc,
};

use apimachinery::codec::text;
use net::Dial;
use reload::Watched;
use rustls::ClientConfig;
use x509::pem::{Bundle, authorities_of};

use crate::{
    client::{HttpsClient, client_through},
    rotation::Rotating,
    tls::{ClientError, Identity, Trust, tls_config},
};

/// The path of a PEM file with CAs, and the content that was read from it.
pub type CaFile = (PathBuf, Vec<u8>);

/// A client that is replaced when its CA file changes, so that no new request uses a connection that was verified with
/// the old bundle.
#[derive(Clone, Debug)]
pub struct ReloadingClient(Watched<HttpsClient>);

impl ReloadingClient {
    /// Builds a client like [`client_through`]. `file`, if given, is where the bundle in `trust` was read from.
    ///
    /// # Errors
    /// See [`client_through`].
    pub fn new(
        dial: Option<&Dial>,
        (trust, file): (Trust<'_>, Option<&Path>),
        server_name: Option<String>,
        identity: &Identity,
    ) -> Result<Self, ClientError> {
        let (dial, identity) = (dial.cloned(), identity.clone());
        following(trust, source(trust, file), move |trust| {
            client_through(dial.as_ref(), trust, server_name.clone(), Some(&identity))
        })
        .map(Self)
    }

    /// Builds a client that trusts the CAs in all of these files.
    ///
    /// # Errors
    /// See [`client_through`].
    pub fn of_files(dial: Option<&Dial>, files: Vec<CaFile>, identity: &Identity) -> Result<Self, ClientError> {
        let dial = dial.cloned();
        let identity = identity.clone();
        let bundle = joined(files.iter().map(|(_, content)| content));
        following(Trust::Bundle(&bundle), files, move |trust| {
            client_through(dial.as_ref(), trust, None, Some(&identity))
        })
        .map(Self)
    }

    /// Returns the client for the latest usable bundle.
    pub fn current(&self) -> HttpsClient {
        HttpsClient::clone(&self.0.current())
    }
}

/// The source of TLS settings for single connections.
#[derive(Clone)]
pub(crate) struct ReloadingTls(Watched<LatestIdentity>);

/// Returns the settings for one CA bundle and the latest client certificate.
type LatestIdentity = Box<dyn Fn() -> Arc<ClientConfig> + Send + Sync>;

impl ReloadingTls {
    /// Follows the file that the bundle in `trust` was read from, if given, and the files of `identity`.
    pub(crate) fn new((trust, file): (Trust<'_>, Option<&Path>), identity: &Identity) -> Result<Self, ClientError> {
        let identity = identity.clone();
        let settings = following(trust, source(trust, file), move |trust| -> Result<LatestIdentity, ClientError> {
            let config = tls_config(trust, Some(&identity), None)?;
            let Some(files) = identity.files.clone() else {
                let fixed = Arc::new(config);
                return Ok(Box::new(move || fixed.clone()));
            };
            let rotating = Rotating::new(&identity, files, config, Arc::new);
            Ok(Box::new(move || rotating.current()))
        });
        settings.map(Self)
    }

    /// Returns the settings for the latest usable files.
    pub(crate) fn current(&self) -> Arc<ClientConfig> {
        self.0.current()()
    }
}

/// Returns the file that the bundle in `trust` was read from, if there is one.
fn source(trust: Trust<'_>, file: Option<&Path>) -> Vec<CaFile> {
    let content = if let Trust::Bundle(bundle) = trust { bundle } else { &[] };
    file.map(|path| (path.to_owned(), content.to_vec())).into_iter().collect()
}

/// Joins PEM files into one bundle. Each is decoded first, because their encodings may differ.
fn joined<'a>(files: impl IntoIterator<Item = &'a Vec<u8>>) -> Vec<u8> {
    let texts: Vec<_> = files.into_iter().map(|content| text::decode(content).0).collect();
    texts.join("\n").into_bytes()
}

/// Builds a value with `trust`, and again with each usable new content of `files`. Warns of skipped PEM blocks.
fn following<T: Send + Sync + 'static>(
    trust: Trust<'_>,
    files: Vec<CaFile>,
    build: impl Fn(Trust<'_>) -> Result<T, ClientError> + Send + 'static,
) -> Result<Watched<T>, ClientError> {
    let value = build(trust)?;
    if files.is_empty() {
        return Ok(Watched::fixed(value));
    }
    for (path, content) in &files {
        // Building has reported an unusable bundle.
        let _ = authorities_of(path, content, Bundle::Servers);
    }

    let paths: Vec<_> = files.iter().map(|(path, _)| path.clone()).collect();
    let rebuild = move |contents: &[Vec<u8>]| -> Result<_, Box<dyn Error>> {
        for (path, content) in paths.iter().zip(contents) {
            // This names the line and cause of a problem, which the client's own error does not.
            authorities_of(path, content, Bundle::Servers)?;
        }
        Ok(build(Trust::Bundle(&joined(contents)))?)
    };
    Ok(Watched::new("CA bundle", files, value, rebuild))
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use rustls::{ServerConfig, sign::SingleCertAndKey};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Starts a server that keeps its connections open. Returns its URL and its self-signed certificate.
    async fn server() -> (String, String) {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        let (certificate, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        let key = x509::certified_key(certificate.as_bytes(), key.as_bytes(), &x509::provider()).expect("a pair");
        let config = ServerConfig::builder_with_provider(Arc::new(x509::provider()));
        let config = config.with_safe_default_protocol_versions().expect("versions").with_no_client_auth();
        let config = config.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("https://{}/", listener.local_addr().expect("an address"));
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let handshake = acceptor.accept(tcp);
                tokio::spawn(async move {
                    let mut stream = handshake.await?;
                    while stream.read(&mut [0; 4096]).await? > 0 {
                        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
                    }
                    std::io::Result::Ok(())
                });
            }
        });
        (url, certificate)
    }

    #[tokio::test]
    async fn replaced_ca_ends_old_trust() {
        let ((old, old_ca), (new, new_ca)) = (server().await, server().await);
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, &old_ca).expect("written");
        let trust = (Trust::Bundle(old_ca.as_bytes()), Some(file.path()));
        let client = ReloadingClient::new(None, trust, None, &Identity::default()).expect("a client");
        let reaches = async |url: &str| {
            let request = http::Request::get(url).body(crate::full("")).expect("a request");
            client.current().request(request).await.is_ok()
        };
        assert_eq!((reaches(&old).await, reaches(&new).await), (true, false));
        std::fs::write(&file, new_ca).expect("written");
        let reloaded = async {
            while !reaches(&new).await {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), reloaded).await.expect("the new CA is trusted");
        assert!(!reaches(&old).await);
    }
}
