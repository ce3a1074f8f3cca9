//! An aggregated API server that keeps notes in SQLite, in the group `notes.test`. Every write also goes into a table
//! of changes, whose row number is the resourceVersion, and from which watches read.

use std::sync::{Arc, Mutex};

use futures_util::{Stream, TryStreamExt as _, stream};
use generic_server::{
    ApiServer, Options,
    flags::{Flag, ValueKind},
    resource::{ApiGroup, Backend, Event, ListQuery, Metadata, Page, RequestContext, Resource, Status},
};
use rusqlite::{Connection, OptionalExtension as _, Transaction, params};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

static FLAGS: &[Flag] = &[Flag::new("database", ValueKind::String, "notes.db", "The SQLite file.")];

/// The number of changes from which a watch can resume.
const HISTORY: i64 = 1000;

const SCHEMA: &str = "
    PRAGMA journal_mode = WAL;
    CREATE TABLE IF NOT EXISTS notes (key TEXT PRIMARY KEY, version INTEGER NOT NULL, note TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS changes (version INTEGER PRIMARY KEY, old TEXT, new TEXT);";

/// A note on the fridge.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Note {
    metadata: Metadata,
    spec: NoteSpec,
    status: Option<NoteStatus>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct NoteSpec {
    /// What the note says.
    #[schemars(length(max = 280))]
    text: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct NoteStatus {
    /// Whether it has been read.
    seen: bool,
}

struct Database {
    connection: Mutex<Connection>,
    /// Wakes the watches after a write. With several processes on one database, they would poll instead.
    written: watch::Sender<()>,
}

/// Returns the version of the last write.
fn last_version(db: &Transaction) -> rusqlite::Result<i64> {
    db.query_row("SELECT coalesce(max(version), 0) FROM changes", [], |row| row.get(0))
}

fn key(request: &RequestContext) -> String {
    let (namespace, name) = request.key();
    format!("{namespace}/{name}")
}

impl Database {
    /// Runs a transaction on a thread that may block. The work can fail with a [`Status`] for the client.
    async fn run<R: Send + 'static>(
        self: Arc<Self>,
        work: impl FnOnce(&Transaction) -> anyhow::Result<R> + Send + 'static,
    ) -> Result<R, Status> {
        let run = move || -> anyhow::Result<R> {
            let mut connection = self.connection.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
            let before = connection.total_changes();
            let transaction = connection.transaction()?;
            let result = work(&transaction)?;
            transaction.commit()?;
            // This thread finishes even if the request has gone away.
            self.written.send_if_modified(|()| connection.total_changes() != before);
            Ok(result)
        };
        let result = tokio::task::spawn_blocking(run).await.map_err(Status::internal_error)?;
        result.map_err(|error| error.downcast().unwrap_or_else(Status::internal_error))
    }

    async fn get(self: Arc<Self>, request: RequestContext) -> Result<Option<Note>, Status> {
        self.run(move |db| {
            let found = db.query_row("SELECT note FROM notes WHERE key = ?", [key(&request)], |row| row.get(0));
            Ok(found.optional()?.map(|json: String| serde_json::from_str(&json)).transpose()?)
        })
        .await
    }

    /// Returns the notes after the cursor, which is a key. The server applies the selectors.
    async fn list(self: Arc<Self>, request: RequestContext, query: ListQuery) -> Result<Page<Note>, Status> {
        // The keys of a namespace lie between these two, as '0' follows '/'.
        let range = |namespace| (format!("{namespace}/"), format!("{namespace}0"));
        let (start, end) = request.namespace.map_or((String::new(), char::MAX.to_string()), range);
        let (start, limit) = (start.max(query.cursor.unwrap_or_default()), query.limit.unwrap_or(500).min(500));
        self.run(move |db| {
            let mut select =
                db.prepare("SELECT key, note FROM notes WHERE key >= ? AND key < ? ORDER BY key LIMIT ?")?;
            let rows = select.query_map(params![start, end, limit as i64 + 1], |row| Ok((row.get(0)?, row.get(1)?)))?;
            let mut rows: Vec<(String, String)> = rows.collect::<Result<_, _>>()?;
            let next = if rows.len() > limit { rows.pop().map(|(key, _)| key) } else { None };
            let notes = rows.iter().map(|(_, json)| serde_json::from_str(json)).collect::<Result<_, _>>()?;
            Ok(Page::new(notes).version(last_version(db)? as u64).next(next))
        })
        .await
    }

    /// Replaces or removes the note, if it has the expected version. One that does not exist has version 0.
    async fn write(
        self: Arc<Self>,
        request: RequestContext,
        mut new: Option<Note>,
        expected: u64,
    ) -> Result<Option<Note>, Status> {
        self.run(move |db| {
            let (key, version) = (key(&request), last_version(db)? + 1);
            let old =
                db.query_row("DELETE FROM notes WHERE key = ? RETURNING version, note", [&key], |row| row.try_into());
            let (found, old): (Option<i64>, Option<String>) = old.optional()?.unzip();
            anyhow::ensure!(found.unwrap_or(0) as u64 == expected, request.conflict());
            let mut json = None;
            if let Some(note) = &mut new {
                note.metadata.resource_version = version.to_string();
                json = Some(serde_json::to_string(note)?);
                db.execute("INSERT INTO notes VALUES (?, ?, ?)", params![key, version, json])?;
            }
            db.execute("INSERT INTO changes VALUES (?, ?, ?)", params![version, old, json])?;
            db.execute("DELETE FROM changes WHERE version <= ?", [version - HISTORY])?;
            Ok(new)
        })
        .await
    }

    async fn put(self: Arc<Self>, request: RequestContext, note: Note, expected: u64) -> Result<Note, Status> {
        Ok(self.write(request, Some(note), expected).await?.expect("a note was written"))
    }

    /// Returns the next changes. Versions have no gaps, so there is an event for each.
    async fn changes(self: Arc<Self>, after: u64) -> Result<Vec<Event<Note>>, Status> {
        self.run(move |db| {
            let last = last_version(db)?;
            let is_known = ((last - HISTORY).max(0) as u64..=last as u64).contains(&after);
            anyhow::ensure!(is_known, Status::expired(format!("the changes after version {after} are not known")));
            let mut select = db.prepare("SELECT old, new FROM changes WHERE version > ? ORDER BY version LIMIT 100")?;
            let mut events = Vec::new();
            for (row, version) in select.query_map([after as i64], |row| row.try_into())?.zip(after + 1..) {
                let (old, new): (Option<String>, Option<String>) = row?;
                let [old, new] = [old, new].map(|json| json.map(|json| serde_json::from_str(&json)).transpose());
                events.push(match (old?, new?) {
                    (Some(old), Some(new)) => Event::Modified { old, new },
                    (Some(old), None) => Event::Deleted { old, version },
                    (None, Some(new)) => Event::Added(new),
                    (None, None) => Event::Bookmark(version),
                });
            }
            Ok(events)
        })
        .await
    }

    async fn watch(
        self: Arc<Self>,
        _: RequestContext,
        after: u64,
    ) -> Result<impl Stream<Item = Result<Event<Note>, Status>>, Status> {
        let batches = stream::try_unfold(after, move |after| {
            // Subscribing before the read ensures that no write goes unnoticed.
            let (mut written, db) = (self.written.subscribe(), self.clone());
            async move {
                let events = db.changes(after).await?;
                if events.is_empty() {
                    written.changed().await.map_err(Status::internal_error)?;
                }
                let after = after + events.len() as u64;
                Ok::<_, Status>(Some((stream::iter(events.into_iter().map(Ok)), after)))
            }
        });
        Ok(batches.try_flatten())
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let (options, flags) = Options::from_command_line_with(FLAGS);
    let connection = Connection::open(flags.text("database"))?;
    connection.execute_batch(SCHEMA)?;
    let backend = Backend::new(Database { connection: Mutex::new(connection), written: watch::Sender::new(()) })
        .get(Database::get)
        .list(Database::list)
        .watch(Database::watch)
        .create(|db, request, note| db.put(request, note, 0))
        .update(Database::put)
        .delete(|db, request, version| async move { db.write(request, None, version).await.map(drop) });
    let notes = Resource::backed("v1", "Note", "notes", backend).status().column("Text", |note| note.spec.text.clone());
    let group = ApiGroup::new("notes.test").resource(notes);
    let server = ApiServer::builder("note-apiserver").options(options).admission_plugins(admission::FromCluster);
    Ok(server.group(group).run().await?)
}
