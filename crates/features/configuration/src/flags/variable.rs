//! The environment variable that adds flags to a command line that a test framework writes.

use std::ffi::OsString;

use apimachinery::config::redact_urls;
use flags::{FlagError, Parsed};

use super::parse;

/// Its name. The systemd unit has `KUBE_APISERVER_ARGS`, and passes that on the command line.
pub const VARIABLE: &str = "KUBE_APISERVER_TEST_FLAGS";

/// The list that is replaced instead of extended: its order decides, and it allows no repetition.
const REPLACED: &str = "authorization-mode";

/// What is wrong with the variable's value.
#[derive(Debug, thiserror::Error)]
pub enum VariableError {
    #[error("{VARIABLE}: not valid UTF-8")]
    Encoding,
    #[error("{VARIABLE}: a quote is not closed, or a backslash ends the value")]
    Quoting,
    #[error("{VARIABLE}: {0}")]
    Flag(FlagError),
    #[error("{VARIABLE}: --{0} would not start the server")]
    Prints(&'static str),
}

/// The flags in the variable. They display as a shell would take them, without the passwords of URLs.
#[derive(Debug)]
pub struct AddedFlags(Parsed);

impl AddedFlags {
    /// Reads the variable; `None` if it is unset or holds no flag.
    pub fn from_environment() -> Result<Option<Self>, VariableError> {
        Self::parse(std::env::var_os(VARIABLE).unwrap_or_default())
    }

    fn parse(value: OsString) -> Result<Option<Self>, VariableError> {
        let words = shlex::split(value.to_str().ok_or(VariableError::Encoding)?).ok_or(VariableError::Quoting)?;
        let flags = parse(words.into_iter().map(OsString::from)).map_err(VariableError::Flag)?;
        if flags.bool("help") {
            return Err(VariableError::Prints("help"));
        }
        if !matches!(flags.text("version").bytes().next(), None | Some(b'v')) {
            return Err(VariableError::Prints("version"));
        }
        let is_empty = flags.arguments().next().is_none();
        Ok((!is_empty).then_some(AddedFlags(flags)))
    }

    /// Appends the flags to a command line, so that they replace its single values and extend its lists. An empty
    /// value discards the flag's earlier ones. A server for tests also records refusals, unless it is told not to.
    pub fn after(&self, given: &Parsed) -> Parsed {
        let mut all = vec![("record-refusals", "true")];
        all.extend(given.arguments().filter(|(flag, _)| *flag != REPLACED || !self.0.is_given(REPLACED)));
        for (flag, value) in self.0.arguments() {
            all.retain(|(earlier, its_value)| *earlier != flag || !(value.is_empty() || its_value.is_empty()));
            all.push((flag, value));
        }
        let all = given.with_arguments(all);
        if self.0.is_given("etcd-servers") && all.list("etcd-servers").is_empty() { without_etcd(&all) } else { all }
    }
}

/// Removes all that would keep a server from creating an embedded store, and keeps its data directory.
fn without_etcd(flags: &Parsed) -> Parsed {
    const DROPPED: [&str; 5] =
        ["etcd-servers", "etcd-servers-overrides", "etcd-cafile", "etcd-certfile", "etcd-keyfile"];
    let mut kept = Vec::from_iter(flags.arguments().filter(|(flag, _)| !DROPPED.contains(flag)));
    let data_dir = flags.text(if flags.is_given("cert-dir") { "cert-dir" } else { "data-dir" });
    if !flags.is_given("data-dir") {
        kept.push(("data-dir", &data_dir));
    }
    flags.with_arguments(kept)
}

impl std::fmt::Display for AddedFlags {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let word = |(flag, value): (&str, &str)| match redact_urls(value) {
            value if value.contains([' ', '\t', '\n', '"', '\'', '\\']) => {
                format!("--{flag}='{}'", value.replace('\'', r"'\''"))
            }
            value => format!("--{flag}={value}"),
        };
        f.write_str(&self.0.arguments().map(word).collect::<Vec<_>>().join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(value: &str) -> AddedFlags {
        AddedFlags::parse(value.into()).expect(value).expect(value)
    }

    #[test]
    fn variable_follows_the_command_line() {
        let given = "--secure-port=1 --disable-admission-plugins=A --feature-gates=A=true,B=true \
                     --authorization-mode=RBAC --service-account-issuer=a";
        let given = parse(given.split(' ').map(OsString::from)).expect("valid");
        for (value, flag, expected) in [
            ("--secure-port 2", "secure-port", "2"),
            ("--v=2", "secure-port", "1"),
            ("--v=2", "authorization-mode", "[RBAC]"),
            ("--controllers=*", "controllers", "[*]"),
            ("--disable-admission-plugins=B", "disable-admission-plugins", "[A,B]"),
            ("--disable-admission-plugins=", "disable-admission-plugins", "[]"),
            ("--service-account-issuer '' --service-account-issuer=b", "service-account-issuer", "[b]"),
            ("--authorization-mode=Node --authorization-mode=RBAC", "authorization-mode", "[Node,RBAC]"),
            ("--v=2", "record-refusals", "true"),
            ("--record-refusals=false", "record-refusals", "false"),
            ("\n --data-dir=\"/a b/$HOME\"\t", "data-dir", "/a b/$HOME"),
        ] {
            assert_eq!(added(value).after(&given).all()[flag], expected, "{value}");
        }
        let gates = added("--feature-gates=B=false").after(&given).map("feature-gates");
        assert_eq!(Vec::from_iter(gates.values()), ["true", "false"]);
    }

    #[test]
    fn empty_servers_drop_all_of_etcd() {
        let given = ["--etcd-servers=a:1", "--etcd-cafile=ca", "--cert-dir=certs"].map(OsString::from);
        let flags = added("--etcd-servers=").after(&parse(given).expect("valid"));
        let expected = [("record-refusals", "true"), ("cert-dir", "certs"), ("data-dir", "certs")];
        assert_eq!(Vec::from_iter(flags.arguments()), expected);
        let flags = added("--etcd-servers=").after(&parse(["--etcd-servers=a:1".into()]).expect("valid"));
        assert!(flags.is_given("data-dir"));
        assert_eq!(flags.text("data-dir"), parse([]).expect("valid").text("data-dir"));
    }

    #[test]
    fn shown_flags_parse_again() {
        let flags = added(r#"--data-dir "it's \"here\"" --controllers=*,-a --profiling --etcd-prefix="#);
        assert!(added(&flags.to_string()).0.arguments().eq(flags.0.arguments()), "{flags}");
        assert!(!added("--etcd-servers=https://user:secret@etcd.test").to_string().contains("secret"));
    }

    #[test]
    fn mistakes_name_the_variable() {
        for value in ["--data-dir='a", "--controlers=*", "--secure-port=a", "--secure-port", "check", "-h", "--version"]
        {
            let error = AddedFlags::parse(value.into()).expect_err(value);
            assert!(error.to_string().starts_with("KUBE_APISERVER_TEST_FLAGS: "), "{error}");
        }
        assert!(AddedFlags::parse(" \n".into()).expect("valid").is_none());
    }
}
