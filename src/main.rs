//! The kube-apiserver binary.

/// An allocator whose background threads return memory to the system after a load spike, even if the server is idle.
/// The C library's allocator retains its peak usage.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    kube_apiserver::main(std::env::args_os().skip(1))
}
