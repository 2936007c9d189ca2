//! Reads all keys under a prefix in pages, at one revision.

use super::{
    call::{Call, Connection, Consistency},
    client::{Answer, Failure, Range},
    layout::data_key,
};
use crate::{Entry, Revision};

/// The number of keys in the first page. Later pages grow, because etcd counts all remaining keys for each of them.
const FIRST_PAGE: i64 = 256;
const MAX_PAGE: i64 = 8_192;
/// The size in bytes above which the next page is smaller.
const PAGE_BYTES: usize = 4 << 20;

/// The entries under a prefix at one revision.
pub(super) struct Snapshot {
    pub(super) etcd_revision: i64,
    pub(super) revision: Revision,
    pub(super) entries: Vec<Entry>,
}

pub(super) async fn read(connection: &Connection, prefix: &str, consistency: Consistency) -> Answer<Snapshot> {
    match read_pages(connection, prefix, consistency).await {
        // The revision was compacted between two pages.
        Err(Failure::OutOfRange) => read_pages(connection, prefix, consistency).await,
        answer => answer,
    }
}

async fn read_pages(connection: &Connection, prefix: &str, consistency: Consistency) -> Answer<Snapshot> {
    let mut range = Range { start: data_key(prefix), end: data_key(prefix), revision: 0, limit: FIRST_PAGE };
    // This byte does not occur in UTF-8.
    range.end.push(0xff);
    let mut entries = Vec::new();
    loop {
        let mut call = Call::new(connection, consistency);
        let page = call.range(&range).await?;
        let offset = call.offset().await?;
        if range.revision == 0 {
            range.revision = page.revision;
        }
        let mut bytes = 0;
        for record in &page.records {
            bytes += record.value.len();
            entries.push(offset.entry(record)?);
        }
        let Some(last) = page.records.last().filter(|_| page.has_more) else {
            return Ok(Snapshot { etcd_revision: range.revision, revision: offset.to_store(range.revision), entries });
        };
        range.start.clone_from(&last.key);
        range.start.push(0);
        range.limit = if bytes > PAGE_BYTES { (range.limit / 2).max(1) } else { (range.limit * 2).min(MAX_PAGE) };
    }
}
