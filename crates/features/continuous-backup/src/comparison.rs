//! Compares a destination with a store's position, for the server and for `check`.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use configuration::{config::ContinuousBackup, record::shell_word};

use crate::{
    catalog::{Catalog, Object},
    clock::Reading,
    destination::Destination,
    names::{FORMAT, GenerationId, Name},
    position::{Home, Origin, Position, Tip},
    timeline::Timeline,
};

/// The time beyond an interval after which an upload no longer counts as under way.
const UPLOAD_TIME: Duration = Duration::from_secs(10);
/// The number of branches that a message describes.
const MAX_DESCRIBED: usize = 10;

/// What an operator must know about a destination.
pub struct Finding {
    /// Whether a restore would not give back what the store has uploaded.
    pub is_error: bool,
    /// The description, with any advice.
    pub text: String,
}

/// Fails if a directory should have the store's history, and is not the one that got it. Writing there would fill the
/// bare mount point of a disk, on the very machine whose loss the backup is for.
pub(crate) fn ensure_mounted(destination: &dyn Destination, url: &str, position: &Position) -> Result<()> {
    let Some((root, parent)) = destination.directory().zip(position.parent) else { return Ok(()) };
    let own = root.join(parent.generation.store_directory());
    if own.is_dir() || !position.is_home(url) {
        return Ok(());
    }
    let found = Home::of(url, Some(root));
    ensure!(
        found.directory != 0 && position.home == Some(found),
        "{} lacks this store's backup; mount its disk, or begin anew there with `mkdir -p {}` as the server's user",
        root.display(),
        shell_word(&own)
    );
    Ok(())
}

/// Returns the objects that a restore of the last upload needs. Fails if the destination has lost any of them.
pub(crate) fn path_to(catalog: &Catalog, tip: Tip) -> Result<Vec<Object>> {
    let (path, missing) = catalog.path(tip.chain, tip.segments);
    if let Some(missing) = missing {
        bail!(missing);
    }
    for object in &path {
        if let Name::Base(id, _) | Name::After(id, _) = object.name
            && let Some(chain) = catalog.chain(id)
        {
            ensure!(chain.expired.is_empty(), "another server has expired {}", id.directory());
            ensure!(!chain.has_rivals, "another server has written to {}", id.directory());
        }
    }
    let size: u64 = path.iter().map(|object| object.size).sum();
    ensure!(size == tip.size, "an object that {} needs has changed its size", tip.chain.directory());
    Ok(path)
}

/// Fails unless the destination has what the store remembers of it.
pub(crate) fn ensure_history(catalog: &Catalog, position: &Position) -> Result<()> {
    const LACKS: &str = "the destination lacks this store's history";
    if let Some(tip) = position.tip {
        return path_to(catalog, tip).map(drop).context(LACKS);
    }
    let Some(parent) = position.parent else { return Ok(()) };
    let is_restorable = Timeline::of(catalog, parent.generation).retained().any(|span| span.chain.is_whole());
    ensure!(is_restorable, "{LACKS}: nothing of generation {} can be restored", parent.generation);
    Ok(())
}

/// Describes the branches beside the store's `own` generation, if there are any.
pub(crate) fn describe_branches(
    catalog: &Catalog,
    own: Option<GenerationId>,
    branches: &[GenerationId],
) -> Option<String> {
    if branches.is_empty() {
        return None;
    }
    let described: Vec<_> = branches.iter().take(MAX_DESCRIBED).map(|id| catalog.describe(*id)).collect();
    let choice = match own {
        Some(own) => format!("a restore of this server's state needs --generation={own}"),
        None => "a restore of this server's state will need the flag that it logs when it starts".to_owned(),
    };
    Some(format!(
        "the destination also holds the backup of another store or of a copy, so {choice}. This server does not write \
         to: {}. If it should have that data, stop it and run `kube-apiserver restore`; otherwise use another URL, or \
         delete what is no longer needed with `kube-apiserver prune`",
        described.join(", ")
    ))
}

/// Makes the comparison for `check`, which may run beside the server.
pub(crate) fn check(
    destination: &dyn Destination,
    settings: &ContinuousBackup,
    data_dir: &Path,
) -> Result<Vec<Finding>> {
    let load = || Position::load(data_dir, &settings.url).context("cannot read store/backup-position");
    let chain = |position: &Position| position.tip.map(|tip| tip.chain);
    let list = |position: &Position| {
        ensure_mounted(destination, &settings.url, position)?;
        Catalog::read(destination, &format!("v{FORMAT}"))
    };
    let mut position = load()?.unwrap_or_default();
    let mut catalog = list(&position)?;
    // The server may have moved on to another chain, and expired this one.
    if let Some(later) = load()?.filter(|later| chain(later) != chain(&position)) {
        (position, catalog) = (later, list(&later)?);
    }
    let has_store = storage::embedded::holds_store(&data_dir.join("store"));
    let mut findings = Vec::from_iter(if has_store { coverage(&catalog, &position, settings) } else { None });
    findings.extend(rivals(&catalog, &position));
    Ok(findings)
}

fn warning(text: String) -> Finding {
    Finding { is_error: false, text }
}

/// Says which of the store's writes the destination lacks.
fn coverage(catalog: &Catalog, position: &Position, settings: &ContinuousBackup) -> Option<Finding> {
    let history = ensure_history(catalog, position);
    if position.is_home(&settings.url)
        && let Err(error) = &history
    {
        return Some(Finding { is_error: true, text: format!("{error:#}; the server replaces it with a new base") });
    }
    let is_own = position.origin == Origin::Wrote && history.is_ok();
    let (Some(parent), true) = (position.parent, is_own) else {
        return Some(warning("the destination has no backup of this store yet".to_owned()));
    };
    let uploaded = Timeline::of(catalog, parent.generation).retained().filter_map(|span| span.restorable_end()).max();
    let lag = position.lag + Reading::now().since(position.clock);
    // A server that was stopped in good order lacks nothing, however long ago that was.
    let known = if uploaded.unwrap_or_default().revision < parent.moment.revision { lag } else { position.lag };
    let text = format!("the destination may lack the writes of the last {} s; see the server's log", lag.as_secs());
    (known > settings.interval + UPLOAD_TIME).then(|| warning(text))
}

/// Says which other stores write to the destination.
fn rivals(catalog: &Catalog, position: &Position) -> Option<Finding> {
    let own = match position.parent {
        Some(parent) if position.origin != Origin::Copied => Some(parent.generation),
        _ => None,
    };
    let mut heads = catalog.heads_with(own);
    let replaces_own = |head: &GenerationId| catalog.lineage(*head).any(|(_, it)| catalog.replaced_by(it) == own);
    if let Some(own) = own
        && position.origin == Origin::Wrote
        && !heads.contains(&own)
        && let Some(successor) = heads.iter().copied().find(replaces_own)
    {
        let text = format!(
            "a copy of this store has taken over the backup, and a restore gives its state: {}. This server turns it \
             into a branch when it next looks",
            catalog.describe(successor)
        );
        return Some(Finding { is_error: true, text });
    }
    // Until its first start, a restored store has only its parent's name, and a rollback leaves that branch.
    let has_written = position.origin == Origin::Wrote;
    if has_written || !position.parent.is_some_and(|parent| catalog.went_on(parent)) {
        heads.retain(|head| Some(*head) != own);
    }
    describe_branches(catalog, if has_written { own } else { None }, &heads).map(warning)
}
