//! Heartbeats: one small authenticated datagram every [`INTERVAL`]. Dedicated threads send and receive them, so that neither a busy
//! agent nor a busy manager is considered dead.
//!
//! A datagram is `magic (4) ‖ counter (8, big endian) ‖ name (1..=63) ‖ tag (16)`. The tag is the HMAC-SHA256 (RFC 2104) of the
//! preceding bytes, truncated to 16 bytes (RFC 4868, section 2.1). The agent sends the key over mTLS when its session starts.
//!
//! The manager acknowledges every second heartbeat with a datagram of the same form and a different magic. An agent therefore
//! detects a dead manager in about a second, where TCP takes ten.

mod listener;
mod sender;

pub use listener::{Listener, SessionKeys};
pub use sender::Sender;

use base::env;
use hmac::{Hmac, KeyInit as _, Mac as _};
use model::{Error, Name, Result};
use sha2::Sha256;
use std::{fmt, io, time::Duration};

/// The time between two heartbeats.
pub const INTERVAL: Duration = Duration::from_millis(250);
/// The header of `GET /v1/agent/assignment` in which an agent sends the key that authenticates its heartbeats.
pub const HEADER: &str = "roost-heartbeat-key";

/// The manager acknowledges one heartbeat in this many, beginning with the first.
const ACK_EVERY: u64 = 2;
const MAGIC: &[u8; 4] = b"rhb1";
const ACK_MAGIC: &[u8; 4] = b"rha1";
/// The nice value of the threads that send and receive heartbeats.
const NICENESS: i32 = -10;
const TAG_LEN: usize = 16;
const COUNTER_LEN: usize = 8;
/// The size of a datagram with the longest possible server name, in bytes.
const DATAGRAM_MAX: usize = MAGIC.len() + COUNTER_LEN + model::primitives::name::NAME_MAX + TAG_LEN;

/// The HMAC key that authenticates the heartbeats of one agent process.
#[derive(Clone)]
pub struct Key {
    bytes: [u8; 32],
    /// The state after hashing the key, which is half the work of a tag.
    keyed: Box<Hmac<Sha256>>,
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Key {}

impl Key {
    fn new(bytes: [u8; 32]) -> Self {
        // HMAC pads a key that is shorter than the hash's block with zeros (RFC 2104, section 2).
        let mut block = [0; 64];
        block[..bytes.len()].copy_from_slice(&bytes);
        Self { bytes, keyed: Box::new(Hmac::new(&block.into())) }
    }
    pub fn random() -> Self {
        Self::new(env::random_bytes())
    }
    /// Encodes the key for the [`HEADER`] header.
    pub fn to_hex(&self) -> String {
        hex::encode(self.bytes)
    }
    /// Parses the value of the [`HEADER`] header, which is 64 hex digits.
    pub fn from_hex(text: &str) -> Result<Self> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| Error::usage(format!("{HEADER} must be 64 hex digits")))?;
        Ok(Self::new(bytes))
    }

    fn mac(&self, message: &[u8]) -> Hmac<Sha256> {
        let mut mac = Hmac::clone(&self.keyed);
        mac.update(message);
        mac
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(..)")
    }
}

fn seal(name: &Name, counter: u64, key: &Key) -> Vec<u8> {
    seal_as(MAGIC, name, counter, key)
}

fn seal_as(magic: &[u8; 4], name: &Name, counter: u64, key: &Key) -> Vec<u8> {
    let mut datagram = Vec::with_capacity(DATAGRAM_MAX);
    datagram.extend(magic);
    datagram.extend(counter.to_be_bytes());
    datagram.extend(name.as_str().as_bytes());
    let tag = key.mac(&datagram).finalize().into_bytes();
    datagram.extend(&tag[..TAG_LEN]);
    datagram
}

/// Splits a datagram into the name, the counter, the authenticated bytes and the tag, without verifying anything.
fn split<'a>(magic: &[u8; 4], datagram: &'a [u8]) -> Option<(Name, u64, &'a [u8], &'a [u8])> {
    let (message, tag) = datagram.split_at_checked(datagram.len().checked_sub(TAG_LEN)?)?;
    let (counter, name) = message.strip_prefix(magic)?.split_first_chunk::<COUNTER_LEN>()?;
    let name = std::str::from_utf8(name).ok()?.parse().ok()?;
    Some((name, u64::from_be_bytes(*counter), message, tag))
}

/// Returns an acknowledgement's counter if its tag is valid for this key.
fn open_ack(datagram: &[u8], key: &Key) -> Option<u64> {
    let (_, counter, message, tag) = split(ACK_MAGIC, datagram)?;
    key.mac(message).verify_truncated_left(tag).is_ok().then_some(counter)
}

/// Starts a thread for heartbeats. It gets a higher priority if the process may raise it, so that a busy machine does not delay it.
fn spawn_thread(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let spawned = std::thread::Builder::new().name("heartbeat".to_owned()).spawn(|| {
        // SAFETY: the call takes no pointers. On Linux it changes only the calling thread (setpriority(2)).
        unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, NICENESS) };
        work();
    });
    spawned.map(drop)
}

#[cfg(test)]
mod tests;
