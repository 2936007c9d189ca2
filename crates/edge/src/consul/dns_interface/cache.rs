//! Answers of others, for as long as they say that they hold.

use crate::dns::question::{HEADER_LEN, question_end};
use base::sync::IgnorePoison as _;
use hickory_proto::op::{Message, ResponseCode};
use std::{
    collections::HashMap,
    sync::Mutex,
    time::{Duration, Instant},
};

/// Answers that are kept. When there are more, all begin anew.
const MAX_ENTRIES: usize = 4096;
/// Longest time that one is kept, whatever it says.
const MAX_TTL: Duration = Duration::from_secs(300);

/// An answer, and when it came.
struct CacheEntry {
    answer: Message,
    received: Instant,
    ttl: Duration,
}

/// What others have answered.
#[derive(Default)]
pub struct Cache(Mutex<HashMap<Vec<u8>, CacheEntry>>);

impl Cache {
    /// The answer to this question, with the time that is left of it.
    pub fn find(&self, question: &[u8], now: Instant) -> Option<Vec<u8>> {
        let key = key(question)?;
        let kept = self.0.lock().ignore_poison();
        let kept = kept.get(&key)?;
        let age = now.saturating_duration_since(kept.received);
        if age >= kept.ttl {
            return None;
        }
        let mut answer = kept.answer.clone();
        let spent = u32::try_from(age.as_secs()).unwrap_or(u32::MAX);
        let sections = [&mut answer.answers, &mut answer.authorities, &mut answer.additionals];
        sections.into_iter().flatten().for_each(|record| record.ttl = record.ttl.saturating_sub(spent));
        let bytes = answer.to_vec().ok()?;
        // Number and question are the client's own, letter by letter.
        let (asked, answered) = (question_end(question)?, question_end(&bytes)?);
        Some([&question[..2], &bytes[2..HEADER_LEN], &question[HEADER_LEN..asked], &bytes[answered..]].concat())
    }

    /// Keeps an answer, if it says something that lasts.
    pub fn insert(&self, question: &[u8], reply: &[u8], now: Instant) {
        let (Some(key), Ok(answer)) = (key(question), Message::from_vec(reply)) else { return };
        let lasts = answer.all_sections().map(|record| record.ttl).min().unwrap_or(0);
        let good = matches!(answer.metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain);
        if !good || answer.metadata.truncation || lasts == 0 {
            return;
        }
        let ttl = Duration::from_secs(lasts.into()).min(MAX_TTL);
        let mut kept = self.0.lock().ignore_poison();
        if kept.len() >= MAX_ENTRIES {
            kept.retain(|_, one| now.saturating_duration_since(one.received) < one.ttl);
        }
        if kept.len() >= MAX_ENTRIES {
            kept.clear();
        }
        kept.insert(key, CacheEntry { answer, received: now, ttl });
    }
}

/// What the answer depends on: the question in lower case, and how much the client takes. None: EDNS has options, which are between the
/// client and who answers.
fn key(question: &[u8]) -> Option<Vec<u8>> {
    let end = question_end(question)?;
    let rest = &question[end..];
    let plain = rest.is_empty() || rest.len() == 11 && rest[..3] == [0, 0, 41];
    plain.then(|| [&question[2..4], &question[HEADER_LEN..end].to_ascii_lowercase(), rest].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hickory_proto::{
        op::{MessageType, OpCode, Query},
        rr::{Name, RData, Record, RecordType, rdata::A},
    };

    #[test]
    fn an_answer_is_cached_for_its_ttl() {
        let name = Name::from_ascii("Example.org.").unwrap();
        let mut message = Message::new(7, MessageType::Query, OpCode::Query);
        message.add_query(Query::query(name.clone(), RecordType::A));
        let question = message.to_vec().unwrap();
        let mut reply = Message::new(7, MessageType::Response, OpCode::Query);
        reply.add_query(Query::query(name.clone(), RecordType::A));
        reply.add_answer(Record::from_rdata(name, 10, RData::A(A([192, 0, 2, 1].into()))));
        let (cache, now) = (Cache::default(), base::env::instant());
        cache.insert(&question, &reply.to_vec().unwrap(), now);
        let mut other = question.to_ascii_lowercase();
        other[..2].copy_from_slice(&[9, 9]);
        let found = Message::from_vec(&cache.find(&other, now + Duration::from_secs(4)).unwrap()).unwrap();
        assert_eq!((found.metadata.id, found.answers[0].ttl), (0x0909, 6));
        assert_eq!(found.queries[0].name().to_ascii(), "example.org.", "as it was asked");
        assert!(cache.find(&other, now + Duration::from_secs(10)).is_none());
    }
}
