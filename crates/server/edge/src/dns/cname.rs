//! Completes replies that end in a CNAME to an external name. Stub resolvers do not follow a CNAME, so the target's addresses are
//! looked up upstream and appended.

use super::{
    forward::Forwarder,
    question::{SAFE_UDP_LEN, Transport, question_end},
};
use hickory_proto::{
    op::{Message, Query},
    rr::{RData, RecordType},
};
use model::project::ProjectId;

/// Whether a locally built reply ends in a CNAME whose target must be resolved upstream. The initial test of the raw bytes
/// assumes that the name of the first answer is a two-byte pointer to the question.
pub fn has_external_target(reply: &[u8]) -> bool {
    let begins_with_alias = question_end(reply).and_then(|end| reply.get(end + 2..end + 4)) == Some(&[0, 5]);
    begins_with_alias && Message::from_vec(reply).is_ok_and(|message| next_question(&message).is_some())
}

/// Appends the upstream resolvers' answers for the CNAME's target to the reply. Returns the reply unchanged if there are none, or
/// if the result would not fit into a datagram.
pub async fn complete(forwarder: &Forwarder, reply: Vec<u8>, how: Transport, project: ProjectId) -> Vec<u8> {
    let completed = async {
        let mut message = Message::from_vec(&reply).ok()?;
        let found = forwarder.forward(&next_question(&message)?, how, project).await;
        message.answers.extend(Message::from_vec(&found).ok()?.answers);
        let limit = message.max_payload().min(SAFE_UDP_LEN);
        message.to_vec().ok().filter(|bytes| matches!(how, Transport::Tcp) || bytes.len() <= usize::from(limit))
    };
    completed.await.unwrap_or(reply)
}

/// Builds the query for the addresses of a reply's CNAME target. Returns `None` for a target in the same domain as the
/// question, because that query would come back to this server and could loop.
fn next_question(reply: &Message) -> Option<Vec<u8>> {
    let (asked, RData::CNAME(target)) = (reply.queries.first()?, &reply.answers.last()?.data) else { return None };
    // Of `local`, this server answers only for `cluster.local`.
    let labels = if asked.name().iter().next_back().is_some_and(|last| last.eq_ignore_ascii_case(b"local")) { 2 } else { 1 };
    if !matches!(asked.query_type(), RecordType::A | RecordType::AAAA) || asked.name().trim_to(labels) == target.0.trim_to(labels)
    {
        return None;
    }
    let mut question = Message::query();
    question.metadata.recursion_desired = true;
    question.add_query(Query::query(target.0.clone(), asked.query_type()));
    question.to_vec().ok()
}
