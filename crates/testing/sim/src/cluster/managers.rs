//! Promotes, demotes and recovers the managers of a cluster, as the command line does.

use super::{Cluster, etcd::Etcd};
use crate::os;
use api::{
    Error, Result,
    cluster::{
        managers::{MemberRole, status::ClusterStatus},
        store_key,
    },
    path,
    view::ChangeSummary,
};
use serde_json::Value;
use std::time::Duration;
use store::Entry;
use wire::{client::Client, identity::Authority};

/// How long a client waits for an answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

impl Cluster {
    /// Like [`Self::start`], and promotes servers until the first `managers` of them are managers.
    pub async fn start_with_managers(servers: u8, managers: u8) -> Result<Self> {
        let cluster = Self::start(servers).await?;
        for number in 2..=usize::from(managers) {
            cluster.set_role(number, Some(MemberRole::Manager)).await?;
            cluster.wait_until(async || cluster.all_alive().await).await?;
        }
        Ok(cluster)
    }

    /// Returns a new client of root's socket on the server `s<number>`.
    pub fn client(&self, number: usize) -> Client {
        Client::unix(self.server(number).layout.socket()).with_timeout(REQUEST_TIMEOUT)
    }

    /// Returns the number of the server that the leader key names. Its manager may have died since.
    pub fn leader(&self) -> usize {
        let record: Value = self.store.get(store_key::LEADER).unwrap_or_default();
        self.servers.iter().position(|server| record["server"] == server.name.as_str()).unwrap_or_default() + 1
    }

    /// Returns the epoch in the leader key, which every takeover raises.
    pub fn epoch(&self) -> u64 {
        self.store.get::<Value>(store_key::LEADER).and_then(|record| record["epoch"].as_u64()).unwrap_or_default()
    }

    /// Returns the numbers of the servers that are set up to run a manager.
    pub fn managers(&self) -> Vec<usize> {
        (1..=self.servers.len()).filter(|number| self.server(*number).role.runs_manager()).collect()
    }

    /// Asks the leader's server for the status of the cluster.
    pub async fn status(&self) -> Result<ClusterStatus> {
        self.client(self.leader()).get(path::CLUSTER_STATUS).await
    }

    /// Requests the promotion of a server, or its demotion if `role` is `None`.
    pub async fn request_role(&self, number: usize, role: Option<MemberRole>) -> Result<ChangeSummary> {
        let verb = match role {
            Some(MemberRole::Manager) => "promote",
            Some(MemberRole::Witness) => "promote?witness=true",
            None => "demote",
        };
        os::note(format_args!("request for s{number}: {verb}"));
        self.client(self.leader()).post(&format!("{}/s{number}/{verb}", path::SERVERS), &()).await
    }

    /// Like [`Self::request_role`], and waits until the change is complete.
    pub async fn set_role(&self, number: usize, role: Option<MemberRole>) -> Result<()> {
        self.request_role(number, role).await?;
        self.wait_for_status(|status| status.has_reached(&self.server(number).name, role)).await.map(drop)
    }

    /// Waits for a status that meets a condition. The error contains the last status.
    pub async fn wait_for_status(&self, holds: impl Fn(&ClusterStatus) -> bool) -> Result<ClusterStatus> {
        let check = async || {
            let status = self.status().await?;
            if holds(&status) { Ok(status) } else { Err(Error::failed(format!("the status is still: {}", describe(&status)))) }
        };
        self.wait_until(check).await
    }

    /// Adds to the trace what the store, etcd and each manager know about the managers.
    pub async fn note_status(&self) {
        let membership: Value = self.store.get(store_key::MEMBERSHIP).unwrap_or_default();
        let mut lines = vec![format!("the store has the leader s{}, epoch {} and {membership}", self.leader(), self.epoch())];
        lines.extend(self.server(self.leader()).role.etcd().map(|etcd| format!("etcd has {:?}", etcd.members())));
        for number in self.managers() {
            let status = self.client(number).get::<ClusterStatus>(path::CLUSTER_STATUS).await;
            lines.push(format!("status on s{number}: {}", status.map_or_else(|error| error.message, |status| describe(&status))));
        }
        lines.into_iter().for_each(os::note);
    }

    /// Makes a manager the only one, with the data of its own copy, as `roost cluster recover` does.
    pub async fn recover(&self, number: usize) -> Result<()> {
        let role = &self.server(number).role;
        let authority = role.authority().ok_or_else(|| Error::failed(format!("s{number} is not a manager")))?;
        self.replace_store(number, role.recovered_entries().await?, authority).await
    }

    /// Restarts a server as the only manager of an embedded store with these entries. [`Self::store`] becomes that store, and the
    /// other members of etcd keep the former log.
    pub async fn replace_store(&self, number: usize, entries: Vec<Entry>, authority: Authority) -> Result<()> {
        os::note(format_args!("s{number} gets a new store"));
        let server = self.server(number);
        server.role.stop();
        server.agent.stop();
        let former = self.store.replace(entries).await.map_err(|error| Error::failed(error.to_string()))?;
        Etcd::detach_all(&self.store, &former);
        server.role.own_store(&self.store, authority);
        server.power_on();
        Ok(())
    }
}

/// Returns a status as one line.
fn describe(status: &ClusterStatus) -> String {
    let ClusterStatus { store, pending, failure, warnings, members, .. } = status;
    let members: Vec<_> = members.iter().map(|one| format!("{} {} {:?}", one.role, one.server, one.state)).collect();
    format!("{store:?}, {}, pending {pending:?}, failure {failure:?}, warnings {warnings:?}", members.join(", "))
}
