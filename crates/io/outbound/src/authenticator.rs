//! The credentials that a kubeconfig's user presents to a webhook. Those in files follow their files.

use std::{path::Path, sync::Arc};

use apimachinery::Value;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use reload::Watched;
use x509::pem::{FileError, key_pair_of};

use crate::{
    exec_plugin::{ExecPlugin, Issued, secret_header},
    kubeconfig::{ContentSource, Credentials, KubeconfigError, Settings},
    tls::Identity,
};

/// The source of one user's credentials. The default is anonymous.
#[derive(Clone, Default)]
pub(crate) struct Authenticator {
    authorization: Option<Watched<HeaderValue>>,
    identity: Option<Watched<Identity>>,
    plugin: Option<ExecPlugin>,
    impersonation: HeaderMap,
}

/// The credentials of one request.
pub(crate) struct Presented {
    pub(crate) headers: HeaderMap,
    /// The client certificate. It is the same pointer until it is replaced.
    pub(crate) identity: Option<Arc<Identity>>,
    /// The plugin's output, if any.
    pub(crate) issued: Option<Arc<Issued>>,
}

impl Authenticator {
    /// Reads the files of a user of the kubeconfig at `path`.
    pub(crate) fn load(path: &Path, settings: &Settings) -> Result<Self, KubeconfigError> {
        let config = &settings.config;
        let authorization = match &config.credentials {
            Credentials::None => None,
            Credentials::Token(token) => Some(Watched::fixed(bearer(token)?)),
            Credentials::TokenFile(path) => Some(token_file(path, settings.fallback_token.as_deref())?),
            Credentials::Basic(user, password) => {
                let text = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
                secret_header(&text).map(Watched::fixed)
            }
        };
        let identity = config.identity.clone().map(|(certificate, key)| {
            let build = |[certificate, key]: [Vec<u8>; 2]| Identity { certificate, key, files: None };
            let inline = |member: &str| format!("{}: {member} of user {:?}", path.display(), settings.user);
            let sources = [(certificate, inline("client-certificate-data")), (key, inline("client-key-data"))];
            follow("client certificate of a kubeconfig", sources, build, |[chain, key]| {
                key_pair_of(chain, key).map(drop)
            })
        });
        Ok(Authenticator {
            authorization,
            identity: identity.transpose()?,
            plugin: settings.exec.clone().map(ExecPlugin::new),
            impersonation: impersonation(&config.impersonation)?,
        })
    }

    /// Returns the authenticator for one server, given the description that a plugin may ask for.
    pub(crate) fn for_cluster(self, cluster: Value) -> Self {
        Authenticator { plugin: self.plugin.map(|plugin| plugin.for_cluster(cluster)), ..self }
    }

    /// Returns the client certificate that needs no plugin.
    pub(crate) fn identity(&self) -> Option<Arc<Identity>> {
        self.identity.as_ref().map(Watched::current)
    }

    /// Returns the current credentials.
    ///
    /// # Errors
    /// The plugin fails.
    pub(crate) async fn present(&self) -> Result<Presented, String> {
        let issued = match &self.plugin {
            Some(plugin) => Some(plugin.credentials().await.map_err(|why| format!("getting credentials: {why}"))?),
            None => None,
        };
        let mut headers = self.impersonation.clone();
        let own = self.authorization.as_ref().map(|value| HeaderValue::clone(&value.current()));
        if let Some(value) = own.or_else(|| issued.as_ref()?.authorization.clone()) {
            headers.insert(header::AUTHORIZATION, value);
        }
        let identity = self.identity().or_else(|| issued.as_ref()?.identity.clone());
        Ok(Presented { headers, identity, issued })
    }
}

/// A name for messages, and PEM text.
type Named<'a> = (&'a Path, &'a [u8]);

/// Builds a value from contents that are inline or in files, each given with the name that it has if inline. `check`
/// warns of skipped PEM blocks, and decides whether changed files replace the value.
pub(crate) fn follow<T: Send + Sync + 'static, const N: usize>(
    what: &'static str,
    sources: [(ContentSource, String); N],
    build: fn([Vec<u8>; N]) -> T,
    check: fn([Named<'_>; N]) -> Result<(), FileError>,
) -> Result<Watched<T>, KubeconfigError> {
    let (mut paths, mut contents) = (Vec::new(), Vec::new());
    for (source, _) in &sources {
        if let ContentSource::File(path) = source {
            contents.push(read(path)?);
            paths.push(path.clone());
        }
    }
    let assemble = move |files: &[Vec<u8>]| {
        let mut files = files.iter();
        let named = sources.each_ref().map(|(source, name)| match source {
            ContentSource::Inline(bytes) => (Path::new(name), bytes.as_slice()),
            ContentSource::File(path) => (path.as_path(), files.next().map(Vec::as_slice).unwrap_or_default()),
        });
        (build(named.map(|(_, content)| content.to_vec())), check(named))
    };
    // Building a client reports unusable content in upstream's words.
    let (value, _) = assemble(&contents);
    if paths.is_empty() {
        return Ok(Watched::fixed(value));
    }
    let parse = move |files: &[Vec<u8>]| {
        let (value, checked) = assemble(files);
        checked.map(|()| value)
    };
    Ok(Watched::new(what, paths.into_iter().zip(contents).collect(), value, parse))
}

fn read(path: &Path) -> Result<Vec<u8>, KubeconfigError> {
    std::fs::read(path).map_err(|error| KubeconfigError::Content { path: path.to_owned(), why: error.to_string() })
}

fn bearer(token: &str) -> Result<HeaderValue, KubeconfigError> {
    secret_header(&format!("Bearer {token}")).ok_or(KubeconfigError::Credentials)
}

/// Follows a token file. `fallback` is used until the file has a token.
fn token_file(path: &Path, fallback: Option<&str>) -> Result<Watched<HeaderValue>, KubeconfigError> {
    let own = path.to_owned();
    let parse = move |files: &[Vec<u8>]| match String::from_utf8_lossy(&files[0]).trim() {
        "" => Err(KubeconfigError::EmptyToken(own.clone())),
        token => bearer(token),
    };
    let first = read(path).and_then(|content| Ok((parse(std::slice::from_ref(&content))?, content)));
    let (value, content) = match (first, fallback) {
        (Err(error), Some(token)) => {
            tracing::warn!(%error, "cannot read a kubeconfig's tokenFile, using its token meanwhile");
            (bearer(token)?, Vec::new())
        }
        (first, _) => first?,
    };
    Ok(Watched::new("token of a kubeconfig", vec![(path.to_owned(), content)], value, parse))
}

fn impersonation(pairs: &[(String, String)]) -> Result<HeaderMap, KubeconfigError> {
    let mut headers = HeaderMap::new();
    for (name, value) in pairs {
        let wrong = |name: String, why: String| KubeconfigError::Impersonation { name, why };
        let name =
            HeaderName::from_bytes(name.as_bytes()).map_err(|error| wrong(format!("{name:?}"), error.to_string()))?;
        let value =
            HeaderValue::from_bytes(value.as_bytes()).map_err(|error| wrong(name.to_string(), error.to_string()))?;
        headers.append(name, value);
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_beyond_ascii_are_sent_as_utf8() {
        let user = |name: &str| impersonation(&[("Impersonate-User".to_owned(), name.to_owned())]);
        assert_eq!(user("josé").expect("valid")["impersonate-user"].as_bytes(), "josé".as_bytes());
        assert!(user("a\nb").is_err());
    }
}
