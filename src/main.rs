//! The kube-apiserver binary.

#[cfg(feature = "jemalloc")]
platform::use_jemalloc!();

fn main() -> std::process::ExitCode {
    kube_apiserver::main(std::env::args_os().skip(1))
}
