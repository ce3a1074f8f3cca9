//! Reads the `user` of a kubeconfig file.

use std::path::PathBuf;

use apimachinery::{
    Map, Value,
    meta::go_text::{escape_header_key, quote},
};

use super::{Credentials, KubeconfigFault, Part, Settings};
use crate::exec_plugin::ExecConfig;

const V1: &str = "client.authentication.k8s.io/v1";
const V1BETA1: &str = "client.authentication.k8s.io/v1beta1";

impl Part<'_> {
    /// Adds this user to the settings.
    pub(super) fn user(&self, settings: &mut Settings) -> Result<(), KubeconfigFault> {
        if self.member("auth-provider").is_some() {
            return Err(KubeconfigFault::Plugin { plugin: "auth-provider", user: self.of.to_owned() });
        }
        let (token, file) = (self.text("token"), self.text("tokenFile"));
        let (user, password) = (self.text("username"), self.text("password"));
        let has_password = !user.is_empty() || !password.is_empty();
        if has_password && !(token.is_empty() && file.is_empty()) {
            return Err(KubeconfigFault::SeveralMethods(self.of.to_owned()));
        }
        settings.fallback_token = Some(token.clone()).filter(|token| !token.is_empty());
        let config = &mut settings.config;
        config.credentials = match (file.is_empty(), token.is_empty()) {
            (false, _) => Credentials::TokenFile(self.directory.join(file)),
            (true, false) => Credentials::Token(token),
            (true, true) if has_password => Credentials::Basic(user, password),
            (true, true) => Credentials::None,
        };
        config.identity = match self.source("client-certificate", "client-certificate-data")? {
            Some(certificate) => {
                let key = self.source("client-key", "client-key-data")?;
                Some((certificate, key.ok_or_else(|| KubeconfigFault::NoKey(self.of.to_owned()))?))
            }
            None if self.text("client-key").is_empty() && self.text("client-key-data").is_empty() => None,
            None => {
                settings.ignored.push("the client key, which has no certificate");
                None
            }
        };
        config.impersonation = self.impersonation()?;
        let exec = self.member("exec").map(|value| Part { value, name: "exec", ..*self }.exec()).transpose()?;
        if exec.is_some() && (config.credentials != Credentials::None || config.identity.is_some()) {
            settings.ignored.push("exec, because the user has other credentials");
        } else {
            settings.exec = exec;
        }
        Ok(())
    }

    fn impersonation(&self) -> Result<Vec<(String, String)>, KubeconfigFault> {
        // The `act-` forms are the names of client-go's internal type, which are accepted as aliases.
        let key = |key: &str| if self.member(key).is_some() { key.to_owned() } else { format!("act-{key}") };
        let (user, uid) = (self.text(&key("as")), self.text(&key("as-uid")));
        let mut details: Vec<_> = (!uid.is_empty()).then(|| ("Impersonate-Uid".to_owned(), uid)).into_iter().collect();
        details.extend(self.texts(&key("as-groups")).into_iter().map(|group| ("Impersonate-Group".to_owned(), group)));
        if let Some(value) = self.member(&key("as-user-extra")) {
            let extra = Part { value, name: "as-user-extra", ..*self };
            for key in value.as_object().into_iter().flat_map(Map::keys) {
                let name = escape_header_key(key);
                details.extend(extra.texts(key).into_iter().map(|value| (format!("Impersonate-Extra-{name}"), value)));
            }
        }
        match (user.is_empty(), details.is_empty()) {
            (true, true) => Ok(Vec::new()),
            (true, false) => Err(KubeconfigFault::ImpersonatesNobody(self.of.to_owned())),
            (false, _) => Ok([("Impersonate-User".to_owned(), user)].into_iter().chain(details).collect()),
        }
    }

    fn exec(&self) -> Result<ExecConfig, KubeconfigFault> {
        let invalid = KubeconfigFault::NoObject;
        let required = |what: &str, text: String| match text.is_empty() {
            true => Err(invalid(format!("{what} must be specified for {} to use exec authentication plugin", self.of))),
            false => Ok(text),
        };
        let command = required("command", self.text("command"))?;
        let api_version = required("apiVersion", self.text("apiVersion"))?;
        if !matches!(api_version.as_str(), V1 | V1BETA1) {
            return Err(invalid(format!("exec plugin: invalid apiVersion {}", quote(&api_version))));
        }
        let variable = |value: &Value| {
            let variable = Part { value, name: "env", ..*self };
            Ok((required("env variable name", variable.text("name"))?, variable.text("value")))
        };
        let env = self.list("env").iter().map(variable).collect::<Result<_, KubeconfigFault>>()?;
        let mode = match self.text("interactiveMode") {
            mode if mode.is_empty() && api_version == V1BETA1 => "IfAvailable".to_owned(),
            mode => required("interactiveMode", mode)?,
        };
        if !matches!(mode.as_str(), "Never" | "IfAvailable" | "Always") {
            return Err(invalid(format!("invalid interactiveMode for {}: {}", self.of, quote(&mode))));
        }
        Ok(ExecConfig {
            // A bare name is looked up in PATH.
            command: if command.contains('/') { self.directory.join(command) } else { PathBuf::from(command) },
            args: self.texts("args"),
            env,
            api_version,
            install_hint: self.text("installHint"),
            provides_cluster: self.flag("provideClusterInfo"),
            needs_terminal: mode == "Always",
        })
    }

    fn texts(&self, key: &str) -> Vec<String> {
        self.list(key).iter().filter_map(Value::as_str).map(str::to_owned).collect()
    }
}
