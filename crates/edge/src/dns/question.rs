//! What a client asks for, read without copies but for the name: tens of thousands of questions come in a second. Pure.

use hickory_proto::{op::ResponseCode, rr::Name};
use ipnet::IpNet;

/// A DNS header (RFC 1035, 4.1.1).
pub const HEADER_LEN: usize = 12;
/// Longest answer by UDP without EDNS (RFC 1035, 4.2.1).
const MAX_PLAIN_UDP_LEN: u16 = 512;
/// Longest answer by UDP that is never fragmented on usual networks (DNS flag day 2020), a pod's MTU included.
pub const SAFE_UDP_LEN: u16 = 1232;
/// Longest answer by TCP (RFC 1035, 4.2.2).
const MAX_TCP_LEN: u16 = u16::MAX;
/// Bytes behind a question's name.
pub const KIND_AND_CLASS: usize = 4;
/// Longest name with its lengths (RFC 1035, 2.3.4).
const NAME_MAX: usize = 255;
/// The record that says what a client knows of EDNS (RFC 6891).
const OPT_TYPE: u16 = 41;
/// Classes: the internet, and any.
const CLASSES: [u16; 2] = [1, 255];

/// The record that answers EDNS without options (RFC 6891, 6.1.2): of the root, type 41, [`SAFE_UDP`] as size.
const EMPTY_OPT_RECORD: [u8; 11] = [0, 0, 41, SAFE_UDP_LEN.to_be_bytes()[0], SAFE_UDP_LEN.to_be_bytes()[1], 0, 0, 0, 0, 0, 0];

/// How a question came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// One datagram.
    Udp,
    /// A stream.
    Tcp,
}

/// What to do with a question.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Send this.
    Reply(Vec<u8>),
    /// Send this CNAME, with what others know of its target.
    Alias(Vec<u8>),
    /// Ask others.
    Forward,
    /// Not a question: no answer, or two servers could answer each other for ever.
    Ignore,
}

/// A question.
pub struct Question<'a> {
    /// As it came.
    pub bytes: &'a [u8],
    /// Where it ends, and what the client says beside it begins.
    pub end: usize,
    /// The name in lower case, without the dot at its end.
    pub name: String,
    /// The kind of records.
    pub kind: u16,
    class: u16,
    /// What the client knows of EDNS.
    pub edns: Option<Edns>,
}

/// What a client knows of EDNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edns {
    /// Longest answer that it takes by UDP.
    size: u16,
    /// The latest version that it speaks.
    pub version: u8,
}

impl<'a> Question<'a> {
    /// Reads a message that asks for one thing. Anything else is judged already.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Verdict> {
        // The highest bit of the third byte says "answer".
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

    /// Whether it is about the internet.
    pub fn is_internet_class(&self) -> bool {
        CLASSES.contains(&self.class)
    }

    /// How long an answer may be.
    pub fn max_reply_len(&self, transport: Transport) -> u16 {
        match (transport, self.edns) {
            (Transport::Tcp, _) => MAX_TCP_LEN,
            (Transport::Udp, None) => MAX_PLAIN_UDP_LEN,
            (Transport::Udp, Some(edns)) => edns.size.clamp(MAX_PLAIN_UDP_LEN, SAFE_UDP_LEN),
        }
    }

    /// The addresses whose name is asked for.
    pub fn reverse(&self) -> Option<IpNet> {
        let whole = || Name::from_ascii(format!("{}.", self.name)).ok();
        self.name.ends_with(".arpa").then(|| whole()?.parse_arpa_name().ok()).flatten()
    }
}

/// Labels in lower case with dots between them.
fn decode_name(mut name: &[u8]) -> String {
    let mut text = String::with_capacity(name.len());
    while let Some((length @ 1.., rest)) = name.split_first() {
        let (label, after) = rest.split_at(usize::from(*length).min(rest.len()));
        if !text.is_empty() {
            text.push('.');
        }
        text.extend(label.iter().map(|byte| char::from(byte.to_ascii_lowercase())));
        name = after;
    }
    text
}

/// Where a message's only question ends.
pub fn question_end(message: &[u8]) -> Option<usize> {
    let (mut at, one) = (HEADER_LEN, message.get(4..6)? == [0, 1]);
    while let length @ 1..=63 = usize::from(*message.get(at)?) {
        at += 1 + length;
    }
    let end = at + 1 + KIND_AND_CLASS;
    (one && message[at] == 0 && end <= message.len()).then_some(end)
}

/// What the records behind a question say of EDNS: nothing, or something. None: they are cut off.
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

/// Behind a name, which may end with a pointer.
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

/// A reply with a code and no answer, for questions that cannot be read or answered: id, kind and "recursion desired" are the
/// question's. So is the question itself, if it can be made out: the C library takes no notice of a reply without it, and waits on.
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
