//! Takes, encrypts and uploads a base.

use std::{
    io::{Read as _, Seek as _},
    thread,
};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::digest::{Context, SHA256};

use super::{chain::OpenChain, generation::Generation};
use crate::{
    names::{Base, ChainId, Hash, Moment, Name},
    time::Time,
};

/// The most intervals between two attempts, each of which may send the whole base.
const MAX_BACKOFF: u32 = 6;

/// Begins a chain, and returns once its base has been read back. `taken` gets the chain before the upload, so that its
/// segments need not wait: the log could be compacted meanwhile.
pub(super) fn upload(generation: &Generation, id: ChainId, taken: &dyn Fn(OpenChain)) -> Result<()> {
    let Generation { backup, source, .. } = generation;
    persist(generation, &mut || generation.link())?;
    let before = generation.position();
    let now = before.clock.wall;
    let (mut plain, verified, files) = source.backup().context("cannot take a base")?;
    let revision = verified.revision;
    let time = source.store().first_write_time(revision..=revision)?.map_or(now, |last| now.max(Time(last)));
    // What was written before the clock was set can be restored only by its revision.
    let timed = before.step.map_or(0, |step| step.moment.revision + 1)..=revision;
    let since = source.store().first_write_time(timed)?.map_or(time, Time).max(before.clock_set()).min(time);
    ensure!(generation.position().step == before.step, "the clock was set while a base was taken");

    let mut file = tempfile::tempfile_in(&backup.data_dir).context("cannot create a file in --data-dir")?;
    backup.recipients.encrypt_to(&mut plain, &mut file).context("cannot encrypt the base")?;
    drop(plain);
    let (size, mut sum, mut piece) = (file.metadata()?.len(), Context::new(&SHA256), vec![0; 64 << 10]);
    file.rewind()?;
    while let length @ 1.. = file.read(&mut piece)? {
        sum.update(&piece[..length]);
    }
    let (moment, unreadable) = (Moment { revision, time }, verified.findings.unreadable);
    let base = Base { since, moment, unreadable, keys: verified.root_keys_id(), hash: Hash::finish(sum) };
    if let Some(jump) = before.unsent_jump() {
        persist(generation, &mut || generation.mark(&Name::Clock(id, jump).to_string()))?;
    }
    generation.note(moment);
    taken(OpenChain::new(id, (base, size), generation.keys(&files), &before));

    let name = Name::Base(id, base).to_string();
    persist(generation, &mut || {
        file.rewind()?;
        generation.upload(&name, &mut file, size, base.hash)
    })?;
    generation.metrics.bytes.inc_by(size);
    for warning in verified.warnings() {
        tracing::warn!(warning, "continuous backup needs attention");
    }
    Ok(())
}

/// Repeats an upload until it succeeds or the server has stopped.
fn persist(generation: &Generation, upload: &mut dyn FnMut() -> Result<()>) -> Result<()> {
    let interval = generation.backup.settings.interval;
    let mut backoff = supervisor::Backoff::new(interval, interval.saturating_mul(MAX_BACKOFF));
    loop {
        ensure!(!generation.canceled.is_cancelled(), "the server has stopped");
        let Err(error) = upload() else { return Ok(()) };
        generation.report(&error);
        thread::sleep(backoff.step());
    }
}
