//! How the store's keys, values and revisions are represented in etcd.
//!
//! | Key in etcd | Value |
//! |---|---|
//! | `base` | The store's revision at the time this key was written, in decimal. The key is optional. |
//! | `data/<key>` | One byte for the encoding, followed by the plain or compressed value. |
//! | `marker/<0 to 255>` | The id of the last commit that used this marker. |

use super::client::Record;
use crate::{Entry, MAX_VALUE, Result, Revision, StoreError};
use bytes::Bytes;
use std::cell::RefCell;
use zstd::bulk::{Compressor, Decompressor};

pub(super) const BASE: &[u8] = b"base";
const DATA: &[u8] = b"data/";
/// The revision of an etcd to which nothing has been written.
pub(super) const EMPTY: i64 = 1;

const PLAIN: u8 = 0;
const ZSTD: u8 = 1;
/// The size in bytes below which compression saves too little.
const MIN_COMPRESSED: usize = 512;

thread_local! {
    // Creating a context takes as long as compressing a typical value.
    static COMPRESSOR: RefCell<Option<Compressor<'static>>> = RefCell::new(Compressor::new(1).ok());
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

pub(super) fn data_key(key: &str) -> Vec<u8> {
    [DATA, key.as_bytes()].concat()
}

/// Returns the store's key for a key in etcd, or `None` if that key is internal.
pub(super) fn store_key(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.strip_prefix(DATA)?).ok()
}

pub(super) fn marker_key(number: u8) -> Vec<u8> {
    format!("marker/{number}").into_bytes()
}

pub(super) fn encode(value: &[u8]) -> Vec<u8> {
    if value.len() >= MIN_COMPRESSED
        && let Some(compressed) = COMPRESSOR.with_borrow_mut(|zstd| zstd.as_mut()?.compress(value).ok())
        && compressed.len() < value.len() - value.len() / 8
    {
        return [[ZSTD].as_slice(), compressed.as_slice()].concat();
    }
    [[PLAIN].as_slice(), value].concat()
}

fn decode(stored: &[u8]) -> Option<Bytes> {
    match stored {
        [PLAIN, value @ ..] => Some(Bytes::copy_from_slice(value)),
        [ZSTD, compressed @ ..] => {
            DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(compressed, MAX_VALUE)).ok().map(Bytes::from)
        }
        _ => None,
    }
}

fn unreadable(record: &Record) -> StoreError {
    let cause = format!("the key `{}` is damaged, or was written by a newer version", String::from_utf8_lossy(&record.key));
    StoreError::Io { path: "etcd".to_owned(), cause }
}

/// The store's revision minus etcd's.
#[derive(Clone, Copy)]
pub(super) struct Offset(i64);

impl Offset {
    /// Calculates the offset from the record of [`BASE`].
    pub(super) fn from_base(base: Option<&Record>) -> Result<Self> {
        let Some(base) = base else { return Ok(Self(-EMPTY)) };
        let revision: i64 = String::from_utf8_lossy(&base.value).parse().map_err(|_| unreadable(base))?;
        Ok(Self(revision.saturating_sub(base.revision)))
    }

    /// Converts one of etcd's revisions. 0 stands for a missing key in both.
    pub(super) fn to_store(self, revision: i64) -> Revision {
        if revision == 0 { 0 } else { revision.saturating_add(self.0).max(0).unsigned_abs() }
    }

    /// Converts one of the store's revisions. One from before the base becomes [`EMPTY`], at which no key has changed.
    pub(super) fn to_etcd(self, revision: Revision) -> i64 {
        if revision == 0 { 0 } else { i64::try_from(revision).unwrap_or(i64::MAX).saturating_sub(self.0).max(EMPTY) }
    }

    pub(super) fn entry(self, record: &Record) -> Result<Entry> {
        let (key, value) = store_key(&record.key).zip(decode(&record.value)).ok_or_else(|| unreadable(record))?;
        Ok(Entry { key: key.to_owned(), value, revision: self.to_store(record.revision) })
    }
}
