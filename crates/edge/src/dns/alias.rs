//! Replies that are only a CNAME. Stub resolvers do not follow one, so the target's addresses are looked up for them.

use super::{
    forward::Forwarder,
    question::{SAFE_UDP, Transport, question_end},
};
use hickory_proto::{
    op::{Message, Query},
    rr::{RData, RecordType},
};

/// Whether a reply of ours has one answer, a CNAME. Its owner is a pointer of two bytes to the question.
pub fn is_bare(reply: &[u8]) -> bool {
    reply.get(6..8) == Some(&[0, 1]) && question_end(reply).and_then(|end| reply.get(end + 2..end + 4)) == Some(&[0, 5])
}

/// The reply with what others know of the target; unchanged if they know nothing, or if it would not fit into a datagram.
pub async fn complete(forwarder: &Forwarder, reply: Vec<u8>, how: Transport) -> Vec<u8> {
    let completed = async {
        let mut message = Message::from_vec(&reply).ok()?;
        let found = forwarder.ask(&next_question(&message)?, how).await;
        message.answers.extend(Message::from_vec(&found).ok()?.answers);
        let limit = message.max_payload().min(SAFE_UDP);
        message.to_vec().ok().filter(|bytes| matches!(how, Transport::Tcp) || bytes.len() <= usize::from(limit))
    };
    completed.await.unwrap_or(reply)
}

/// None for a target in the question's own top-level domain: that question would come back here, perhaps for ever.
fn next_question(reply: &Message) -> Option<Vec<u8>> {
    let (asked, RData::CNAME(target)) = (reply.queries.first()?, &reply.answers.first()?.data) else { return None };
    if !matches!(asked.query_type(), RecordType::A | RecordType::AAAA) || asked.name().trim_to(1) == target.0.trim_to(1) {
        return None;
    }
    let mut question = Message::query();
    question.metadata.recursion_desired = true;
    question.add_query(Query::query(target.0.clone(), asked.query_type()));
    question.to_vec().ok()
}
