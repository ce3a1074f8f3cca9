//! The log's file, and its rotation by size. A dedicated thread compresses and deletes rotated files. File names and order match
//! upstream's, so either server can continue with the other's files.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
    time::{Duration, Instant},
};

use apimachinery::meta::time::{TimeForm, Timestamp};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};

/// The path and rotation settings of a log file.
#[derive(Clone, Debug, PartialEq)]
pub struct LogFile {
    /// The path of the active file.
    pub path: PathBuf,
    /// The size at which the file is rotated; never if unset.
    pub max_bytes: Option<u64>,
    /// The number of days to keep rotated files; 0 means forever.
    pub max_age_days: u64,
    /// The number of rotated files to keep; 0 means all.
    pub max_backups: usize,
    /// Whether rotated files are compressed.
    pub compress: bool,
}

const COMPRESSED: &str = ".gz";
const DAY: i64 = 24 * 60 * 60;
/// How often a write first checks that the open file is still the one at the log's path.
const PATH_CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl LogFile {
    /// Creates the file and its directory if missing.
    pub(super) fn ensure(&self) -> io::Result<()> {
        self.create_folder()?;
        OpenOptions::new().create(true).append(true).mode(0o600).open(&self.path).map(drop)
    }

    fn create_folder(&self) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(self.folder())
    }

    fn folder(&self) -> &Path {
        self.path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
    }

    /// Returns the parts of a rotated file's name before and after the timestamp.
    fn name_parts(&self) -> (String, String) {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let (stem, extension) = match name.rfind('.') {
            Some(dot) => name.split_at(dot),
            None => (name.as_str(), ""),
        };
        (format!("{stem}-"), extension.to_owned())
    }

    /// Returns an unused path for a rotated file.
    fn aside(&self) -> PathBuf {
        let (before, behind) = self.name_parts();
        let mut now = Timestamp::now();
        loop {
            let path = self.folder().join(format!("{before}{}{behind}", stamp(now)));
            if !path.exists() {
                return path;
            }
            let next = now.nanos() + 1_000_000;
            now = Timestamp::new(now.seconds() + i64::from(next / 1_000_000_000), next % 1_000_000_000);
        }
    }

    /// Returns the names and timestamps of rotated files, newest first.
    fn set_aside(&self) -> io::Result<Vec<(String, Timestamp)>> {
        let (before, behind) = self.name_parts();
        let mut found = Vec::new();
        for entry in fs::read_dir(self.folder())? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            let bare = name.strip_suffix(COMPRESSED).unwrap_or(&name);
            let stamp = bare.strip_prefix(&before).and_then(|rest| rest.strip_suffix(&behind));
            if let Some(time) = stamp.and_then(time_of_stamp)
                && entry.file_type().is_ok_and(|kind| kind.is_file())
            {
                found.push((name, time));
            }
        }
        found.sort_by(|a, b| (b.1, &b.0).cmp(&(a.1, &a.0)));
        Ok(found)
    }

    /// Removes excess and expired files, and compresses the rest.
    fn tidy(&self) -> io::Result<()> {
        if self.max_backups == 0 && self.max_age_days == 0 && !self.compress {
            return Ok(());
        }
        let oldest =
            Timestamp::now().plus_seconds(-DAY.saturating_mul(self.max_age_days.try_into().unwrap_or(i64::MAX)));
        let mut kept = Vec::new();
        let mut outcome = Ok(());
        for (name, time) in self.set_aside()? {
            let bare = name.strip_suffix(COMPRESSED).unwrap_or(&name).to_owned();
            // A file that is being compressed counts once.
            if kept.last() != Some(&bare) {
                kept.push(bare.clone());
            }
            let path = self.folder().join(&name);
            let too_many = self.max_backups > 0 && kept.len() > self.max_backups;
            let result = match name == bare {
                _ if too_many || (self.max_age_days > 0 && time < oldest) => fs::remove_file(&path),
                true if self.compress => compress(&path),
                _ => Ok(()),
            };
            outcome = outcome.and(result);
        }
        outcome
    }
}

/// Formats a time as `2006-01-02T15-04-05.000`.
fn stamp(time: Timestamp) -> String {
    let seconds = time.text(TimeForm::Seconds);
    format!("{}.{:03}", seconds.trim_end_matches('Z').replace(':', "-"), time.nanos() / 1_000_000)
}

fn time_of_stamp(stamp: &str) -> Option<Timestamp> {
    let (seconds, millis) = stamp.split_once('.')?;
    let (day, time) = seconds.split_once('T')?;
    let whole = Timestamp::parse(&format!("{day}T{}Z", time.replace('-', ":")), TimeForm::Seconds).ok()?;
    let millis: u32 = millis.parse().ok().filter(|_| millis.len() == 3)?;
    Some(Timestamp::new(whole.seconds(), millis * 1_000_000))
}

/// Opens or creates a file for appending, with another's owner, group and mode.
fn open_like(path: &Path, model: &fs::Metadata) -> io::Result<File> {
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    // What is not permitted is no reason to drop events. A member of the group can set that, though not the owner.
    let _ = fchown(&file, None, Some(model.gid()));
    let _ = file.set_permissions(fs::Permissions::from_mode(model.mode() & 0o777));
    let _ = fchown(&file, Some(model.uid()), None);
    Ok(file)
}

/// Replaces a file with a compressed copy.
fn compress(path: &Path) -> io::Result<()> {
    let mut target = path.as_os_str().to_owned();
    target.push(COMPRESSED);
    let target = PathBuf::from(target);
    let write = || {
        let mut source = File::open(path)?;
        let file = open_like(&target, &source.metadata()?)?;
        file.set_len(0)?; // an earlier attempt may have been interrupted
        let mut encoder = GzEncoder::new(file, Compression::default());
        io::copy(&mut source, &mut encoder)?;
        encoder.finish()?.sync_all()
    };
    match write() {
        Ok(()) => fs::remove_file(path),
        Err(error) => {
            let _ = fs::remove_file(&target); // the source still exists
            Err(error)
        }
    }
}

/// An open log file, which is rotated if it has a maximum size.
pub(super) struct Rotating {
    options: LogFile,
    max: u64,
    /// The file, opened on first write and reopened after an error.
    file: Option<File>,
    /// Whether the file is open and not a pipe or device.
    is_regular: bool,
    /// The bytes that count toward the next rotation.
    size: u64,
    /// When [`Rotating::follow_path`] looks at the path again.
    next_path_check: Instant,
    tidy: SyncSender<()>,
}

impl Rotating {
    pub(super) fn new(options: LogFile) -> io::Result<Self> {
        // One pending request is enough, since it covers all files rotated in the meantime.
        let (tidy, requests) = sync_channel(1);
        let of_thread = options.clone();
        let thread = thread::Builder::new().name("audit-log-tidy".to_owned());
        server_local::spawn(thread, move || {
            supervisor::supervise_blocking("audit-log-tidy", || tidy_when_asked(&of_thread, &requests));
        })?;
        let max = options.max_bytes.unwrap_or(u64::MAX);
        let next_path_check = Instant::now();
        let mut log = Rotating { options, max, file: None, is_regular: false, size: 0, next_path_check, tidy };
        if log.options.max_bytes.is_none() {
            log.reopen(0)?;
        }
        Ok(log)
    }

    /// Closes the file if another program has deleted or moved it, so that the next write opens the path again. Returns
    /// whether it did.
    ///
    /// Differs: upstream goes on writing to a deleted file, where nobody can read the events.
    pub(super) fn follow_path(&mut self) -> bool {
        let now = Instant::now();
        if !self.is_regular || now < self.next_path_check {
            return false;
        }
        self.next_path_check = now + PATH_CHECK_INTERVAL;

        // On NFS, a deleted file has no metadata.
        let own = self.file.as_ref().and_then(|file| file.metadata().ok());
        let path = &self.options.path;
        let found = fs::metadata(path).ok();
        if own.as_ref().zip(found.as_ref()).is_some_and(|(own, it)| (own.dev(), own.ino()) == (it.dev(), it.ino())) {
            return false;
        }

        let is_deleted = own.as_ref().is_none_or(|own| own.nlink() == 0);
        if is_deleted {
            tracing::warn!(path = %path.display(), "the audit log was deleted, so a new file is started");
            // Closing the file frees its space, which a full disk needs for the new one.
            self.file = None;
        }
        let opened = match own {
            Some(own) if found.is_none() => self.options.create_folder().and_then(|()| open_like(path, &own)),
            _ => OpenOptions::new().append(true).open(path),
        };
        // A file that was only moved is a better place for events than none.
        if opened.is_err() && !is_deleted {
            return false;
        }
        self.file = None;
        self.is_regular = false;
        true
    }

    /// Returns the remaining capacity in bytes, if the file is open and regular.
    pub(super) fn room(&self) -> u64 {
        if self.is_regular { self.max - self.size.min(self.max) } else { 0 }
    }

    /// Makes room for lines, and returns how many fit and the file. An error includes the number of lines affected.
    pub(super) fn room_for(&mut self, lines: &[&Bytes]) -> Result<(usize, &mut dyn Write), (usize, io::Error)> {
        let first = lines.first().map_or(0, |line| line.len() as u64);
        if first > self.max {
            let why = format!("write length {first} exceeds maximum file size {}", self.max);
            return Err((1, io::Error::other(why)));
        }
        if self.file.is_none() || self.size + first > self.max {
            self.reopen(first).map_err(|error| (lines.len(), error))?;
        }
        let (mut count, mut size) = (0, self.size);
        for line in lines {
            size += line.len() as u64;
            if size > self.max {
                break;
            }
            self.size = size;
            count += 1;
        }
        Ok((count, self.file.as_mut().expect("it was opened above")))
    }

    /// Opens the file with room for a line. Its size is read anew, since another program may have rotated it. It is always
    /// appended to: a write at the old offset of a truncated file would fill that with zeros.
    fn reopen(&mut self, line: u64) -> io::Result<()> {
        // The old one stays open meanwhile, or a pipe's reader would see its end.
        let _previous = self.file.take();
        self.is_regular = false;
        let path = &self.options.path;
        if !path.exists() {
            self.options.ensure()?;
        }
        let found = fs::metadata(path)?;
        let is_full = found.len() + line > self.max;
        let file = if is_full && self.move_aside() {
            open_like(path, &found)?
        } else {
            OpenOptions::new().append(true).open(path)?
        };
        self.size = if is_full { 0 } else { found.len() };
        (self.file, self.is_regular) = (Some(file), found.is_file());
        if self.options.max_bytes.is_some() {
            let _ = self.tidy.try_send(()); // one pending request is enough
        }
        Ok(())
    }

    /// Renames the file, and returns whether that worked.
    ///
    /// Differs: upstream drops all further events if it does not, as when the file is a mount point.
    fn move_aside(&self) -> bool {
        let Err(error) = fs::rename(&self.options.path, self.options.aside()) else { return true };
        tracing::warn!(
            %error,
            path = %self.options.path.display(),
            "cannot rotate the audit log, so it grows beyond --audit-log-maxsize; mount a writable directory instead"
        );
        false
    }
}

fn tidy_when_asked(options: &LogFile, requests: &Receiver<()>) {
    while requests.recv().is_ok() {
        if let Err(error) = options.tidy() {
            tracing::warn!(
                %error,
                "failed to compress or remove rotated audit logs; check the directory of --audit-log-path"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(folder: &Path, max_backups: usize, max_age_days: u64, compress: bool) -> LogFile {
        LogFile { path: folder.join("audit.log"), max_bytes: Some(100), max_age_days, max_backups, compress }
    }

    fn names(folder: &Path) -> Vec<String> {
        let entries = fs::read_dir(folder).expect("a folder");
        let mut names: Vec<String> =
            entries.map(|entry| entry.expect("an entry").file_name().into_string().expect("text")).collect();
        names.sort();
        names
    }

    #[test]
    fn the_time_of_a_name_is_read_back() {
        let time = Timestamp::new(1_795_000_000, 42_000_000);
        assert_eq!(time_of_stamp(&stamp(time)), Some(time));
        for odd in ["", "2026-11-28T18-04-06", "2026-11-28T18-04-06.5", "2026-13-28T18-04-06.500", "x"] {
            assert_eq!(time_of_stamp(odd), None, "{odd}");
        }
    }

    #[test]
    fn a_file_is_set_aside_before_a_line_that_does_not_fit() {
        let folder = tempfile::tempdir().expect("a folder");
        let options = file(folder.path(), 0, 0, false);
        options.ensure().expect("a file");
        let mut rotating = Rotating::new(options).expect("a log");
        let line = Bytes::from(vec![b'x'; 60]);
        let lines = [&line, &line, &line];
        for _ in 0..3 {
            let (count, file) = rotating.room_for(&lines).expect("room");
            assert_eq!(count, 1);
            file.write_all(&line).expect("written");
        }
        assert_eq!(names(folder.path()).len(), 3);
        let long = Bytes::from(vec![b'x'; 101]);
        let (count, error) = rotating.room_for(&[&long, &line]).err().expect("too long");
        assert_eq!((count, error.to_string().as_str()), (1, "write length 101 exceeds maximum file size 100"));
    }

    #[test]
    fn old_files_go_and_others_are_compressed() {
        let folder = tempfile::tempdir().expect("a folder");
        let at = |seconds_ago: i64| stamp(Timestamp::now().plus_seconds(-seconds_ago));
        let make = |name: &str| fs::write(folder.path().join(name), "lines\n").expect("written");
        let [newest, second, old] = [at(10), at(20), at(3 * DAY)];
        let aside = [&newest, &second, &old].map(|stamp| format!("audit-{stamp}.log"));
        aside.iter().for_each(|name| make(name));
        make(&format!("{}.gz", aside[2]));
        for other in ["audit.log", "audit-x.log", "other.log"] {
            make(other);
        }
        file(folder.path(), 0, 2, true).tidy().expect("tidy");
        let others = ["audit-x.log", "audit.log", "other.log"];
        let expect = |aside: &[String]| {
            let mut all: Vec<String> =
                others.iter().map(|name| (*name).to_owned()).chain(aside.iter().cloned()).collect();
            all.sort();
            all
        };
        let compressed = [&aside[0], &aside[1]].map(|name| format!("{name}.gz"));
        assert_eq!(names(folder.path()), expect(&compressed));
        let mut text = String::new();
        let file_of = File::open(folder.path().join(&compressed[0])).expect("a file");
        io::Read::read_to_string(&mut flate2::read::GzDecoder::new(file_of), &mut text).expect("gzip");
        assert_eq!(text, "lines\n");
        file(folder.path(), 1, 0, false).tidy().expect("tidy");
        assert_eq!(names(folder.path()), expect(&compressed[..1]));
    }

    fn write_line(log: &mut Rotating) {
        let line = Bytes::from(vec![b'x'; 40]);
        log.room_for(&[&line]).expect("room").1.write_all(&line).expect("written");
    }

    #[test]
    fn truncated_log_starts_over() {
        let folder = tempfile::tempdir().expect("a folder");
        let options = file(folder.path(), 0, 0, false);
        let mut log = Rotating::new(options.clone()).expect("a log");
        (0..3).for_each(|_| write_line(&mut log));
        fs::write(&options.path, "").expect("truncated");
        (0..2).for_each(|_| write_line(&mut log));
        assert_eq!((fs::read(&options.path).expect("a file"), names(folder.path()).len()), (vec![b'x'; 80], 2));
    }

    /// Writes a line as the first write after [`PATH_CHECK_INTERVAL`] does.
    fn write_later(log: &mut Rotating) -> io::Result<()> {
        log.next_path_check = Instant::now();
        log.follow_path();
        let line = Bytes::from_static(b"later\n");
        log.room_for(&[&line]).map_err(|(_, error)| error)?.1.write_all(&line)
    }

    #[test]
    fn log_returns_to_its_path() {
        let removals: [fn(&Path) -> io::Result<()>; 4] = [
            |path| fs::remove_file(path),
            |path| fs::remove_dir_all(path.parent().expect("a folder")),
            |path| fs::rename(path, path.with_extension("1")),
            |path| fs::copy(path, path.with_extension("1")).and_then(|_| fs::rename(path.with_extension("1"), path)),
        ];
        for max_bytes in [None, Some(100)] {
            for (index, remove) in removals.iter().enumerate() {
                let folder = tempfile::tempdir().expect("a folder");
                let options = LogFile { max_bytes, ..file(&folder.path().join("logs"), 0, 0, false) };
                let mut log = Rotating::new(options.clone()).expect("a log");
                write_line(&mut log);
                fs::set_permissions(&options.path, fs::Permissions::from_mode(0o640)).expect("ours");
                remove(&options.path).expect("removed");
                write_later(&mut log).expect("written");
                assert!(fs::read(&options.path).expect("a file").ends_with(b"later\n"), "{index}");
                assert_eq!(fs::metadata(&options.path).expect("a file").mode() & 0o777, 0o640, "{index}");
            }
        }
    }

    #[test]
    fn blocked_path_fails_only_a_deleted_log() {
        let folder = tempfile::tempdir().expect("a folder");
        let options = file(folder.path(), 0, 0, false);
        let moved = folder.path().join("moved");
        let mut log = Rotating::new(options.clone()).expect("a log");
        write_line(&mut log);
        fs::rename(&options.path, &moved).expect("moved");
        std::os::unix::fs::symlink("missing/audit.log", &options.path).expect("a link");
        write_later(&mut log).expect("written");
        assert!(fs::read(&moved).expect("a file").ends_with(b"later\n"));

        fs::remove_file(&moved).expect("removed");
        assert!(write_later(&mut log).is_err() && write_later(&mut log).is_err());
        fs::remove_file(&options.path).expect("removed");
        write_later(&mut log).expect("written");
        assert_eq!(fs::read(&options.path).expect("a file"), b"later\n");
    }

    #[test]
    fn failed_rotation_loses_nothing() {
        let folder = tempfile::tempdir().expect("a folder");
        // With a timestamp, the name is too long.
        let path = folder.path().join("a".repeat(250));
        let mut log = Rotating::new(LogFile { path: path.clone(), ..file(folder.path(), 0, 0, false) }).expect("a log");
        (0..7).for_each(|_| write_line(&mut log));
        assert_eq!(fs::read(path).expect("a file").len(), 280);
    }

    #[test]
    fn compression_keeps_owner_and_mode() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("a");
        let source = File::create(&path).expect("a file");
        source.set_permissions(fs::Permissions::from_mode(0o660)).expect("ours");
        let _ = fchown(&source, Some(1234), Some(1235)); // only root can give it away
        let access =
            |path: &Path| fs::metadata(path).map(|file| (file.uid(), file.gid(), file.mode())).expect("a file");
        let before = access(&path);
        compress(&path).expect("compressed");
        assert_eq!(access(&path.with_extension("gz")), before);
    }
}
