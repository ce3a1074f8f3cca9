//! S3's credentials, from AWS's usual variables or file. No metadata service is ever asked.

use std::{fs, path::PathBuf, sync::Arc};

use anyhow::{Context as _, Result, bail};
use apimachinery::codec::text;
use async_trait::async_trait;
use ini::Ini;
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
    let read = || parse(&text::decode(&fs::read(&path)?).0, &profile);
    read().with_context(|| path.display().to_string())
}

fn parse(text: &str, profile: &str) -> Result<AwsCredential> {
    let (mut pairs, mut is_in_profile) = (Vec::new(), false);
    // Each line is parsed by itself, so that a mistake hides no other line, and breaks no other profile.
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_in_profile = name == profile;
        } else if is_in_profile {
            // The parser's message could quote a secret.
            let Ok(parsed) = Ini::load_from_str_noescape(&format!("{line} ")) else {
                bail!("line {number} has no =, or a quote or a bracket that is not closed")
            };
            let found = parsed.iter().flat_map(|(_, pairs)| pairs.iter());
            pairs.extend(found.map(|(name, value)| (number, name.to_owned(), value.to_owned())));
        }
    }

    // AWS's tools disagree on a repeated key: the CLI refuses the file, and the Go SDK takes the last value.
    let optional = |key: &str| {
        let mut found = pairs.iter().filter(|(_, name, _)| name.eq_ignore_ascii_case(key));
        let Some((first, _, value)) = found.next() else { return Ok(None) };
        if let Some((second, ..)) = found.find(|(.., other)| other != value) {
            bail!("lines {first} and {second} give [{profile}] different values of {key}; remove one");
        }
        Ok((!value.is_empty()).then(|| value.clone()))
    };
    let required = |key: &str| optional(key)?.with_context(|| format!("[{profile}] has no {key}"));
    checked(required("aws_access_key_id")?, required("aws_secret_access_key")?, optional("aws_session_token")?)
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

    #[test]
    fn file_is_read_as_people_write_it() {
        for (text, secret) in [
            ("[a] main\nID=\"k\"\nSECRET = 's/+'\nTOKEN=t", "s/+"),
            ("  [a] # work\n  ; old\n\tID = k # new\n  # a note\n  TOKEN = t\n\nSECRET=#s;\n", "#s;"),
            ("[ a ]\nID=x\n[a]\nID=k\nSECRET=\\n\\\nTOKEN=t\n", "\\n\\"),
            (
                "[b]\nTOKEN=u\ns3 =\n  x = y\n[a]\nAWS_ACCESS_KEY_ID=k\nSECRET=s\nTOKEN=t\nID=k\nx=1\n[a]\nID=k\nx=2\n",
                "s",
            ),
        ] {
            let AwsCredential { key_id, secret_key, token } = parse(&with_names(text), "a").expect(text);
            assert_eq!((&*key_id, &*secret_key, token.as_deref()), ("k", secret, Some("t")), "{text}");
        }
    }

    #[test]
    fn key_with_two_values_is_refused() {
        for line in ["ID=l", "SECRET=other", "TOKEN=", "Aws_Session_Token=u"] {
            for (between, lines) in [("", " and 5 "), ("[b]\n[a]\n", " and 7 ")] {
                let text = with_names(&format!("[a]\nID=k\nSECRET=s\nTOKEN=t\n{between}{line}\n"));
                let error = parse(&text, "a").expect_err(&text).to_string();
                assert!(error.contains(lines) && !error.contains("other"), "{error}");
            }
        }
    }

    #[test]
    fn empty_value_is_none() {
        for empty in ["", " ", "\"\""] {
            let text = with_names(&format!("[a]\nID=k\nSECRET=s\nTOKEN={empty}\n"));
            assert_eq!(parse(&text, "a").expect(empty).token, None, "{empty}");
        }
        let error = parse(&with_names("[a]\nID=k\nSECRET=\n"), "a").unwrap_err();
        assert_eq!(error.to_string(), "[a] has no aws_secret_access_key");
    }

    #[test]
    fn no_line_hides_the_next() {
        for line in ["a note", "region = \"x", "[b"] {
            let text = with_names(&format!("[a]\nID=k\nSECRET=s\n{line}\nTOKEN=\"t\"\n[c]\n"));
            assert!(parse(&text, "a").expect_err(line).to_string().starts_with("line 4 "), "{line}");
            let text = with_names(&format!("[b]\n{line}\n[a]\nID=k\nSECRET=s\n[team[1]]\n{line}\nTOKEN=t\n"));
            assert_eq!(parse(&text, "a").expect(line).token, None);
        }
    }

    fn with_names(text: &str) -> String {
        let text = text.replace("\nID", "\naws_access_key_id").replace("\tID", "\taws_access_key_id");
        text.replace("SECRET", "aws_secret_access_key").replace("TOKEN", "aws_session_token")
    }
}
