//! The replicated store: a client of the etcd member on this server, and that member's settings.
//!
//! It differs from the other stores in these ways:
//!
//! * A commit must fit into 9 MiB after compression.
//! * A commit that is resent and then refused can leave an empty commit, which stops its earlier attempts from being applied.
//! * A full store refuses deletions too, until [`Etcd::repair`] has run.
//! * A learner serves only [`Replica::status`] and [`Replica::read_local`]. Its watches wait until it is promoted. It holds no
//!   elections, so its status keeps naming a leader that has failed.
//! * A member that starts without a quorum answers nothing.
//! * etcd adds a member or removes a connected voter only after the voters have been connected for 5 s.
//! * etcd promotes a learner that has caught up even if it has stopped since, which can cost the quorum.
//! * A client that has listed the members waits longer for them while a majority of them runs, because they may be short of CPU.

mod call;
mod client;
mod follow;
mod layout;
mod messages;
mod presence;
mod read;
mod settings;
mod write;

pub use settings::{
    DATABASE_FILE, ELECTION_TIMEOUT, Invocation, QUOTA, SOCKET_NAME, Settings, Start, TlsFiles, Version, environment,
};

use crate::{BoxFuture, Commit, Entry, Member, MemberChange, Replica, ReplicaStatus, Result, Revision, Store, StoreError, Watch};
use call::{Call, Connection, Consistency};
use client::{Client, Condition, Operation, Range, within};
use follow::Follower;
use futures_util::{StreamExt as _, stream};
use layout::{BASE, EMPTY};
use std::{path::Path, sync::Arc, time::Duration};
use write::Writer;

const REPAIR_TIMEOUT: Duration = Duration::from_secs(300);

/// A store in etcd. Dropping it ends its watches.
pub struct Etcd {
    connection: Arc<Connection>,
    writer: Writer,
    peer_port: u16,
    /// Nothing is sent on this channel. Watches end when it closes.
    open: tokio::sync::watch::Sender<()>,
}

impl Etcd {
    /// Creates a client of the member at `socket`. It connects when needed, so etcd does not have to be running. All members
    /// listen on `peer_port`.
    pub async fn connect(socket: &Path, peer_port: u16) -> Result<Self> {
        let connection = Arc::new(Connection::new(Client::new(socket)?, socket));
        Ok(Self { connection, writer: Writer::new(), peer_port, open: tokio::sync::watch::Sender::new(()) })
    }

    /// Sets the revision of a new store, so that it avoids the revisions of the store that it replaces. The call must finish
    /// before the first commit starts. Repeating it with the same revision has no effect.
    pub async fn start_after(&self, revision: Revision) -> Result<()> {
        let mut call = self.call();
        let value = revision.to_string().into_bytes();
        if call.newest().await? == EMPTY {
            let absent = Condition { key: BASE.to_vec(), revision: Some(0) };
            write::transact(&mut call, &[absent], &[Operation::Put(BASE.to_vec(), value.clone())]).await?;
        }
        let page = call.range(&Range::key(BASE)).await?;
        if page.records.first().is_some_and(|stored| stored.value == value) {
            return Ok(());
        }
        Err(StoreError::Io { path: "etcd".to_owned(), cause: format!("cannot start after revision {revision}: it is not new") })
    }

    /// Discards the store's history, shrinks this member's file, and clears the alarms about space. The member serves no requests
    /// while its file shrinks.
    ///
    /// etcd allows none of this on a learner. A voter's repair discards a learner's history and clears its alarm too, but cannot
    /// shrink its file. On a learner, this method therefore only checks that the file is below the quota.
    pub async fn repair(&self) -> Result<()> {
        let status = self.status().await?;
        if !status.is_learner {
            let newest = self.call().newest().await?;
            within(REPAIR_TIMEOUT, self.connection.client.reclaim_space(newest)).await?;
        } else if status.size >= status.quota {
            let why = "a standby's copy is full and cannot be shrunk; demote the server and promote it again";
            return Err(StoreError::Unavailable(why.to_owned()));
        }
        Ok(())
    }

    fn call(&self) -> Call<'_> {
        Call::new(&self.connection, Consistency::Quorum)
    }

    async fn read_prefix(&self, prefix: String, consistency: Consistency) -> Result<(Revision, Vec<Entry>)> {
        let snapshot = read::read(&self.connection, &prefix, consistency).await?;
        Ok((snapshot.revision, snapshot.entries))
    }
}

impl Store for Etcd {
    fn read(&self, prefix: &str) -> BoxFuture<'_, Result<(Revision, Vec<Entry>)>> {
        Box::pin(self.read_prefix(prefix.to_owned(), Consistency::Quorum))
    }

    fn get(&self, key: &str) -> BoxFuture<'_, Result<Option<Entry>>> {
        let range = Range::key(&layout::data_key(key));
        Box::pin(async move {
            let mut call = self.call();
            let page = call.range(&range).await?;
            let offset = call.offset().await?;
            page.records.first().map(|record| offset.entry(record)).transpose()
        })
    }

    fn commit(&self, commit: Commit) -> BoxFuture<'_, Result<Revision>> {
        Box::pin(self.writer.commit(&self.connection, commit))
    }

    fn watch(&self, prefix: &str, from: Revision) -> BoxFuture<'_, Result<Watch>> {
        let follower = Follower::new(Arc::clone(&self.connection), prefix.to_owned(), from);
        let mut open = self.open.subscribe();
        Box::pin(async move {
            let events = stream::unfold(follower.await, |mut follower: Follower| async move {
                let event = follower.next_event().await;
                Some((event, follower))
            });
            Ok(Watch::from_stream(events.take_until(async move { open.changed().await }).boxed()))
        })
    }
}

impl Replica for Etcd {
    fn read_local(&self, prefix: &str) -> BoxFuture<'_, Result<(Revision, Vec<Entry>)>> {
        Box::pin(self.read_prefix(prefix.to_owned(), Consistency::Local))
    }

    fn status(&self) -> BoxFuture<'_, Result<ReplicaStatus>> {
        Box::pin(async move { Ok(self.connection.client.status().await?.0) })
    }

    fn members(&self) -> BoxFuture<'_, Result<Vec<Member>>> {
        Box::pin(async move {
            let mut call = self.call();
            // The list is local. A read makes the member apply all acknowledged changes first.
            call.newest().await?;
            let client = &self.connection.client;
            let members = call.send(move || client.members()).await?;
            let voters = members.iter().filter(|member| !member.is_learner);
            self.connection.presence.set_voters(voters.map(|member| (member.address, self.peer_port).into()).collect());
            Ok(members)
        })
    }

    fn change_members(&self, change: MemberChange) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            // Before 3.5.31 and 3.6.12, etcd would then list the learner as a voter without giving it a vote.
            if let MemberChange::SetAddress(id, _) = change
                && self.members().await?.iter().any(|member| member.id == id && member.is_learner)
            {
                return Err(StoreError::Unavailable("the address of a learner cannot be changed".to_owned()));
            }
            Ok(self.call().send_once(self.connection.client.change_members(change, self.peer_port)).await?)
        })
    }
}
