//! The `etcd` binary.

/// An allocator that returns memory to the OS when load subsides.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    etcd_server::main(std::env::args().skip(1))
}
