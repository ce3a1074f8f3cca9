//! The kube-apiserver binary.

#[cfg(feature = "jemalloc")]
platform::use_jemalloc!();

fn main() -> std::process::ExitCode {
    storage::embedded::silence_handled_panics();
    let mut arguments = std::env::args_os();
    // A link of this name runs that subcommand.
    let link = arguments.next().filter(|program| std::path::Path::new(program).ends_with("kubeconform"));
    kube_apiserver::main(link.map(|_| "kubeconform".into()).into_iter().chain(arguments))
}
