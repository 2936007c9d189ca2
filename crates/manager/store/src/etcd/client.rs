//! Single requests to etcd, over gRPC. All keys, values and revisions here are etcd's own.

use super::{
    messages::{self, AlarmRequest, Compare, Header, KeyValue, MemberRequest, RangeRequest, RequestOp, TxnRequest},
    settings::{QUOTA, peer_address, peer_url},
};
use crate::{Member, MemberChange, ReplicaStatus, StoreError};
use futures_util::{StreamExt as _, stream};
use prost::Message;
use std::{path::Path, time::Duration};
use tokio::sync::oneshot;
use tonic::{
    Code, Request, Status, Streaming,
    client::Grpc,
    codegen::http::uri::PathAndQuery,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;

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

impl From<tonic::transport::Error> for Failure {
    fn from(error: tonic::transport::Error) -> Self {
        Self::Transient(format!("the connection to etcd failed: {error}"))
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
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
        Self { key: stored.key, value: stored.value, revision: stored.mod_revision, version: stored.version }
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
    channel: Channel,
}

impl Client {
    pub(super) fn new(socket: &Path) -> Answer<Self> {
        let endpoint = Endpoint::from_shared(format!("unix://{}", socket.display()))?;
        Ok(Self { channel: endpoint.connect_lazy(), endpoint })
    }

    /// Calls a method such as `KV/Range`. The type `()` stands for an empty request, or for a response that is not read.
    async fn call<R: Message + Default + 'static>(&self, method: &str, request: impl Message + 'static) -> Answer<R> {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        grpc.ready().await?;
        Ok(grpc.unary(Request::new(request), path_of(method)?, ProstCodec::default()).await?.into_inner())
    }

    /// Reads a range. With `local`, the member does not ask its leader whether it is up to date.
    pub(super) async fn range(&self, range: &Range, local: bool) -> Answer<Page> {
        let request = RangeRequest {
            key: range.start.clone(),
            range_end: range.end.clone(),
            limit: range.limit,
            revision: range.revision,
            serializable: local,
            keys_only: false,
        };
        let response: messages::RangeResponse = self.call("KV/Range", request).await?;
        let records = response.kvs.into_iter().map(Record::from).collect();
        Ok(Page { revision: revision_of(response.header), records, has_more: response.more })
    }

    /// Applies the operations if all conditions hold.
    pub(super) async fn transact(&self, conditions: &[Condition], operations: &[Operation]) -> Answer<Outcome> {
        let response: messages::TxnResponse = self.call("KV/Txn", transaction(conditions, operations)).await?;
        let reads = response.responses.into_iter().filter_map(|part| part.range);
        let records = reads.map(|mut found| found.kvs.pop().map(Record::from).unwrap_or_default()).collect();
        Ok(Outcome { succeeded: response.succeeded, revision: revision_of(response.header), records })
    }

    /// Watches all keys from `revision` on. The watch has its own connection, so its unread messages cannot block requests.
    pub(super) async fn watch(&self, revision: i64) -> Answer<Changes> {
        let mut connection = Grpc::new(self.endpoint.connect_lazy()).max_decoding_message_size(MAX_WATCH_MESSAGE);
        connection.ready().await?;
        // A range from and to a zero byte stands for all keys.
        let create = messages::WatchCreateRequest { key: vec![0], range_end: vec![0], start_revision: revision };
        let (open, closed) = oneshot::channel();
        let requests =
            stream::iter([messages::WatchRequest { create: Some(create) }]).chain(stream::pending()).take_until(closed);
        let response = connection.streaming(Request::new(requests), path_of("Watch/Watch")?, ProstCodec::default()).await?;
        Ok(Changes { stream: response.into_inner(), _open: open, _connection: connection })
    }

    /// Returns the member's state and its newest revision.
    pub(super) async fn status(&self) -> Answer<(ReplicaStatus, i64)> {
        let response: messages::StatusResponse = within(STATUS_TIMEOUT, self.call("Maintenance/Status", ())).await?;
        let errors = response.errors.concat();
        let status = ReplicaStatus {
            id: response.header.as_ref().map_or(0, |header| header.member_id),
            leader: (response.leader != 0).then_some(response.leader),
            is_learner: response.is_learner,
            version: response.version,
            term: response.raft_term,
            index: response.raft_index,
            size: response.db_size.unsigned_abs(),
            in_use: response.db_size_in_use.unsigned_abs(),
            // Versions before 3.6 do not report their quota.
            quota: if response.db_size_quota > 0 { response.db_size_quota.unsigned_abs() } else { QUOTA },
            alarms: ["NOSPACE", "CORRUPT"].into_iter().filter(|alarm| errors.contains(*alarm)).map(str::to_owned).collect(),
        };
        Ok((status, revision_of(response.header)))
    }

    /// Lists the members that this member knows of.
    pub(super) async fn members(&self) -> Answer<Vec<Member>> {
        let response: messages::MemberListResponse = self.call("Cluster/MemberList", ()).await?;
        let mut members = Vec::new();
        for messages::Member { id, name, peer_urls, is_learner } in response.members {
            let address = peer_urls.iter().find_map(|url| peer_address(url));
            let address = address.ok_or_else(|| StoreError::Unavailable(format!("etcd's member {id:x} has no IP address")))?;
            members.push(Member { id, name: (!name.is_empty()).then_some(name), address, is_learner });
        }
        Ok(members)
    }

    pub(super) async fn change_members(&self, change: MemberChange, port: u16) -> Answer<()> {
        let (method, id, peer_urls) = match change {
            MemberChange::AddLearner(address) => {
                let request = messages::MemberAddRequest { peer_urls: vec![peer_url(address, port)], is_learner: true };
                return self.call("Cluster/MemberAdd", request).await;
            }
            MemberChange::Promote(id) => ("Cluster/MemberPromote", id, Vec::new()),
            MemberChange::Remove(id) => ("Cluster/MemberRemove", id, Vec::new()),
            MemberChange::SetAddress(id, address) => ("Cluster/MemberUpdate", id, vec![peer_url(address, port)]),
        };
        self.call(method, MemberRequest { id, peer_urls }).await
    }

    /// Discards the history before `revision` on all members, shrinks this member's file, and clears all alarms about space. A
    /// member that is still full raises its alarm again.
    pub(super) async fn reclaim_space(&self, revision: i64) -> Answer<()> {
        match self.call("KV/Compact", messages::CompactionRequest { revision, physical: true }).await {
            Ok(()) | Err(Failure::OutOfRange) => {}
            Err(failure) => return Err(failure),
        }
        self.call::<()>("Maintenance/Defragment", ()).await?;
        for alarm in self.space_alarms(messages::LIST_ALARMS, 0).await?.alarms {
            self.space_alarms(messages::CLEAR_ALARM, alarm.member_id).await?;
        }
        Ok(())
    }

    async fn space_alarms(&self, action: i32, member_id: u64) -> Answer<messages::AlarmResponse> {
        self.call("Maintenance/Alarm", AlarmRequest { action, member_id, alarm: messages::NO_SPACE }).await
    }
}

/// An open watch.
pub(super) struct Changes {
    stream: Streaming<messages::WatchResponse>,
    /// Dropping this ends the stream of requests, which would otherwise keep the connection open.
    _open: oneshot::Sender<()>,
    _connection: Grpc<Channel>,
}

impl Changes {
    /// Returns the events of the next message, which holds only whole revisions. It is cancel-safe.
    pub(super) async fn receive(&mut self) -> Answer<Vec<Record>> {
        let response = self.stream.message().await?.ok_or_else(|| Failure::Transient("etcd ended the watch".to_owned()))?;
        if response.canceled || response.compact_revision != 0 {
            return Err(Failure::OutOfRange);
        }
        Ok(response.events.into_iter().filter_map(|event| event.kv).map(Record::from).collect())
    }
}

fn path_of(method: &str) -> Result<PathAndQuery, Status> {
    format!("/etcdserverpb.{method}").parse().map_err(|_| Status::invalid_argument(format!("etcd has no method {method}")))
}

fn revision_of(header: Option<Header>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Builds a transaction. etcd does not say which condition failed, so the failure branch reads the keys of all of them.
fn transaction(conditions: &[Condition], operations: &[Operation]) -> TxnRequest {
    let compare = conditions.iter().map(|condition| Compare {
        result: if condition.revision.is_some() { messages::EQUAL } else { messages::GREATER },
        target: messages::MOD_REVISION,
        key: condition.key.clone(),
        mod_revision: Some(condition.revision.unwrap_or(0)),
    });
    let failure = conditions.iter().map(|condition| Operation::Inspect(condition.key.clone()));
    TxnRequest {
        compare: compare.collect(),
        success: operations.iter().cloned().map(RequestOp::from).collect(),
        failure: failure.map(RequestOp::from).collect(),
    }
}

impl From<Operation> for RequestOp {
    fn from(operation: Operation) -> Self {
        match operation {
            Operation::Put(key, value) => Self { put: Some(messages::PutRequest { key, value }), ..Self::default() },
            Operation::Delete(key) => Self { delete: Some(messages::DeleteRequest { key }), ..Self::default() },
            Operation::Inspect(key) => {
                Self { range: Some(RangeRequest { key, keys_only: true, ..RangeRequest::default() }), ..Self::default() }
            }
        }
    }
}
