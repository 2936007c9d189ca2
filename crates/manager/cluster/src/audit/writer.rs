//! Appends the pending and the queued records to their chains.

use super::{MAX_QUEUED, stored_head, written_head};
use crate::Cluster;
use api::{
    Error, Result,
    cluster::{
        audit::{AuditChain, AuditRecord},
        store_key,
    },
    collections::Order as _,
};
use base::sync::IgnorePoison as _;
use std::{sync::atomic::Ordering, time::Duration};
use store::{Entry, Write};

/// How long records are collected for one commit, unless a request waits for it.
const BATCH_DELAY: Duration = Duration::from_millis(250);
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The free disk space below which nothing is appended. A failed write ends the manager, and the space that the store has reserved
/// is needed for the changes that free the disk.
const MIN_FREE_BYTES: u64 = 4 << 20;

/// Runs the writer. Its first pass appends what the previous leader left pending.
pub async fn run(cluster: Cluster) -> Result<(), String> {
    let (log, mut delay) = (&cluster.0.audit, BATCH_DELAY);
    let mut appended = store_key::AUDIT_PENDING.to_owned();
    log.wake_writer();
    loop {
        let batch_is_due = async move {
            log.has_work.notified().await;
            tokio::time::sleep(delay).await;
        };
        tokio::select! {
            biased;
            () = log.is_awaited.notified() => {}
            () = batch_is_due => {}
        }
        let number = log.counter.load(Ordering::SeqCst);
        let result = append_all(&cluster, &mut appended).await;
        log.flushed.send_replace((number, result.is_ok()));
        delay = if result.is_ok() { BATCH_DELAY } else { RETRY_DELAY };
        if let Err(error) = result {
            tracing::warn!(%error, "cannot append to the audit log");
            log.wake_writer();
        }
    }
}

/// `appended` is the key of the last pending record of the previous pass. Records are committed in the order of their keys.
async fn append_all(cluster: &Cluster, appended: &mut String) -> Result<()> {
    let pending = cluster.read(&cluster.0.audit.pending_prefix(appended, cluster.leader().epoch())).await?;
    let Some(last) = pending.last() else { return append(cluster, &[]).await };
    for part in pending.chunks(MAX_QUEUED) {
        append(cluster, part).await?;
    }
    appended.clone_from(&last.key);
    Ok(())
}

/// Appends these pending records and the queued ones in one commit, which also deletes the former.
async fn append(cluster: &Cluster, pending: &[Entry]) -> Result<()> {
    let log = &cluster.0.audit;
    let mut queued = log.queues.lock().ignore_poison().clone();
    let mut writes: Vec<Write> = pending.iter().map(|one| Write::Delete { key: one.key.clone() }).collect();
    let mut advanced = Vec::new();
    for chain in AuditChain::ALL {
        let mut records = queued.remove(&chain).unwrap_or_default().records;
        let taken = records.len();
        if chain == AuditChain::Change {
            records.extend(pending.iter().filter_map(|one| serde_json::from_slice::<AuditRecord>(&one.value).ok()));
            records.order_by_key(|record| record.at);
        }
        if records.is_empty() {
            continue;
        }
        let mut head = match written_head(cluster, chain) {
            Some(head) => head,
            None => stored_head(cluster, chain).await?,
        };
        writes.extend(head.append(chain, records)?);
        advanced.push((chain, head, taken));
    }
    if writes.is_empty() {
        return Ok(());
    }
    if base::disk::free_bytes(&log.directory).is_ok_and(|free| free < MIN_FREE_BYTES) {
        return Err(Error::failed("the manager's disk is full"));
    }
    cluster.write_bookkeeping(writes, None).await?;
    for (chain, head, taken) in advanced {
        log.heads.lock().ignore_poison().insert(chain, head);
        let mut queues = log.queues.lock().ignore_poison();
        let queue = queues.entry(chain).or_default();
        queue.records = queue.records.split_off(taken);
    }
    log.appended.wake();
    Ok(())
}
