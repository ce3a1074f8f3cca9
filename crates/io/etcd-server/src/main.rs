//! The `etcd` binary.

platform::use_jemalloc!();

fn main() -> std::process::ExitCode {
    storage::embedded::silence_handled_panics();
    etcd_server::main(std::env::args().skip(1))
}
