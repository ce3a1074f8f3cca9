//! S3's credentials, from AWS's usual variables or file. No metadata service is ever asked.

use std::{fs, path::PathBuf, sync::Arc};

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use object_store::{CredentialProvider, aws::AwsCredential};

/// Returns an environment variable, unless it is empty.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Finds the credentials for each request, so that a file can be replaced without a restart.
#[derive(Debug)]
pub(super) struct Credentials;

impl Credentials {
    pub(super) fn find() -> Result<AwsCredential> {
        match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
            (Some(key_id), Some(secret_key)) => checked(key_id, secret_key, variable("AWS_SESSION_TOKEN")),
            (None, None) => from_file().context(
                "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a file in AWS_SHARED_CREDENTIALS_FILE",
            ),
            _ => bail!("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together"),
        }
    }
}

#[async_trait]
impl CredentialProvider for Credentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let failed = |error| object_store::Error::Generic { store: "S3", source: format!("{error:#}").into() };
        Self::find().map(Arc::new).map_err(failed)
    }
}

fn from_file() -> Result<AwsCredential> {
    let default = || Some(PathBuf::from(variable("HOME")?).join(".aws/credentials"));
    let path = variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(default).context("none is set")?;
    let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
    let read = || parse(&fs::read_to_string(&path)?, &profile);
    read().with_context(|| path.display().to_string())
}

fn parse(text: &str, profile: &str) -> Result<AwsCredential> {
    let heading = format!("[{profile}]");
    let value = |key: &str| {
        let section = text.lines().map(str::trim).skip_while(|line| !line.starts_with(&heading)).skip(1);
        let mut pairs = section.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
        let found = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(key));
        found.map(|(_, value)| value.trim().to_owned()).with_context(|| format!("{heading} has no {key}"))
    };
    checked(value("aws_access_key_id")?, value("aws_secret_access_key")?, value("aws_session_token").ok())
}

fn checked(key_id: String, secret_key: String, token: Option<String>) -> Result<AwsCredential> {
    // These become headers.
    if !token.iter().chain([&key_id]).all(|text| text.bytes().all(|byte| byte.is_ascii_graphic())) {
        bail!("the access key ID or the session token has a space or an unusual character");
    }
    Ok(AwsCredential { key_id, secret_key, token })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_has_only_its_own_keys() {
        let text = "[a]\r\naws_access_key_id = one\r\n[b]\n# aws_access_key_id = old\naws_access_key_id=two\n\
                    aws_secret_access_key = s=\n";
        let AwsCredential { key_id, secret_key, token } = parse(text, "b").unwrap();
        assert_eq!((&*key_id, &*secret_key, token), ("two", "s=", None));
        assert_eq!(parse(text, "a").unwrap_err().to_string(), "[a] has no aws_secret_access_key");
    }
}
