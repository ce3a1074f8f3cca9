//! An aggregated API server that keeps notes in SQLite, in the group `notes.test`. Every write also goes into a table
//! of changes, whose row number is the resourceVersion, and which fills the log of the watches after a restart.

use std::sync::{Arc, Mutex};

use generic_server::{
    ApiServer, Options,
    flags::{Flag, ValueKind},
    resource::{ApiGroup, Backend, EventLog, ListQuery, Metadata, Page, RequestContext, Resource, Status},
};
use rusqlite::{Connection, OptionalExtension as _, params};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

static FLAGS: &[Flag] = &[Flag::new("database", ValueKind::String, "notes.db", "The SQLite file.")];

/// The number of changes from which a watch can resume.
const HISTORY: i64 = 1000;

const SCHEMA: &str = "
    PRAGMA journal_mode = WAL;
    CREATE TABLE IF NOT EXISTS notes (key TEXT PRIMARY KEY, version INTEGER NOT NULL, note TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS changes (version INTEGER PRIMARY KEY, old TEXT, new TEXT);";

/// A note on the fridge.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct Note {
    metadata: Metadata,
    spec: NoteSpec,
    status: Option<NoteStatus>,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct NoteSpec {
    /// What the note says.
    #[schemars(length(max = 280))]
    text: String,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct NoteStatus {
    /// Whether it has been read.
    seen: bool,
}

struct Database {
    connection: Mutex<Connection>,
    /// The recent changes. With several processes on one database, a task would poll their table to fill it.
    log: EventLog<Note>,
}

/// Returns the version of the last write.
fn last_version(db: &Connection) -> rusqlite::Result<i64> {
    db.query_row("SELECT coalesce(max(version), 0) FROM changes", [], |row| row.get(0))
}

fn key(request: &RequestContext) -> String {
    let (namespace, name) = request.key();
    format!("{namespace}/{name}")
}

fn parse(json: Option<String>) -> serde_json::Result<Option<Note>> {
    json.map(|json| serde_json::from_str(&json)).transpose()
}

impl Database {
    fn open(connection: Connection) -> anyhow::Result<Self> {
        connection.execute_batch(SCHEMA)?;
        let log = EventLog::new((last_version(&connection)? - HISTORY).max(0) as u64, HISTORY as usize);
        let changes = "SELECT version, old, new FROM changes ORDER BY version";
        for row in connection.prepare(changes)?.query_map([], |row| row.try_into())? {
            let (version, old, new): (i64, Option<String>, Option<String>) = row?;
            log.record(version as u64, parse(old)?, parse(new)?);
        }
        Ok(Database { connection: Mutex::new(connection), log })
    }

    /// Runs work under the connection's lock, on a thread that may block and that finishes even if the request has gone
    /// away. The work can fail with a [`Status`] for the client.
    async fn run<R: Send + 'static>(
        self: Arc<Self>,
        work: impl FnOnce(&Connection) -> anyhow::Result<R> + Send + 'static,
    ) -> Result<R, Status> {
        let run = move || work(&self.connection.lock().unwrap_or_else(std::sync::PoisonError::into_inner));
        let result = tokio::task::spawn_blocking(run).await.map_err(Status::internal_error)?;
        result.map_err(|error| error.downcast().unwrap_or_else(Status::internal_error))
    }

    async fn get(self: Arc<Self>, request: RequestContext) -> Result<Option<Note>, Status> {
        self.run(move |db| {
            let found = db.query_row("SELECT note FROM notes WHERE key = ?", [key(&request)], |row| row.get(0));
            Ok(parse(found.optional()?)?)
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
        self.clone()
            .run(move |db| {
                let transaction = db.unchecked_transaction()?;
                let (key, version) = (key(&request), last_version(db)? + 1);
                let old = db
                    .query_row("DELETE FROM notes WHERE key = ? RETURNING version, note", [&key], |row| row.try_into());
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
                let old = parse(old)?;
                transaction.commit()?;
                self.log.record(version as u64, old, new.clone());
                Ok(new)
            })
            .await
    }

    async fn put(self: Arc<Self>, request: RequestContext, note: Note, expected: u64) -> Result<Note, Status> {
        Ok(self.write(request, Some(note), expected).await?.expect("a note was written"))
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let (options, flags) = Options::from_command_line_with(FLAGS);
    let backend = Backend::new(Database::open(Connection::open(flags.text("database"))?)?)
        .get(Database::get)
        .list(Database::list)
        .watch(|db, _, after| async move { db.log.watch(after) })
        .create(|db, request, note| db.put(request, note, 0))
        .update(Database::put)
        .delete(|db, request, version| async move { db.write(request, None, version).await.map(drop) });
    let notes = Resource::backed("v1", "Note", "notes", backend).status().column("Text", |note| note.spec.text.clone());
    let group = ApiGroup::new("notes.test").resource(notes);
    let server = ApiServer::builder("note-apiserver").options(options).admission_plugins(admission::FromCluster);
    Ok(server.group(group).run().await?)
}
