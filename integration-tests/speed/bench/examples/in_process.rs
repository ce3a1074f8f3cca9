//! `bench in-process`, which is a program of its own because it has to link the server.

fn main() -> anyhow::Result<()> {
    bench::main_with(Some(async || Ok(kube_apiserver::ControlPlane::start().await?)))
}
