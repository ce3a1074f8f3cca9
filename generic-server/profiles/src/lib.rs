//! Profiles of this process for `go tool pprof`: CPU time ([`cpu`]) and memory in use ([`heap`]), both with symbolized
//! stacks.
//!
//! The names come from the symbol table of the executable, the stacks from its unwinding tables: neither frame pointers nor
//! debug information are needed. While nobody asks, profiles of the processor cost nothing; the allocator notes the stack of
//! one allocation in some MiB.

mod cpu;
mod heap;

pub use cpu::cpu;
pub use heap::heap;

/// A profiling error.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// Another profile of the processor is being made.
    #[error("cpu profiling already in use")]
    Busy,
    /// The signal, its timer or the file of samples could not be had.
    #[error("{0}")]
    Cpu(#[source] pprof::Error),
    /// The allocator was built, or started, without its profiler.
    #[error("the allocator does not profile: it starts with prof:true in _RJEM_MALLOC_CONF")]
    NoHeapProfiler,
    /// The allocator could not write its profile.
    #[error("{0:#}")]
    Heap(Box<dyn std::error::Error + Send + Sync>),
    /// The profile could not be compressed, or nobody waits for it.
    #[error("{0}")]
    Io(#[from] std::io::Error),
}
