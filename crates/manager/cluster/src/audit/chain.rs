//! The stored form of a hash chain: one key for each entry, and a head that names the newest. Does no I/O.

use crate::codec::encode;
use api::{
    Result,
    cluster::{
        audit::{AuditChain, AuditEntry, AuditRecord, AuditVerdict},
        store_key,
    },
};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use store::{Entry, Write};

/// The number of entries whose keys differ only in the last two digits, and that one read therefore returns.
pub const PAGE: u64 = 100;
/// The start of the item of a stored record's `objects` that has the hash of its details. No kind of object has this name.
const DETAILS: &str = "details:";

/// The end of a chain. It is written with every entry, so that the removal of the newest ones shows.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Head {
    pub number: u64,
    hash: String,
    /// The newest entry at a time when the head was missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lost_at: Option<u64>,
}

pub fn prefix(chain: AuditChain) -> String {
    format!("{}{}/", store_key::AUDIT, chain.as_str())
}

pub fn head_key(chain: AuditChain) -> String {
    prefix(chain) + "head"
}

pub fn page_prefix(chain: AuditChain, page: u64) -> String {
    format!("{}{page:010}", prefix(chain))
}

pub fn key(chain: AuditChain, number: u64) -> String {
    format!("{}{number:012}", prefix(chain))
}

fn number_of(stored: &Entry) -> Option<u64> {
    stored.key.rsplit('/').next()?.parse().ok()
}

pub fn parse(stored: &Entry) -> Option<AuditEntry> {
    let mut entry: AuditEntry = serde_json::from_slice(&stored.value).ok()?;
    entry.record.objects.retain(|object| !object.starts_with(DETAILS));
    Some(entry)
}

/// Returns a record as it is stored. Earlier releases hash only the fields that they know, so the hash of the other fields is
/// added to one of those.
fn stored_form(record: &AuditRecord) -> Result<AuditRecord> {
    let mut stored = record.clone();
    if !record.changes.is_empty() || record.dry_run || record.operation.is_some() {
        let details = encode(&(&record.changes, record.dry_run, &record.operation))?;
        stored.objects.push(format!("{DETAILS}{}", hex::encode(Sha256::digest(details))));
    }
    Ok(stored)
}

fn hash(entry: &AuditEntry) -> Result<String> {
    let record = AuditRecord { changes: Vec::new(), dry_run: false, operation: None, ..stored_form(&entry.record)? };
    Ok(hex::encode(Sha256::digest(encode(&(entry.chain, entry.number, &record, &entry.previous))?)))
}

impl Head {
    /// Finds the head among all keys of a chain, or derives it from the newest entry.
    pub fn find(chain: AuditChain, stored: &[Entry]) -> Self {
        let wanted = head_key(chain);
        let found = stored.iter().find(|one| one.key == wanted).and_then(|one| serde_json::from_slice::<Self>(&one.value).ok());
        let from_entry = |entry: AuditEntry| Self { number: entry.number, hash: entry.hash, lost_at: Some(entry.number) };
        found.or_else(|| stored.iter().rev().find_map(parse).map(from_entry)).unwrap_or_default()
    }

    /// Returns the number of the newest entry that is no longer kept, or 0.
    pub const fn expired(&self, chain: AuditChain) -> u64 {
        self.number.saturating_sub(chain.retention())
    }

    /// Advances the head, and returns the writes that append these records and delete the expired ones.
    pub fn append(&mut self, chain: AuditChain, records: Vec<AuditRecord>) -> Result<Vec<Write>> {
        let mut writes = Vec::new();
        for record in records {
            self.number += 1;
            let mut entry = AuditEntry { chain, number: self.number, record, previous: self.hash.clone(), hash: String::new() };
            entry.hash = hash(&entry)?;
            entry.record = stored_form(&entry.record)?;
            writes.push(Write::Put { key: key(chain, self.number), value: encode(&entry)? });
            self.hash = entry.hash;
            if self.expired(chain) > 0 {
                writes.push(Write::Delete { key: key(chain, self.expired(chain)) });
            }
        }
        writes.push(Write::Put { key: head_key(chain), value: encode(&*self)? });
        Ok(writes)
    }
}

/// Checks all keys of a chain. `written` is the head that this manager had written before they were read.
pub fn verify(chain: AuditChain, stored: &[Entry], written: Option<Head>) -> AuditVerdict {
    let (found, name) = (Head::find(chain, stored), chain.as_str());
    let lost_at = found.lost_at.filter(|number| *number > found.expired(chain));
    let head = written.filter(|written| written.number >= found.number).unwrap_or(found);
    let removed = |first: u64, last: u64| match last - first {
        0 => format!("entry {name}/{first} was removed"),
        _ => format!("entries {name}/{first} to {name}/{last} were removed"),
    };
    let altered = |number: u64| format!("entry {name}/{number} was altered");
    let (mut problems, mut entries, mut last, mut before) = (Vec::new(), 0, head.expired(chain), None::<AuditEntry>);
    for (number, one) in stored.iter().filter_map(|one| Some((number_of(one)?, one))) {
        if number <= last || number > head.number {
            problems.push(format!("entry {name}/{number} was added"));
            continue;
        }
        let entry = parse(one).filter(|entry| key(entry.chain, entry.number) == one.key);
        let entry = entry.filter(|entry| hash(entry).is_ok_and(|hash| hash == entry.hash));
        if number > last + 1 {
            problems.push(removed(last + 1, number - 1));
        } else if entry.as_ref().zip(before.as_ref()).is_some_and(|(entry, before)| entry.previous != before.hash) {
            problems.push(altered(last));
        }
        if entry.as_ref().is_none_or(|entry| number == head.number && entry.hash != head.hash) {
            problems.push(altered(number));
        }
        (entries, last, before) = (entries + 1, number, entry);
    }
    if last < head.number {
        problems.push(removed(last + 1, head.number));
    }
    problems
        .extend(lost_at.map(|number| format!("the chain's head was removed, so entries after {name}/{number} may be missing")));
    AuditVerdict { entries, newest: before.into_iter().collect(), problems }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    const CHAIN: AuditChain = AuditChain::Attempt;

    fn stored(count: usize) -> Vec<Entry> {
        let mut all = BTreeMap::new();
        for write in Head::default().append(CHAIN, vec![AuditRecord::default(); count]).unwrap() {
            match write {
                Write::Put { key, value } => all.insert(key, value),
                Write::Delete { key } => all.remove(&key),
            };
        }
        all.into_iter().map(|(key, value)| Entry { key, value, revision: 1 }).collect()
    }

    #[test]
    fn removed_entries_are_named() {
        for (range, problem) in [
            (0..1, "entry attempt/1 was removed"),
            (2..3, "entry attempt/3 was removed"),
            (3..5, "entries attempt/4 to attempt/5 were removed"),
            (3..6, "the chain's head was removed, so entries after attempt/3 may be missing"),
        ] {
            let mut all = stored(5);
            all.drain(range);
            assert_eq!(verify(CHAIN, &all, None).problems, [problem]);
        }
        assert_eq!(verify(CHAIN, &stored(4), Some(Head::find(CHAIN, &stored(5)))).problems, ["entry attempt/5 was removed"]);
    }

    #[test]
    fn an_altered_entry_is_named_even_if_its_hash_was_recomputed() {
        for (index, recomputes) in [(1, false), (1, true), (4, false), (4, true)] {
            let mut all = stored(5);
            let mut entry = parse(&all[index]).unwrap();
            entry.record.user = Some("bob".to_owned());
            if recomputes {
                entry.hash = hash(&entry).unwrap();
            }
            all[index].value = encode(&entry).unwrap();
            assert_eq!(verify(CHAIN, &all, None).problems, [format!("entry attempt/{} was altered", index + 1)]);
        }
    }

    #[test]
    fn expired_entries_are_deleted_and_not_missed() {
        let verdict = verify(CHAIN, &stored(2_050), None);
        assert_eq!((verdict.entries, verdict.newest[0].number, verdict.problems.len()), (CHAIN.retention(), 2_050, 0));
    }
}
