//! A copy of a whole store at one revision, which can be saved to a file, loaded into another store, or served read-only.
//!
//! The file holds the text `roost-dump`, the format, the revision, the entries, and a BLAKE3 hash of all that. An entry is its
//! revision, key and value, the last two each preceded by its length. All numbers have 64 bits and are big-endian.

use crate::{BoxFuture, Commit, Entry, Event, Result, Revision, Store, StoreError, Watch};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

const MAGIC: &[u8] = b"roost-dump";
const FORMAT: u64 = 1;
/// The size in bytes of one write to a file or one commit. A larger entry is committed alone.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_WRITES: usize = 1_000;

/// All entries of a store, and the revision at which they were read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dump {
    pub revision: Revision,
    pub entries: Vec<Entry>,
}

impl Dump {
    pub async fn read(store: &dyn Store) -> Result<Self> {
        let (revision, entries) = store.read("").await?;
        Ok(Self { revision, entries })
    }

    /// Writes the entries to an empty store in several commits, which gives them new revisions. Fails unless the store then holds
    /// exactly the dump's keys and values.
    pub async fn load_into(&self, store: &dyn Store) -> Result<()> {
        let (mut batch, mut bytes) = (Commit::new(), 0);
        for entry in &self.entries {
            let size = entry.key.len() + entry.value.len();
            if batch.writes.len() == BATCH_WRITES || (bytes > 0 && bytes + size > BATCH_BYTES) {
                store.commit(std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
            batch = batch.put(entry.key.clone(), entry.value.clone());
            bytes += size;
        }
        if !batch.writes.is_empty() {
            store.commit(batch).await?;
        }
        let copy = Self::read(store).await?;
        if copy.contents() == self.contents() {
            return Ok(());
        }
        let cause = format!("its {} entries differ from the {} that were written", copy.entries.len(), self.entries.len());
        Err(StoreError::Io { path: "copy".to_owned(), cause })
    }

    fn contents(&self) -> Vec<(&str, &Bytes)> {
        let mut contents: Vec<_> = self.entries.iter().map(|entry| (entry.key.as_str(), &entry.value)).collect();
        contents.sort_unstable();
        contents
    }

    /// Replaces the file at `path` atomically and durably. Only its owner can read it. This blocks, and calls for the same path
    /// must not overlap.
    pub fn save(&self, path: &Path) -> Result<()> {
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(".new");
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let saved = self.write_file(Path::new(&temporary)).and_then(|()| fs::rename(&temporary, path));
        if saved.is_err() {
            let _ = fs::remove_file(&temporary);
        }
        saved.and_then(|()| base::disk::sync(directory)).map_err(|error| file_error(path, &error.to_string()))
    }

    fn write_file(&self, path: &Path) -> io::Result<()> {
        let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        let mut hasher = blake3::Hasher::new();
        let mut buffer = MAGIC.to_vec();
        buffer.extend(FORMAT.to_be_bytes());
        buffer.extend(self.revision.to_be_bytes());
        for entry in &self.entries {
            buffer.extend(entry.revision.to_be_bytes());
            for field in [entry.key.as_bytes(), &entry.value[..]] {
                buffer.extend((field.len() as u64).to_be_bytes());
                buffer.extend_from_slice(field);
            }
            if buffer.len() >= BATCH_BYTES {
                hasher.update(&buffer);
                base::disk::write(&mut file, path, &buffer)?;
                buffer.clear();
            }
        }
        let hash = hasher.update(&buffer).finalize();
        buffer.extend_from_slice(hash.as_bytes());
        base::disk::write(&mut file, path, &buffer)?;
        base::disk::sync(path)
    }

    /// Reads a file that [`Self::save`] wrote. This blocks.
    pub fn load(path: &Path) -> Result<Self> {
        let file = fs::read(path).map_err(|error| file_error(path, &error.to_string()))?;
        let found = file.strip_prefix(MAGIC).and_then(|mut rest| take_number(&mut rest));
        match found {
            None => Err(file_error(path, "the file is not a dump")),
            Some(found) if found > FORMAT => Err(StoreError::Format { path: path.display().to_string(), found, known: FORMAT }),
            Some(_) => Self::decode(&file).ok_or_else(|| file_error(path, "the dump is damaged")),
        }
    }

    fn decode(file: &[u8]) -> Option<Self> {
        let (content, hash) = file.split_last_chunk::<32>()?;
        if blake3::hash(content).as_bytes() != hash {
            return None;
        }
        let mut rest = content.get(MAGIC.len() + size_of::<u64>()..)?;
        let mut dump = Self { revision: take_number(&mut rest)?, entries: Vec::new() };
        while !rest.is_empty() {
            let revision = take_number(&mut rest)?;
            let key = std::str::from_utf8(take_field(&mut rest)?).ok()?.to_owned();
            dump.entries.push(Entry { key, value: Bytes::copy_from_slice(take_field(&mut rest)?), revision });
        }
        Some(dump)
    }
}

fn take_number(input: &mut &[u8]) -> Option<u64> {
    let (number, rest) = input.split_first_chunk::<8>()?;
    *input = rest;
    Some(u64::from_be_bytes(*number))
}

fn take_field<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_number(input)?).ok()?;
    let (field, rest) = input.split_at_checked(length)?;
    *input = rest;
    Some(field)
}

fn file_error(path: &Path, cause: &str) -> StoreError {
    StoreError::Io { path: path.display().to_string(), cause: cause.to_owned() }
}

/// A store that serves a dump with its revisions. Commits fail with [`StoreError::Unavailable`], and a watch delivers one
/// [`Event::StartOver`] and nothing more.
pub struct ReadOnly(Dump);

impl ReadOnly {
    pub fn new(mut dump: Dump) -> Self {
        dump.entries.sort_by(|a, b| a.key.cmp(&b.key));
        Self(dump)
    }

    fn under(&self, prefix: &str) -> &[Entry] {
        let rest = &self.0.entries[self.0.entries.partition_point(|entry| entry.key.as_str() < prefix)..];
        &rest[..rest.partition_point(|entry| entry.key.starts_with(prefix))]
    }
}

impl Store for ReadOnly {
    fn read(&self, prefix: &str) -> BoxFuture<'_, Result<(Revision, Vec<Entry>)>> {
        let entries = self.under(prefix).to_vec();
        Box::pin(async move { Ok((self.0.revision, entries)) })
    }

    fn get(&self, key: &str) -> BoxFuture<'_, Result<Option<Entry>>> {
        let entry = self.under(key).first().filter(|entry| entry.key == key).cloned();
        Box::pin(async move { Ok(entry) })
    }

    fn commit(&self, _commit: Commit) -> BoxFuture<'_, Result<Revision>> {
        Box::pin(async { Err(StoreError::Unavailable("this copy is read-only".to_owned())) })
    }

    fn watch(&self, prefix: &str, _from: Revision) -> BoxFuture<'_, Result<Watch>> {
        let event = Event::StartOver { revision: self.0.revision, entries: self.under(prefix).to_vec() };
        let watch = Watch::from_stream(stream::iter([Ok(event)]).chain(stream::pending()).boxed());
        Box::pin(async move { Ok(watch) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Memory;
    use futures_util::FutureExt as _;
    use std::os::unix::fs::PermissionsExt as _;

    fn sample(count: u8, size: usize) -> Dump {
        let entry = |n: u8| Entry { key: format!("k/{n}"), value: vec![n; size].into(), revision: u64::from(n) + 1 };
        Dump { revision: 500, entries: (0..count).map(entry).collect() }
    }

    #[test]
    fn a_saved_dump_is_private_and_any_damage_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("dump");
        for dump in [sample(3, BATCH_BYTES), sample(0, 0), sample(2, 3)] {
            dump.save(&path).unwrap();
            assert_eq!(Dump::load(&path), Ok(dump));
        }
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let file = fs::read(&path).unwrap();
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            for damaged in [&changed[..], &file[..at]] {
                fs::write(&path, damaged).unwrap();
                assert!(Dump::load(&path).is_err(), "byte {at}");
            }
        }
        fs::write(&path, [MAGIC, 2u64.to_be_bytes().as_slice()].concat()).unwrap();
        assert!(matches!(Dump::load(&path), Err(StoreError::Format { found: 2, .. })));
    }

    #[tokio::test]
    async fn loading_fails_if_the_store_has_other_keys() {
        let store = Memory::new();
        sample(12, 1).load_into(&store).await.unwrap();
        assert!(sample(11, 1).load_into(&store).await.is_err());
    }

    #[tokio::test]
    async fn a_read_only_store_keeps_the_revisions() {
        let dump = sample(11, 1);
        let entries = vec![dump.entries[1].clone(), dump.entries[10].clone()];
        let store = ReadOnly::new(dump);
        assert_eq!(store.read("k/1").await, Ok((500, entries.clone())));
        assert_eq!(store.get("k/1").await, Ok(Some(entries[0].clone())));
        assert_eq!(store.get("k/").await, Ok(None));
        assert!(matches!(store.commit(Commit::new()).await, Err(StoreError::Unavailable(_))));
        let mut watch = store.watch("k/1", 500).await.unwrap();
        assert_eq!(watch.next().await, Ok(Event::StartOver { revision: 500, entries }));
        assert_eq!(watch.next().now_or_never(), None);
    }
}
