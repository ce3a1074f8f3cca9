//! Heap profiles from the jemalloc that the program itself links, so that one without it does not have to build it.
#![allow(unsafe_code, reason = "stable Rust has no weak references to functions")]

use std::{
    ffi::{CStr, CString, c_char, c_int, c_void},
    io::{self, BufReader},
    os::unix::ffi::OsStrExt as _,
    ptr::null_mut,
};

use mappings::MAPPINGS;

use crate::ProfileError;

/// jemalloc's control function: a name, a place for the old value and its size, and a new value and its size.
type Mallctl = unsafe extern "C" fn(*const c_char, *mut c_void, *mut usize, *mut c_void, usize) -> c_int;

// The addresses of that function, with tikv-jemallocator's prefix and without. The linker leaves a missing one null.
std::arch::global_asm!(
    ".weak _rjem_mallctl, mallctl, PROFILES_MALLCTL",
    ".hidden PROFILES_MALLCTL",
    ".pushsection .data.rel.ro.PROFILES_MALLCTL, \"aw\"",
    ".balign 8",
    "PROFILES_MALLCTL: .dc.a _rjem_mallctl, mallctl",
    ".popsection",
);

unsafe extern "C" {
    // SAFETY: it is defined above as two addresses, and never written.
    safe static PROFILES_MALLCTL: [Option<Mallctl>; 2];
}

/// Returns the heap profile as a gzipped pprof `Profile`.
pub(crate) fn dump() -> Result<Vec<u8>, ProfileError> {
    let profiling = PROFILES_MALLCTL.into_iter().flatten().find(|mallctl| is_profiling(*mallctl));
    let mallctl = profiling.ok_or(ProfileError::NoHeapProfiler)?;
    let file = tempfile::NamedTempFile::new()?;
    write_profile(mallctl, &CString::new(file.path().as_os_str().as_bytes()).map_err(io::Error::from)?)?;
    let profile = pprof_util::parse_jeheap(BufReader::new(file), MAPPINGS.as_deref());
    let profile = profile.map_err(|why| ProfileError::Heap(why.into()))?;
    Ok(profile.to_pprof(("inuse_space", "bytes"), ("space", "bytes"), None))
}

fn is_profiling(mallctl: Mallctl) -> bool {
    let (mut is_on, mut size) = (false, size_of::<bool>());
    // SAFETY: `opt.prof` is a C bool, and both places outlive the call.
    unsafe { mallctl(c"opt.prof".as_ptr(), (&raw mut is_on).cast(), &raw mut size, null_mut(), 0) == 0 && is_on }
}

fn write_profile(mallctl: Mallctl, path: &CStr) -> io::Result<()> {
    let (mut path, size) = (path.as_ptr(), size_of::<*const c_char>());
    // SAFETY: `prof.dump` takes a pointer to a C string, which it only reads, and only during the call.
    match unsafe { mallctl(c"prof.dump".as_ptr(), null_mut(), null_mut(), (&raw mut path).cast(), size) } {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}

#[cfg(test)]
mod tests {
    use std::{hint::black_box, io::Read as _};

    use flate2::read::GzDecoder;

    platform::use_jemalloc!();

    #[inline(never)]
    fn hold_memory() -> Vec<u8> {
        black_box(vec![1; 64 << 20])
    }

    #[test]
    fn finds_the_programs_allocator() {
        let (_held, mut profile) = (hold_memory(), Vec::new());
        GzDecoder::new(&*super::dump().unwrap()).read_to_end(&mut profile).unwrap();
        assert!(String::from_utf8_lossy(&profile).contains("hold_memory"));
    }
}
