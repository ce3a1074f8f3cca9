//! A value that follows the files it was parsed from.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use arc_swap::ArcSwap;

use crate::{
    poll::{Stamp, Subscription, on_change},
    state::ReloadState,
};

/// A value parsed from files, and parsed again when any of them changes. While the files are missing or unusable (such
/// as a certificate whose key is not yet written), the last good value stays. Clones share the value.
pub struct Watched<T> {
    value: Arc<ArcSwap<T>>,
    subscription: Option<Arc<Subscription>>,
}

/// An error loading the initial value.
#[derive(Debug, thiserror::Error)]
pub enum LoadError<E> {
    /// A file cannot be read.
    #[error("{}: {error}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        error: io::Error,
    },
    /// The content is unusable.
    #[error("{0}")]
    Parse(E),
}

impl<T> Watched<T> {
    /// Wraps a value that never changes.
    pub fn fixed(value: T) -> Self {
        Watched { value: Arc::new(ArcSwap::from_pointee(value)), subscription: None }
    }

    /// Returns the latest value, without I/O. It is the same pointer until a reload.
    pub fn current(&self) -> Arc<T> {
        self.value.load_full()
    }
}

impl<T: Send + Sync + 'static> Watched<T> {
    /// Reads and parses the files, then follows them. `parse` gets their contents in order, and `what` names the value
    /// in logs. Blocks.
    ///
    /// # Errors
    /// A file is unreadable or unusable.
    pub fn load<E: fmt::Display>(
        what: &'static str,
        paths: Vec<PathBuf>,
        parse: impl Fn(&[Vec<u8>]) -> Result<T, E> + Send + 'static,
    ) -> Result<Self, LoadError<E>> {
        let contents = paths.iter().map(|path| read(path)).collect::<Result<Vec<_>, _>>()?;
        let value = parse(&contents).map_err(LoadError::Parse)?;
        Ok(Self::new(what, paths.into_iter().zip(contents).collect(), value, parse))
    }

    /// Follows files from whose contents `value` was already parsed. See [`Self::load`].
    pub fn new<E: fmt::Display>(
        what: &'static str,
        files: Vec<(PathBuf, Vec<u8>)>,
        value: T,
        parse: impl Fn(&[Vec<u8>]) -> Result<T, E> + Send + 'static,
    ) -> Self {
        let (paths, mut contents): (Vec<_>, Vec<_>) = files.into_iter().unzip();
        let value = Arc::new(ArcSwap::from_pointee(value));
        accept(&paths, &contents);
        let (target, stamped) = (value.clone(), paths.clone());
        let state = ReloadState::register(what, paths.clone());
        let reload = move || {
            let reloaded = reread(&paths, &contents).and_then(|new| {
                if new != contents {
                    target.store(Arc::new(parse(&new).map_err(LoadError::Parse)?));
                    accept(&paths, &new);
                    contents = new;
                    tracing::info!(?paths, "reloaded the {what}");
                }
                Ok(())
            });
            state.set_failed(reloaded.is_err());
            if let Err(error) = reloaded {
                tracing::warn!(?paths, %error, "failed to reload the {what}, keeping the previous one; fix the file");
            }
        };
        Watched { value, subscription: Some(Arc::new(on_change(move || Stamp::of(&stamped), reload))) }
    }
}

impl<T> Clone for Watched<T> {
    fn clone(&self) -> Self {
        Watched { value: self.value.clone(), subscription: self.subscription.clone() }
    }
}

impl<T> fmt::Debug for Watched<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watched").finish_non_exhaustive()
    }
}

/// Returns whether a path may be read again. A pipe or device yields its content once, and then blocks or is empty.
/// Blocks.
pub fn is_rereadable(path: &Path) -> bool {
    !std::fs::metadata(path).is_ok_and(|meta| !meta.is_file() && !meta.is_dir())
}

fn accept(paths: &[PathBuf], contents: &[Vec<u8>]) {
    crate::accepted(paths.iter().map(PathBuf::as_path).zip(contents.iter().map(Vec::as_slice)));
}

fn read<E>(path: &Path) -> Result<Vec<u8>, LoadError<E>> {
    crate::read(path).map_err(|error| LoadError::Read { path: path.to_owned(), error })
}

fn reread<E>(paths: &[PathBuf], contents: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, LoadError<E>> {
    paths
        .iter()
        .zip(contents)
        .map(|(path, old)| if is_rereadable(path) { read(path) } else { Ok(old.clone()) })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink, sync::mpsc, time::Duration};

    use super::*;

    /// Watches two files that are usable when equal. Also returns a function that waits for the next parse.
    fn pair(paths: [PathBuf; 2]) -> (Watched<Vec<u8>>, impl Fn() -> Vec<u8>) {
        let (parsed, parses) = mpsc::channel();
        let parse = move |files: &[Vec<u8>]| {
            let _ = parsed.send(files.concat());
            if files[0] == files[1] { Ok(files[0].clone()) } else { Err("mismatch") }
        };
        let watched = Watched::load("pair", paths.into(), parse).expect("a usable pair");
        let next = move || parses.recv_timeout(Duration::from_secs(60)).expect("a parse");
        next();
        (watched, next)
    }

    fn becomes(watched: &Watched<Vec<u8>>, expect: &[u8]) {
        let holds = (0..6000).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            *watched.current() == expect
        });
        assert!(holds, "{:?}", watched.current());
    }

    #[test]
    fn waits_for_second_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
        fs::write(&first, "a").and_then(|()| fs::write(&second, "a")).expect("written");
        let (watched, next_parse) = pair([first.clone(), second.clone()]);
        fs::remove_file(&first).and_then(|()| fs::write(&first, "b")).expect("recreated");
        while next_parse() != b"ba" {}
        assert_eq!(*watched.current(), b"a");
        fs::write(dir.path().join("new"), "b")
            .and_then(|()| fs::rename(dir.path().join("new"), second))
            .expect("moved");
        becomes(&watched, b"b");
    }

    #[test]
    fn follows_symlink_swap() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name);
        for version in ["1", "2"] {
            fs::create_dir(at(version)).and_then(|()| fs::write(at(version).join("file"), version)).expect("written");
        }
        symlink("1", at("data")).and_then(|()| symlink("data/file", at("file"))).expect("linked");
        let (watched, _) = pair([at("file"), at("file")]);
        symlink("2", at("new")).and_then(|()| fs::rename(at("new"), at("data"))).expect("swapped");
        becomes(&watched, b"2");
    }

    #[test]
    fn devices_are_read_once() {
        let kept = reread::<String>(&["/dev/null".into()], &[b"first".to_vec()]).expect("nothing is read");
        assert_eq!(kept, [b"first"]);
    }
}
