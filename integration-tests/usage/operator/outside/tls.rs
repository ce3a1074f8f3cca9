//! A program with kube's default features, whose rustls so has two providers. `integration-tests/usage/outside-crate` builds
//! it, since this workspace has only one.
//!
//! The argument says when it creates its client: `before` or `after` it starts a server, or `first` of all, with a
//! provider of its own choice.

use std::sync::Arc;

use generic_server::{ApiServer, Options, auth::Mode, authn::StaticTokens};
use kube::{Client, Config};

fn client(port: u16) -> anyhow::Result<Client> {
    let mut config = Config::new(format!("https://127.0.0.1:{port}").parse()?);
    config.accept_invalid_certs = true;
    Ok(Client::try_from(config)?)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let (when, directory) = (std::env::args().nth(1).unwrap_or_default(), tempfile::tempdir()?);
    let port = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let mut early = None;
    if when == "first" {
        rustls::crypto::ring::default_provider().install_default().expect("no provider is set before main");
        early = Some(client(port)?);
    }
    let builder = ApiServer::builder("tls");
    if when == "before" {
        early = Some(client(port)?);
    }
    let mut options = Options::parse(["--bind-address=127.0.0.1", &format!("--secure-port={port}")])?;
    options.serving.cert_dir = directory.path().to_owned();
    let builder = builder.options(options).authenticator(Arc::new(StaticTokens::parse("tokens", "", Arc::new([]))?));
    let server = builder.authorizer(Arc::new(Mode::AlwaysAllow)).start().await?;
    let version = early.map_or_else(|| client(port), Ok)?.apiserver_version().await?;
    println!("{when}: {}", version.git_version);
    Ok(server.stop().await?)
}
