//! Keeps what was read from a pipe, as in `--authorization-config=<(…)`. A pipe yields its content once, but a start may
//! read its configuration again when the store has named the Kubernetes version.

use std::{
    collections::HashMap,
    fs, io,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use server_local::ServerLocal;

/// A pipe's path and inode. The path alone may lead to another pipe later, as `/dev/fd/3` does.
type PipeId = (PathBuf, u64);

static CONTENTS: ServerLocal<Mutex<HashMap<PipeId, Vec<u8>>>> = ServerLocal::new(Mutex::default);

/// Reads a file. For a pipe that was read before, it returns the same content again. Blocks.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let metadata = fs::metadata(path)?;
    if !metadata.file_type().is_fifo() {
        return fs::read(path);
    }

    let pipe = (path.to_owned(), metadata.ino());
    let contents = CONTENTS.get();
    if let Some(content) = contents.lock().get(&pipe) {
        return Ok(content.clone());
    }

    let content = fs::read(path)?;
    contents.lock().insert(pipe, content.clone());
    Ok(content)
}

#[cfg(test)]
mod tests {
    use std::{io::Write as _, os::fd::AsRawFd as _};

    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn pipe_can_be_read_twice() {
        let (reader, mut writer) = io::pipe().expect("a pipe");
        writer.write_all(b"content").expect("written");
        drop(writer);

        let path = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));
        for _ in 0..2 {
            assert_eq!(read(&path).expect("read"), b"content");
        }
    }
}
