//! Profiles of this process for `go tool pprof`: CPU time ([`cpu`]) and memory in use ([`heap`]), both with symbolized
//! stacks.
//!
//! Names come from the executable's symbol table and stacks from its unwind tables, so neither frame pointers nor debug
//! information are needed. CPU profiling costs nothing until requested; the allocator samples one allocation stack
//! every few MiB.

#[cfg(feature = "jemalloc")]
mod allocator;
mod cpu;
mod heap;
#[cfg(all(target_os = "linux", any(test, not(feature = "jemalloc"))))]
mod own_jemalloc;
mod symbols;

#[cfg(feature = "jemalloc")]
pub use allocator::allocator_memory;
pub use cpu::cpu;
pub use heap::heap;

/// A profiling error.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// Another CPU profile is in progress.
    #[error("cpu profiling already in use")]
    Busy,
    /// The signal, its timer or the sample file could not be set up.
    #[error("{0}")]
    Cpu(#[source] pprof::Error),
    /// The allocator was built, or started, without its profiler.
    #[error("the allocator does not profile: it starts with prof:true in _RJEM_MALLOC_CONF")]
    NoHeapProfiler,
    /// The allocator could not write its profile.
    #[error("{0:#}")]
    Heap(Box<dyn std::error::Error + Send + Sync>),
    /// The profile could not be compressed, or the caller stopped waiting.
    #[error("{0}")]
    Io(#[from] std::io::Error),
}
