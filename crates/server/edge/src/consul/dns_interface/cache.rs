//! A cache of the answers from upstream resolvers, which keeps each answer for its TTL.

use crate::dns::question::{HEADER_LEN, question_end};
use base::sync::IgnorePoison as _;
use hickory_proto::op::{Message, ResponseCode};
use std::{
    collections::HashMap,
    sync::Mutex,
    time::{Duration, Instant},
};

/// The maximum number of cached answers. When it is reached, expired answers are dropped, and the whole cache is cleared if that
/// frees nothing.
const MAX_ENTRIES: usize = 4096;
/// The maximum time for which an answer is cached, regardless of its TTL.
const MAX_TTL: Duration = Duration::from_secs(300);

/// A cached answer, with the time at which it arrived and its lifetime.
struct CacheEntry {
    answer: Message,
    received: Instant,
    ttl: Duration,
}

/// A cache of upstream DNS answers, keyed by query.
#[derive(Default)]
pub struct Cache(Mutex<HashMap<Vec<u8>, CacheEntry>>);

impl Cache {
    /// Returns the cached answer to a query, with its TTLs reduced by the time that it has been cached.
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
        // Copy the id and the question from the client's query, preserving the case of the name.
        let (asked, answered) = (question_end(question)?, question_end(&bytes)?);
        Some([&question[..2], &bytes[2..HEADER_LEN], &question[HEADER_LEN..asked], &bytes[answered..]].concat())
    }

    /// Caches a reply, unless it is an error other than `NXDOMAIN`, is truncated, or has a TTL of zero.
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

/// Returns the cache key of a query: its flags, its question in lower case, and its EDNS record, which has the client's size
/// limit. Returns `None` for a query with EDNS options, which are specific to the client and the resolver.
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
