//! Single requests to etcd. Only this file uses the `etcd-client` crate, whose API changes often. All keys, values and revisions
//! here are etcd's own.

use super::settings::{QUOTA, peer_address, peer_url};
use crate::{Member, MemberChange, ReplicaStatus, StoreError};
use etcd_client::{
    AlarmAction, AlarmOptions, AlarmType, Channel, CompactionOptions, Compare, CompareOp, GetOptions, KeyValue, KvClient,
    MemberAddOptions, ResponseHeader, Txn, TxnOp, TxnOpResponse, WatchOptions, WatchStream,
};
use std::{path::Path, time::Duration};
use tonic::{Code, transport::Endpoint};

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum size of one message of a watch, in bytes. A larger one fails with [`Failure::OutOfRange`].
const MAX_WATCH_MESSAGE: usize = 64 << 20;

/// The reason why a request failed.
pub(super) enum Failure {
    /// The request may succeed if it is sent again. It may also have been applied.
    Transient(String),
    /// The member does not have the requested revision, usually because of a compaction.
    OutOfRange,
    Final(StoreError),
}

pub(super) type Answer<T> = Result<T, Failure>;

impl From<etcd_client::Error> for Failure {
    fn from(error: etcd_client::Error) -> Self {
        let etcd_client::Error::GRpcStatus(status) = &error else { return Self::Transient(error.to_string()) };
        let message = status.message();
        match status.code() {
            Code::OutOfRange => Self::OutOfRange,
            Code::ResourceExhausted if message.contains("database space exceeded") => Self::Final(StoreError::Full),
            Code::InvalidArgument | Code::DataLoss => Self::Final(StoreError::Unavailable(message.to_owned())),
            _ if message.starts_with("etcdserver:") => Self::Transient(message.to_owned()),
            _ => Self::Transient(format!("a request to etcd failed: {message}")),
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Final(error)
    }
}

impl From<Failure> for StoreError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Transient(why) => Self::Unavailable(why),
            Failure::OutOfRange => Self::Unavailable("etcd no longer has the requested revision".to_owned()),
            Failure::Final(error) => error,
        }
    }
}

/// Fails if `request` takes longer than `limit`.
pub(super) async fn within<T>(limit: Duration, request: impl Future<Output = Answer<T>>) -> Answer<T> {
    let answer = tokio::time::timeout(limit, request).await;
    answer.unwrap_or_else(|_| Err(Failure::Transient(format!("etcd did not answer within {limit:?}"))))
}

/// A key as etcd stores it. The default stands for a key that does not exist.
#[derive(Default)]
pub(super) struct Record {
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
    /// The revision of the last change.
    pub(super) revision: i64,
    /// The number of writes since the key was created. It is 0 in the event of a deletion.
    pub(super) version: i64,
}

impl From<KeyValue> for Record {
    fn from(stored: KeyValue) -> Self {
        let (revision, version) = (stored.mod_revision(), stored.version());
        let (key, value) = stored.into_key_value();
        Self { key, value, revision, version }
    }
}

/// The keys from `start` up to but excluding `end`, or only `start` if `end` is empty.
#[derive(Default)]
pub(super) struct Range {
    pub(super) start: Vec<u8>,
    pub(super) end: Vec<u8>,
    /// The revision to read at, or 0 for the newest.
    pub(super) revision: i64,
    /// The maximum number of records, or 0 for all.
    pub(super) limit: i64,
}

impl Range {
    pub(super) fn key(key: &[u8]) -> Self {
        Self { start: key.to_vec(), ..Self::default() }
    }
}

/// The answer to a [`Range`].
pub(super) struct Page {
    /// The member's newest revision.
    pub(super) revision: i64,
    pub(super) records: Vec<Record>,
    pub(super) has_more: bool,
}

/// A condition on the revision of a key's last change, which is 0 if the key does not exist.
#[derive(Clone)]
pub(super) struct Condition {
    pub(super) key: Vec<u8>,
    /// The required revision. `None` requires only that the key exists.
    pub(super) revision: Option<i64>,
}

#[derive(Clone)]
pub(super) enum Operation {
    Put(Vec<u8>, Vec<u8>),
    Delete(Vec<u8>),
    /// Reads a record without its value.
    Inspect(Vec<u8>),
}

/// The result of a transaction.
pub(super) struct Outcome {
    pub(super) succeeded: bool,
    pub(super) revision: i64,
    /// One record for each [`Operation::Inspect`], or, if the transaction did not succeed, for each condition.
    pub(super) records: Vec<Record>,
}

/// A connection to one member. It is opened by the first request, and again after it breaks.
pub(super) struct Client {
    endpoint: Endpoint,
    inner: etcd_client::Client,
}

impl Client {
    pub(super) async fn new(socket: &Path) -> Answer<Self> {
        let endpoint =
            Endpoint::from_shared(format!("unix://{}", socket.display())).map_err(etcd_client::Error::TransportError)?;
        let inner = connect(&endpoint).await?;
        Ok(Self { endpoint, inner })
    }

    fn kv(&self) -> KvClient {
        self.inner.kv_client().max_decoding_message_size(usize::MAX)
    }

    /// Reads a range. With `local`, the member does not ask its leader whether it is up to date.
    pub(super) async fn range(&self, range: &Range, local: bool) -> Answer<Page> {
        let options = GetOptions::new().with_range(range.end.clone()).with_revision(range.revision).with_limit(range.limit);
        let options = if local { options.with_serializable() } else { options };
        let mut response = self.kv().get(range.start.clone(), Some(options)).await?;
        let records = response.take_kvs().into_iter().map(Record::from).collect();
        Ok(Page { revision: revision_of(response.header()), records, has_more: response.more() })
    }

    /// Applies the operations if all conditions hold.
    pub(super) async fn transact(&self, conditions: &[Condition], operations: &[Operation]) -> Answer<Outcome> {
        let response = self.kv().txn(transaction(conditions, operations)).await?;
        let mut records = Vec::new();
        for part in response.op_responses() {
            if let TxnOpResponse::Get(mut found) = part {
                records.push(found.take_kvs().pop().map(Record::from).unwrap_or_default());
            }
        }
        Ok(Outcome { succeeded: response.succeeded(), revision: revision_of(response.header()), records })
    }

    /// Watches all keys from `revision` on. The watch has its own connection, so its unread messages cannot block requests.
    pub(super) async fn watch(&self, revision: i64) -> Answer<Changes> {
        let connection = connect(&self.endpoint).await?;
        let mut watcher = connection.watch_client().max_decoding_message_size(MAX_WATCH_MESSAGE);
        let options = WatchOptions::new().with_all_keys().with_start_revision(revision);
        let stream = watcher.watch(Vec::<u8>::new(), Some(options)).await?;
        Ok(Changes { stream, _connection: connection })
    }

    /// Returns the member's state and its newest revision.
    pub(super) async fn status(&self) -> Answer<(ReplicaStatus, i64)> {
        let mut maintenance = self.inner.maintenance_client();
        let response = within(STATUS_TIMEOUT, async move { maintenance.status().await.map_err(Failure::from) }).await?;
        let errors = response.errors().concat();
        let status = ReplicaStatus {
            id: response.header().map_or(0, ResponseHeader::member_id),
            leader: (response.leader() != 0).then_some(response.leader()),
            is_learner: response.is_learner(),
            version: response.version().to_owned(),
            term: response.raft_term(),
            index: response.raft_index(),
            size: response.db_size().unsigned_abs(),
            in_use: response.raft_used_db_size().unsigned_abs(),
            // Versions before 3.6 do not report their quota.
            quota: if response.db_size_quota() > 0 { response.db_size_quota().unsigned_abs() } else { QUOTA },
            alarms: ["NOSPACE", "CORRUPT"].into_iter().filter(|alarm| errors.contains(*alarm)).map(str::to_owned).collect(),
        };
        Ok((status, revision_of(response.header())))
    }

    /// Lists the members that this member knows of.
    pub(super) async fn members(&self) -> Answer<Vec<Member>> {
        let response = self.inner.cluster_client().member_list().await?;
        let mut members = Vec::new();
        for member in response.members() {
            let id = member.id();
            let address = member.peer_urls().iter().find_map(|url| peer_address(url));
            let address = address.ok_or_else(|| StoreError::Unavailable(format!("etcd's member {id:x} has no IP address")))?;
            let name = (!member.name().is_empty()).then(|| member.name().to_owned());
            members.push(Member { id, name, address, is_learner: member.is_learner() });
        }
        Ok(members)
    }

    pub(super) async fn change_members(&self, change: MemberChange, port: u16) -> Answer<()> {
        let mut cluster = self.inner.cluster_client();
        match change {
            MemberChange::AddLearner(address) => {
                cluster.member_add(vec![peer_url(address, port)], Some(MemberAddOptions::new().with_is_learner())).await?;
            }
            MemberChange::Promote(id) => drop(cluster.member_promote(id).await?),
            MemberChange::Remove(id) => drop(cluster.member_remove(id).await?),
            MemberChange::SetAddress(id, address) => drop(cluster.member_update(id, vec![peer_url(address, port)]).await?),
        }
        Ok(())
    }

    /// Discards the history before `revision` on all members, shrinks this member's file, and clears all alarms about space. A
    /// member that is still full raises its alarm again.
    pub(super) async fn reclaim_space(&self, revision: i64) -> Answer<()> {
        let compacted = self.kv().compact(revision, Some(CompactionOptions::new().with_physical())).await;
        match compacted.map_err(Failure::from) {
            Ok(_) | Err(Failure::OutOfRange) => {}
            Err(failure) => return Err(failure),
        }
        let mut maintenance = self.inner.maintenance_client();
        maintenance.defragment().await?;
        let raised = maintenance.alarm(AlarmAction::Get, AlarmType::Nospace, None).await?;
        for alarm in raised.alarms() {
            let mut options = AlarmOptions::new();
            options.with_member(alarm.member_id());
            maintenance.alarm(AlarmAction::Deactivate, AlarmType::Nospace, Some(options)).await?;
        }
        Ok(())
    }
}

/// An open watch.
pub(super) struct Changes {
    stream: WatchStream,
    _connection: etcd_client::Client,
}

impl Changes {
    /// Returns the events of the next message, which holds only whole revisions. It is cancel-safe.
    pub(super) async fn receive(&mut self) -> Answer<Vec<Record>> {
        let response = self.stream.message().await?.ok_or_else(|| Failure::Transient("etcd ended the watch".to_owned()))?;
        if response.canceled() || response.compact_revision() != 0 {
            return Err(Failure::OutOfRange);
        }
        Ok(response.events().iter().filter_map(|event| event.kv().cloned()).map(Record::from).collect())
    }
}

async fn connect(endpoint: &Endpoint) -> Answer<etcd_client::Client> {
    Ok(etcd_client::Client::from_channel(Channel::Tonic(endpoint.connect_lazy()), None).await?)
}

fn revision_of(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(0, ResponseHeader::revision)
}

/// Builds a transaction. etcd does not say which condition failed, so the failure branch reads the keys of all of them.
fn transaction(conditions: &[Condition], operations: &[Operation]) -> Txn {
    let inspect = |key: Vec<u8>| TxnOp::get(key, Some(GetOptions::new().with_keys_only()));
    let compares = conditions.iter().map(|condition| match condition.revision {
        Some(revision) => Compare::mod_revision(condition.key.clone(), CompareOp::Equal, revision),
        None => Compare::mod_revision(condition.key.clone(), CompareOp::Greater, 0),
    });
    let success = operations.iter().cloned().map(|operation| match operation {
        Operation::Put(key, value) => TxnOp::put(key, value, None),
        Operation::Delete(key) => TxnOp::delete(key, None),
        Operation::Inspect(key) => inspect(key),
    });
    let failure = conditions.iter().map(|condition| inspect(condition.key.clone()));
    Txn::new().when(compares.collect::<Vec<_>>()).and_then(success.collect::<Vec<_>>()).or_else(failure.collect::<Vec<_>>())
}
