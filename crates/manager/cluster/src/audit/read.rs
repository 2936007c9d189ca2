//! Lists, follows and verifies the stored chains.

use super::{
    chain::{self, PAGE},
    flush, stored_head, written_head,
};
use crate::Cluster;
use api::{
    Error, Result,
    cluster::audit::{AuditChain, AuditEntry, AuditQuery, AuditVerdict},
    collections::Order as _,
};
use base::supervise::Scope;
use std::collections::BTreeMap;
use tokio::sync::watch;

/// Returns each entry that matches a query once.
pub struct Reader {
    cluster: Cluster,
    query: AuditQuery,
    /// The newest entry of each chain that has been examined.
    seen: BTreeMap<AuditChain, u64>,
    appended: watch::Receiver<u64>,
}

impl Reader {
    pub fn new(cluster: Cluster, query: AuditQuery) -> Self {
        Self { appended: cluster.0.audit.appended.listen(), cluster, query, seen: BTreeMap::new() }
    }

    /// Returns the entries so far, oldest first.
    pub async fn list(&mut self) -> Result<Vec<AuditEntry>> {
        flush(&self.cluster).await;
        let limit = self.query.tail.unwrap_or(usize::MAX);
        self.read_newest(limit).await
    }

    /// Waits for the next batch, and returns its entries.
    pub async fn follow(&mut self) -> Result<Vec<AuditEntry>> {
        self.appended.changed().await.map_err(|_| Error::unreachable("the manager has stopped"))?;
        self.read_newest(usize::MAX).await
    }

    async fn read_newest(&mut self, limit: usize) -> Result<Vec<AuditEntry>> {
        let mut found = Vec::new();
        for chain in AuditChain::ALL {
            let head = stored_head(&self.cluster, chain).await?;
            let first = self.seen.insert(chain, head.number).unwrap_or(0).max(head.expired(chain)) + 1;
            let (numbers, before) = (first..=head.number, found.len());
            for page in (first / PAGE..=head.number / PAGE).rev() {
                if numbers.is_empty() || found.len() - before >= limit {
                    break;
                }
                let stored = self.cluster.read(&chain::page_prefix(chain, page)).await?;
                let is_wanted = |entry: &AuditEntry| numbers.contains(&entry.number) && self.query.matches(&entry.record);
                found.extend(stored.iter().filter_map(chain::parse).filter(is_wanted));
            }
        }
        found.order_by_key(|entry: &AuditEntry| (entry.record.at, entry.chain, entry.number));
        found.drain(..found.len().saturating_sub(limit));
        Ok(found)
    }
}

/// Checks all chains. `expected` is a hash that was noted earlier, and that some entry must still have.
pub async fn verify(cluster: &Cluster, mut expected: Option<String>) -> Result<AuditVerdict> {
    flush(cluster).await;
    let mut verdict = AuditVerdict::default();
    for chain in AuditChain::ALL {
        let written = written_head(cluster, chain);
        let stored = cluster.read(&chain::prefix(chain)).await?;
        let check = move || {
            let missing = expected.filter(|hash| stored.iter().filter_map(chain::parse).all(|entry| entry.hash != *hash));
            (chain::verify(chain, &stored, written), missing)
        };
        let (part, missing) = Scope::blocking(check).await.map_err(Error::failed)?;
        expected = missing;
        verdict.entries += part.entries;
        verdict.newest.extend(part.newest);
        verdict.problems.extend(part.problems);
    }
    verdict
        .problems
        .extend(expected.map(|_| "no entry has the expected hash: it has expired, or the log was rewritten".to_owned()));
    Ok(verdict)
}
