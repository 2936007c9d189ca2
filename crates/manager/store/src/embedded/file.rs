//! Creates, opens and reads the embedded store's database file, and defines its tables.

use super::{FILE_FORMAT, preallocation::PreallocatedFile};
use crate::{Entry, Result, Revision, StoreError};
use bytes::Bytes;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use std::{
    ffi::OsString,
    fs::{File, OpenOptions, TryLockError},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// The table of keys, each with the revision of its last change and its value.
pub(super) const ENTRIES: TableDefinition<&str, (u64, &[u8])> = TableDefinition::new("entries");
/// The table of store-wide metadata: [`FORMAT`], [`HISTORY`] and [`REVISION`].
pub(super) const NUMBERS: TableDefinition<&str, u64> = TableDefinition::new("numbers");
/// The metadata key for the file's format version.
const FORMAT: &str = "format";
/// The metadata key for the random id that the file got when it was created.
const HISTORY: &str = "history";
/// The metadata key for the revision of the latest commit.
pub(super) const REVISION: &str = "revision";

/// The size of redb's page cache. It is small because the manager and the agent together must idle under 40 MB, and the kernel
/// caches the file anyway.
const CACHE_BYTES: usize = 4 << 20;

/// An open database of a supported format, with its metadata.
pub(super) struct Opened {
    pub(super) database: Database,
    pub(super) revision: Revision,
    pub(super) history: u64,
}

impl Opened {
    /// Raises the revision to `revision` durably, unless it is that high already.
    pub(super) fn skip_to(&mut self, revision: Revision) -> Result<(), redb::Error> {
        if revision > self.revision {
            let transaction = self.database.begin_write()?;
            transaction.open_table(NUMBERS)?.insert(REVISION, revision)?;
            transaction.commit()?;
            self.revision = revision;
        }
        Ok(())
    }
}

/// Opens the store's file, and creates it first if it does not exist.
pub(super) fn open(path: &Path) -> Result<Opened> {
    let failed = |cause: String| StoreError::Io { path: path.display().to_string(), cause };
    if !path.exists() {
        create(path).map_err(&failed)?;
    }
    let database = open_database(path, false).map_err(&failed)?;
    let [format, history, revision] = numbers(&database).map_err(|e| failed(format!("is not a Roost store: {e}")))?;
    if format > FILE_FORMAT {
        return Err(StoreError::Format { path: path.display().to_string(), found: format, known: FILE_FORMAT });
    }
    Ok(Opened { database, revision, history })
}

fn open_database(path: &Path, create: bool) -> Result<Database, String> {
    let mut options = OpenOptions::new();
    // Only the owner may read the file, because it contains keys and tokens.
    let file = options.read(true).write(true).create_new(create).mode(0o600).open(path).map_err(|e| e.to_string())?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Err("is in use by another process".to_owned()),
        Err(TryLockError::Error(error)) => return Err(format!("cannot be locked: {error}")),
    }
    let roomy = PreallocatedFile::new(file).map_err(|e| e.to_string())?;
    Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(roomy).map_err(|e| e.to_string())
}

/// Creates an empty store under a temporary name and then renames it to `path`, so that a killed process never leaves a partial
/// store. A lock on the directory keeps two processes from doing this at once.
fn create(path: &Path) -> Result<(), String> {
    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    let lock = File::open(directory).map_err(|e| format!("directory {}: {e}", directory.display()))?;
    lock.lock().map_err(|e| format!("cannot lock directory {}: {e}", directory.display()))?;
    if path.exists() {
        return Ok(());
    }
    let beside = temp_path(path);
    match std::fs::remove_file(&beside) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(format!("cannot remove {}: {e}", beside.display())),
        _ => {}
    }
    initialise(&open_database(&beside, true)?).map_err(|e| e.to_string())?;
    std::fs::rename(&beside, path).and_then(|()| lock.sync_all()).map_err(|e| format!("cannot create it: {e}"))
}

fn temp_path(path: &Path) -> PathBuf {
    let mut name: OsString = path.as_os_str().to_owned();
    name.push(".new");
    name.into()
}

fn initialise(database: &Database) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    {
        transaction.open_table(ENTRIES)?;
        let mut numbers = transaction.open_table(NUMBERS)?;
        numbers.insert(FORMAT, FILE_FORMAT)?;
        numbers.insert(HISTORY, base::env::seed())?;
        numbers.insert(REVISION, 0)?;
    }
    Ok(transaction.commit()?)
}

/// Reads the [`FORMAT`], [`HISTORY`] and [`REVISION`] metadata, in that order.
fn numbers(database: &Database) -> Result<[u64; 3], redb::Error> {
    let table = database.begin_read()?.open_table(NUMBERS)?;
    Ok([number(&table, FORMAT)?, number(&table, HISTORY)?, number(&table, REVISION)?])
}

/// Reads one metadata value. A missing value means that the store is corrupt.
pub(super) fn number(table: &impl ReadableTable<&'static str, u64>, name: &str) -> Result<u64, redb::Error> {
    let found = table.get(name)?.ok_or_else(|| redb::Error::Corrupted(format!("the number `{name}` is missing")))?;
    Ok(found.value())
}

/// Returns the revision of the latest commit.
pub(super) fn revision(database: &Database) -> Result<Revision, redb::Error> {
    number(&database.begin_read()?.open_table(NUMBERS)?, REVISION)
}

/// Reads the entry for one key.
pub(super) fn get(database: &Database, key: String) -> Result<Option<Entry>, redb::Error> {
    let table = database.begin_read()?.open_table(ENTRIES)?;
    let found = table.get(key.as_str())?;
    Ok(found.map(|guard| {
        let (revision, value) = guard.value();
        entry(key, revision, value)
    }))
}

/// Reads all entries whose key starts with `prefix`, and the revision at which they were read.
pub(super) fn read_prefix(database: &Database, prefix: &str) -> Result<(Revision, Vec<Entry>), redb::Error> {
    let transaction = database.begin_read()?;
    let revision = number(&transaction.open_table(NUMBERS)?, REVISION)?;
    let table = transaction.open_table(ENTRIES)?;
    let mut entries = Vec::new();
    for row in ReadableTable::range(&table, prefix..)? {
        let (key, row) = row?;
        if !key.value().starts_with(prefix) {
            break;
        }
        let (revision, value) = row.value();
        entries.push(entry(key.value().to_owned(), revision, value));
    }
    Ok((revision, entries))
}

fn entry(key: String, revision: Revision, value: &[u8]) -> Entry {
    Entry { key, value: Bytes::copy_from_slice(value), revision }
}
