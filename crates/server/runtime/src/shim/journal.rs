//! Copies log lines to systemd's journal, in its native protocol: one datagram of fields for each entry.
//!
//! The socket is not connected, so a restart of journald needs no handling. Lines are dropped while journald is down or stuck,
//! and their number is logged afterwards.

use crate::{Error, Result};
use model::stream::LogLine;
use std::{os::unix::net::UnixDatagram, path::Path, time::Duration};

const SOCKET: &str = "/run/systemd/journal/socket";
/// The timeout for sending to a busy journal. After a timeout, sends are non-blocking until the journal accepts an entry again.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Syslog priorities. As in Docker, standard error uses `ERROR` and standard output uses `INFO`.
const ERROR: &str = "3";
const WARNING: &str = "4";
const INFO: &str = "6";

/// The journal writer of one container.
pub struct Journal {
    socket: UnixDatagram,
    /// The encoded fields that every entry has.
    common: Vec<u8>,
    /// For standard output and standard error: the id of the line that is being sent in parts, and the number of parts sent.
    parts: [Option<(String, u64)>; 2],
    lost: u64,
}

impl Journal {
    /// Creates the writer. This succeeds even if journald is not running.
    pub fn open(fields: &[(String, String)]) -> Result<Self> {
        let socket = UnixDatagram::unbound().and_then(|socket| socket.set_write_timeout(Some(SEND_TIMEOUT)).map(|()| socket));
        let socket = socket.map_err(|error| Error::io("open", Path::new(SOCKET), error))?;
        let mut common = Vec::new();
        fields.iter().for_each(|(name, value)| field(&mut common, name, value));
        Ok(Self { socket, common, parts: [None, None], lost: 0 })
    }

    /// Sends lines that are encoded as in the log file.
    pub fn write(&mut self, lines: &[u8]) {
        for line in serde_json::Deserializer::from_slice(lines).into_iter::<LogLine>().map_while(|line| line.ok()) {
            let mut entry = self.entry(&line.message, if line.stderr { ERROR } else { INFO });
            self.mark_part(&line, &mut entry);
            if !self.report_loss() || self.socket.send_to(&entry, SOCKET).is_err() {
                self.set_lost(self.lost + 1);
            }
        }
    }

    /// Logs the number of dropped lines, if any. Returns false if the journal still accepts nothing.
    fn report_loss(&mut self) -> bool {
        if self.lost > 0 {
            let notice = self.entry(&format!("the journal missed {} lines, see: roost logs", self.lost), WARNING);
            if self.socket.send_to(&notice, SOCKET).is_ok() {
                self.set_lost(0);
            }
        }
        self.lost == 0
    }

    fn set_lost(&mut self, lost: u64) {
        if (self.lost == 0) != (lost == 0) {
            // This fails only for a closed descriptor.
            let _ = self.socket.set_nonblocking(lost > 0);
        }
        self.lost = lost;
    }

    fn entry(&self, message: &str, priority: &str) -> Vec<u8> {
        let mut entry = self.common.clone();
        field(&mut entry, "MESSAGE", message);
        field(&mut entry, "PRIORITY", priority);
        entry
    }

    /// Adds the `CONTAINER_PARTIAL_*` fields by which log shippers rejoin a line that was sent in parts. The last part has no
    /// `CONTAINER_PARTIAL_MESSAGE`.
    fn mark_part(&mut self, line: &LogLine, entry: &mut Vec<u8>) {
        let open = &mut self.parts[usize::from(line.stderr)];
        let first = || line.partial.then(|| (format!("{:016x}", base::env::seed()), 0));
        let Some((id, sent)) = open.take().or_else(first) else { return };
        field(entry, "CONTAINER_PARTIAL_ID", &id);
        field(entry, "CONTAINER_PARTIAL_ORDINAL", &(sent + 1).to_string());
        field(entry, "CONTAINER_PARTIAL_LAST", &(!line.partial).to_string());
        if line.partial {
            field(entry, "CONTAINER_PARTIAL_MESSAGE", "true");
            *open = Some((id, sent + 1));
        }
    }
}

/// Appends a field in the length-prefixed form, so that no value can forge another field.
fn field(entry: &mut Vec<u8>, name: &str, value: &str) {
    for part in [name.as_bytes(), b"\n", &(value.len() as u64).to_le_bytes(), value.as_bytes(), b"\n"] {
        entry.extend_from_slice(part);
    }
}
