//! Keeps the members' histories current, so that they notice a member whose disk goes back in time. See
//! [`api::cluster::managers::history`].

use super::Managers;
use api::{
    Name, Result,
    cluster::{
        managers::history::{HistoryUpdate, MemberRecord},
        server::Liveness,
    },
    path,
};
use futures_util::future::join_all;
use std::{collections::BTreeMap, sync::atomic::Ordering, time::Duration};

/// The pause between two rounds. A round costs each member two flushed writes.
const INTERVAL: Duration = Duration::from_millis(400);
/// How long an agent may take to update its history.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Managers {
    /// Has every member write a new generation after each commit, election of etcd or change of the members, and sends these
    /// generations to all members. It returns at once if the store is not replicated.
    pub async fn keep_histories(self) {
        let Some(replication) = self.cluster.replication() else { return };
        let (mut records, mut reached) = (BTreeMap::new(), BTreeMap::<Name, (u64, u64, u64)>::new());
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Ok(term) = replication.term().await else { continue };
            let (state, progress) = (self.cluster.state(), (term, self.cluster.commits(), self.steps.load(Ordering::Relaxed)));
            let members = state.membership.members.keys().chain(&state.membership.retiring).cloned().collect();
            let mut update = HistoryUpdate { leader: self.cluster.server().clone(), members, records, advance: true };
            update.records.retain(|name, _| update.members.contains(name));
            reached.retain(|name, at| *at == progress && update.members.contains(name));
            let due = update.members.iter().filter(|name| !reached.contains_key(*name) && state.liveness(name) != Liveness::Lost);
            let advanced = self.update_histories(due.cloned().collect(), &update).await;
            if !advanced.is_empty() {
                reached.extend(advanced.keys().map(|name| (name.clone(), progress)));
                update.records.extend(advanced);
                update.advance = false;
                let informed = self.update_histories(reached.keys().cloned().collect(), &update).await;
                reached.retain(|name, _| informed.contains_key(name));
            }
            records = update.records;
        }
    }

    /// Returns the records of the members that have applied the update.
    async fn update_histories(&self, servers: Vec<Name>, update: &HistoryUpdate) -> BTreeMap<Name, MemberRecord> {
        let sent: Vec<_> = servers.into_iter().map(|name| self.update_history(name, update)).collect();
        join_all(sent).await.into_iter().flatten().collect()
    }

    async fn update_history(&self, name: Name, update: &HistoryUpdate) -> Result<(Name, MemberRecord)> {
        let record = self.agent(&name)?.with_timeout(TIMEOUT).post(path::MEMBER_HISTORY, update).await?;
        Ok((name, record))
    }
}
