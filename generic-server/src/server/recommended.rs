//! Builds from the options the components that a builder was not given.

use std::{net::SocketAddr, sync::Arc};

use arc_swap::ArcSwap;
use auth::Authorizer;
use authn::TokenAuthenticators;
use registry::admission::Admission;

use super::{ServerError, Storage, builder::Front, self_signed, storage::Stores};
use crate::{
    delegated::{self, ClientTrust},
    options::{Options, ServingOptions},
    pipeline::{Anonymous, Authentication, AuthenticationMetrics},
    table::ResourceTable,
    tasks::Task,
    transport::{Listener, Tls, TlsOptions},
};

/// Loads the serving certificate, or else creates one.
pub(super) fn tls(options: &ServingOptions) -> Result<Arc<Tls>, ServerError> {
    let created = || {
        let directory = options.cert_dir.clone();
        self_signed::ensure(&directory).map_err(|source| ServerError::Certificate { directory, source })
    };
    Ok(Tls::load(TlsOptions {
        default: options.certificate.clone().map_or_else(created, Ok)?,
        sni: Vec::new(),
        // Without hints, clients offer their certificate whichever CA the cluster has by then.
        client_ca_files: Vec::new(),
        only_tls13: options.only_tls13,
        cipher_suites: Vec::new(),
        curves: Vec::new(),
        http2: true,
    })?)
}

/// Everything that decides whether a request may proceed.
pub(super) struct Access {
    pub(super) authentication: Authentication,
    /// The certificates that authentication believes, unless the builder was given all of it.
    pub(super) trust: Option<Arc<ClientTrust>>,
    pub(super) authorizer: Arc<dyn Authorizer>,
    pub(super) admission: Arc<dyn Admission>,
    /// The tasks of admission plugins.
    pub(super) tasks: Vec<Task>,
}

impl Front {
    pub(super) async fn take_access(
        &mut self,
        needs_namespaces: bool,
        tables: &[Arc<ArcSwap<ResourceTable>>],
        registry: &prometheus::Registry,
    ) -> Result<Access, ServerError> {
        let (authentication, trust) = self.take_authentication(registry).await?;
        let authorizer = self.take_authorizer(registry)?;
        let (admission, tasks) = self.take_admission(needs_namespaces, &authorizer, tables, registry)?;
        Ok(Access { authentication, trust, authorizer, admission, tasks })
    }

    #[cfg(feature = "tracing")]
    pub(super) fn take_tracing(
        &mut self,
        name: &'static str,
        registry: &prometheus::Registry,
    ) -> Result<Option<(traces::Tracer, crate::tracer::Exporting)>, ServerError> {
        Ok(match (self.tracing.take(), &self.options.tracing) {
            (None, Some(tracing)) => Some(tracing.start(name, &platform::host_name(), None, registry)?),
            (given, _) => given,
        })
    }

    /// Opens the store that the builder was given, or else the options' if any resource `needs_store`.
    pub(super) async fn take_stores(&mut self, needs_store: bool) -> Result<Option<Stores>, ServerError> {
        let options = &self.options.storage;
        match self.storage.take().or_else(|| needs_store.then(|| Storage::of(options))) {
            Some(storage) => storage.open(options).await.map(Some),
            None => Ok(None),
        }
    }

    pub(super) fn take_listener(&mut self) -> Result<Listener, ServerError> {
        let bind = &self.options.serving.bind;
        let failed = |source| ServerError::Listen { address: SocketAddr::new(bind.address, bind.port), source };
        self.listener.take().map_or_else(|| Listener::bind(bind).map_err(failed), Ok)
    }

    async fn take_authentication(
        &mut self,
        registry: &prometheus::Registry,
    ) -> Result<(Authentication, Option<Arc<ClientTrust>>), ServerError> {
        if let Some(authentication) = self.authentication.take() {
            return Ok((authentication, None));
        }
        let (mut tokens, mut cluster) = (std::mem::take(&mut self.authenticators), None);
        let Options { authentication: options, kubeconfig, .. } = &self.options;
        if tokens.is_empty() {
            let client =
                delegated::connect("authentication-kubeconfig", options.kubeconfig.as_ref().or(kubeconfig.as_ref()))?;
            tokens.push(delegated::token_reviews(&client, options, registry)?);
            cluster = Some(client);
        }
        let authentication = Authentication {
            request_header: None,
            client_certificates: None,
            certificates_name_uids: true,
            tokens: Arc::new(TokenAuthenticators(tokens)),
            anonymous: Anonymous::Everywhere,
            metrics: AuthenticationMetrics::new(registry),
        };
        Ok((authentication, Some(ClientTrust::load(options, cluster).await?)))
    }

    fn take_authorizer(&mut self, registry: &prometheus::Registry) -> Result<Arc<dyn Authorizer>, ServerError> {
        if let Some(authorizer) = self.authorizer.take() {
            return Ok(authorizer);
        }
        let Options { authorization: options, kubeconfig, .. } = &self.options;
        let cluster =
            delegated::connect("authorization-kubeconfig", options.kubeconfig.as_ref().or(kubeconfig.as_ref()))?;
        Ok(delegated::access_reviews(&cluster, options, registry)?)
    }
}
