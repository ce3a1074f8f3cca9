//! The `etcd` binary.

platform::use_jemalloc!();

fn main() -> std::process::ExitCode {
    etcd_server::main(std::env::args().skip(1))
}
