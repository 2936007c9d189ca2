//! Parses DNS queries. Only the name is copied, because the server handles tens of thousands of queries per second. It performs
//! no I/O.

use hickory_proto::{op::ResponseCode, rr::Name};
use ipnet::IpNet;

/// The size of a DNS header in bytes (RFC 1035, 4.1.1).
pub const HEADER_LEN: usize = 12;
/// The maximum size of a UDP reply without EDNS, in bytes (RFC 1035, 4.2.1).
const MAX_PLAIN_UDP_LEN: u16 = 512;
/// The largest UDP reply, in bytes, that is not fragmented on common networks (DNS flag day 2020). It also fits a pod's MTU.
pub const SAFE_UDP_LEN: u16 = 1232;
/// The maximum size of a reply over TCP, in bytes (RFC 1035, 4.2.2).
const MAX_TCP_LEN: u16 = u16::MAX;
/// The size in bytes of the type and class fields that follow a question's name.
pub const KIND_AND_CLASS: usize = 4;
/// The maximum size of an encoded name in bytes, including its length prefixes (RFC 1035, 2.3.4).
const NAME_MAX: usize = 255;
/// The type of the OPT record, which carries a client's EDNS parameters (RFC 6891).
const OPT_TYPE: u16 = 41;
/// The query classes that are answered: `IN` and `ANY`.
const CLASSES: [u16; 2] = [1, 255];

/// The encoded OPT record, without options, for replies to EDNS queries (RFC 6891, 6.1.2). It has the root name, type 41, and
/// [`SAFE_UDP_LEN`] as its payload size.
const EMPTY_OPT_RECORD: [u8; 11] = [0, 0, 41, SAFE_UDP_LEN.to_be_bytes()[0], SAFE_UDP_LEN.to_be_bytes()[1], 0, 0, 0, 0, 0, 0];

/// The transport over which a query arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// The query arrived in a UDP datagram.
    Udp,
    /// The query arrived on a TCP connection.
    Tcp,
}

/// The action to take for a DNS query.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Send this reply to the client.
    Reply(Vec<u8>),
    /// Resolve the target of this reply's CNAME upstream, and send the reply with those records appended.
    Alias(Vec<u8>),
    /// Forward the query to the upstream resolvers.
    Forward,
    /// Ask the manager for a key, and handle the query again when the name table covers it.
    Hold(Uncovered),
    /// Send no reply, because the message is not a query. Otherwise two servers could answer each other endlessly.
    Ignore,
}

/// The key that a query needs and a partial name table does not cover.
#[derive(Debug, PartialEq, Eq)]
pub struct Uncovered {
    /// A name without the cluster's domain, or a dotted IPv4 address.
    pub key: String,
    /// Whether the query would be forwarded if the cluster had no such key.
    pub may_be_external: bool,
}

/// A parsed DNS query with exactly one question.
pub struct Question<'a> {
    /// The whole message as it was received.
    pub bytes: &'a [u8],
    /// The offset in `bytes` at which the question section ends.
    pub end: usize,
    /// The queried name in lower case, without a trailing dot.
    pub name: String,
    /// The record type that is queried.
    pub kind: u16,
    class: u16,
    /// The client's EDNS parameters, if it sent an OPT record.
    pub edns: Option<Edns>,
}

/// The EDNS parameters from a client's OPT record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edns {
    /// The largest UDP reply that the client accepts, in bytes.
    size: u16,
    /// The highest EDNS version that the client supports.
    pub version: u8,
}

impl<'a> Question<'a> {
    /// Parses a standard query with exactly one question. For any other message, `Err` says whether to ignore it or which error
    /// reply to send.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Verdict> {
        // The highest bit of the third byte is the QR flag, which marks a response.
        if bytes.len() < HEADER_LEN || bytes[2] & 0x80 != 0 {
            return Err(Verdict::Ignore);
        }
        if bytes[2] & 0x78 != 0 {
            return Err(Verdict::Reply(error_reply(bytes, ResponseCode::NotImp)));
        }
        Self::parse_question(bytes).ok_or_else(|| Verdict::Reply(error_reply(bytes, ResponseCode::FormErr)))
    }

    fn parse_question(bytes: &'a [u8]) -> Option<Self> {
        let end = question_end(bytes)?;
        let (name, rest) = bytes[HEADER_LEN..end].split_last_chunk::<KIND_AND_CLASS>()?;
        let edns = parse_edns(bytes, end)?;
        let [kind, class] = [[rest[0], rest[1]], [rest[2], rest[3]]].map(u16::from_be_bytes);
        (name.len() <= NAME_MAX).then(|| Self { bytes, end, name: decode_name(name), kind, class, edns })
    }

    /// Whether the query's class is `IN` or `ANY`.
    pub fn is_internet_class(&self) -> bool {
        CLASSES.contains(&self.class)
    }

    /// Returns the maximum size of the reply in bytes, given the transport and the client's EDNS payload size.
    pub fn max_reply_len(&self, transport: Transport) -> u16 {
        match (transport, self.edns) {
            (Transport::Tcp, _) => MAX_TCP_LEN,
            (Transport::Udp, None) => MAX_PLAIN_UDP_LEN,
            (Transport::Udp, Some(edns)) => edns.size.clamp(MAX_PLAIN_UDP_LEN, SAFE_UDP_LEN),
        }
    }

    /// Returns the address or subnet of a reverse lookup, or `None` if the name is not a valid `.arpa` name.
    pub fn reverse(&self) -> Option<IpNet> {
        let whole = || Name::from_ascii(format!("{}.", self.name)).ok();
        self.name.ends_with(".arpa").then(|| whole()?.parse_arpa_name().ok()).flatten()
    }
}

/// Decodes a name from DNS wire format into lower-case labels separated by dots.
fn decode_name(mut name: &[u8]) -> String {
    let mut text = Vec::with_capacity(name.len());
    while let Some((length @ 1.., rest)) = name.split_first() {
        let (label, after) = rest.split_at(usize::from(*length).min(rest.len()));
        if !text.is_empty() {
            text.push(b'.');
        }
        text.extend(label.iter().map(u8::to_ascii_lowercase));
        name = after;
    }
    if text.is_ascii() { String::from_utf8(text).unwrap_or_default() } else { text.into_iter().map(char::from).collect() }
}

/// Returns the offset at which a message's question ends, or `None` unless the message has exactly one well-formed question.
pub fn question_end(message: &[u8]) -> Option<usize> {
    let (mut at, one) = (HEADER_LEN, message.get(4..6)? == [0, 1]);
    while let length @ 1..=63 = usize::from(*message.get(at)?) {
        at += 1 + length;
    }
    let end = at + 1 + KIND_AND_CLASS;
    (one && message[at] == 0 && end <= message.len()).then_some(end)
}

/// Searches the records after the question, starting at offset `at`, for an OPT record. Returns `Some(None)` if there is none,
/// and `None` if the records are truncated.
fn parse_edns(message: &[u8], mut at: usize) -> Option<Option<Edns>> {
    let count = |at: usize| u16::from_be_bytes([message[at], message[at + 1]]);
    let mut found = None;
    for _ in 0..u32::from(count(6)) + u32::from(count(8)) + u32::from(count(10)) {
        let root = message.get(at)? == &0;
        at = skip_name(message, at)?;
        let fixed = message.get(at..at + 10)?;
        if root && fixed[..2] == OPT_TYPE.to_be_bytes() {
            found = Some(Edns { size: u16::from_be_bytes([fixed[2], fixed[3]]), version: fixed[5] });
        }
        at += 10 + usize::from(u16::from_be_bytes([fixed[8], fixed[9]]));
        message.get(..at)?;
    }
    Some(found)
}

/// Returns the offset just after the encoded name that starts at `at`. The name may end with a compression pointer.
fn skip_name(message: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match *message.get(at)? {
            0 => return Some(at + 1),
            length @ 1..=63 => at += 1 + usize::from(length),
            0xc0.. => return Some(at + 2),
            _ => return None,
        }
    }
}

/// Builds a reply with an error code and no records, for a query that cannot be parsed or answered. The id, the opcode and the
/// "recursion desired" flag are copied from the query. The question is copied too if it can be parsed, because the C library
/// ignores a reply without it and keeps waiting.
pub fn error_reply(question: &[u8], code: ResponseCode) -> Vec<u8> {
    let mut reply = vec![0; HEADER_LEN];
    reply[..2].copy_from_slice(&question[..2]);
    reply[2] = 0x80 | (question[2] & 0x79);
    reply[3] = 0x80 | code.low();
    if let Some(end) = question_end(question) {
        reply[5] = 1;
        reply.extend(&question[HEADER_LEN..end]);
    }
    if question_end(question).and_then(|end| parse_edns(question, end)).flatten().is_some() {
        reply[11] = 1;
        reply.extend(EMPTY_OPT_RECORD);
    }
    reply
}

#[cfg(test)]
mod tests {
    use super::*;
    use hickory_proto::op::Message;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_parser_agrees_with_the_dns_library(
            labels in proptest::collection::vec("[a-zA-Z0-9][a-zA-Z0-9_-]{0,19}", 0..6),
            kind in 1..300_u16,
            size in proptest::option::of(0..5000_u16),
        ) {
            let mut bytes = vec![0, 9, 1, 0, 0, 1, 0, 0, 0, 0, 0, u8::from(size.is_some())];
            labels.iter().for_each(|label| { bytes.push(label.len() as u8); bytes.extend(label.as_bytes()); });
            bytes.push(0);
            bytes.extend([kind.to_be_bytes(), [0, 1]].concat());
            size.into_iter().for_each(|size| bytes.extend([&[0, 0, 41][..], &size.to_be_bytes(), &[0; 6]].concat()));
            let (ours, theirs) = (Question::parse(&bytes).ok().unwrap(), Message::from_vec(&bytes).unwrap());
            let query = &theirs.queries[0];
            let name = query.name().to_ascii().to_lowercase();
            prop_assert_eq!(&ours.name, name.trim_end_matches('.'));
            prop_assert_eq!((ours.kind, ours.is_internet_class()), (u16::from(query.query_type()), true));
            let limit = theirs.edns.as_ref().map_or(512, |edns| edns.max_payload().clamp(512, 1232));
            prop_assert_eq!((ours.max_reply_len(Transport::Udp), ours.max_reply_len(Transport::Tcp)), (limit, 65_535));
        }
    }
}
