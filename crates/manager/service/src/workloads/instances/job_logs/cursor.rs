//! Tracks how far one server's log has been received, so that a new connection neither repeats nor skips lines. It does no I/O.

use api::{InstanceId, Span, Timestamp, collections::CollectMap as _, stream::job_logs::JobLogLine};
use std::collections::BTreeMap;

/// How far before the last complete poll a new connection starts. A line reaches its file a moment after its time was taken.
const OVERLAP: Span = Span::seconds(2);

/// For each instance, the time of its latest line and the number of its lines with that time.
type Positions = BTreeMap<InstanceId, (Timestamp, usize)>;

/// A position in the merged log of one server.
pub struct Cursor {
    /// The time before which all lines have been received.
    since: Timestamp,
    received: Positions,
    /// The positions up to which the current connection repeats lines.
    repeated: Positions,
}

impl Cursor {
    pub const fn new(since: Timestamp) -> Self {
        Self { since, received: BTreeMap::new(), repeated: BTreeMap::new() }
    }

    /// Notes that the server has sent everything that its logs held at this time.
    pub fn advance(&mut self, at: Timestamp) {
        let since = self.since.max(Timestamp(at.0.saturating_sub(OVERLAP.0)));
        self.received.retain(|_, (latest, _)| *latest >= since);
        self.since = since;
        self.repeated.clear();
    }

    /// Prepares for a new connection, and returns the time from which it must send lines.
    pub fn resume(&mut self) -> Timestamp {
        self.repeated = self.received.iter().filter(|(_, (at, _))| *at >= self.since).map(|(id, at)| (*id, *at)).collect_map();
        self.since
    }

    /// Records a line, and returns whether it is new.
    pub fn admits(&mut self, line: &JobLogLine) -> bool {
        let at = line.line.at;
        match self.repeated.get_mut(&line.instance) {
            Some((latest, _)) if at < *latest => return false,
            Some((latest, left)) if at == *latest && *left > 0 => {
                *left -= 1;
                return false;
            }
            _ => self.repeated.remove(&line.instance),
        };
        let (latest, count) = self.received.entry(line.instance).or_insert((at, 0));
        *count = if *latest == at { *count + 1 } else { 1 };
        *latest = at;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::stream::LogLine;

    fn admit(cursor: &mut Cursor, lines: &[(u64, u64)]) -> Vec<bool> {
        let line = |(id, at): &(u64, u64)| JobLogLine {
            job: "web".parse().unwrap(),
            name: "web/1".to_owned(),
            instance: InstanceId(*id),
            server: "s1".parse().unwrap(),
            line: LogLine { at: Timestamp(*at), stderr: false, message: String::new(), partial: false },
        };
        lines.iter().map(|one| cursor.admits(&line(one))).collect()
    }

    #[test]
    fn a_new_connection_repeats_no_line_and_skips_none() {
        let mut cursor = Cursor::new(Timestamp(100));
        assert_eq!(admit(&mut cursor, &[(1, 9_000), (1, 9_500), (1, 9_500), (2, 200), (2, 150)]), [true; 5]);
        cursor.advance(Timestamp(10_000));
        assert_eq!((cursor.resume(), cursor.received.len()), (Timestamp(8_000), 1));
        let again = [(1, 9_000), (2, 9_100), (1, 9_500), (1, 9_500), (1, 9_500), (1, 9_600)];
        assert_eq!(admit(&mut cursor, &again), [false, true, false, false, true, true]);
        cursor.resume();
        assert_eq!(admit(&mut cursor, &again), [false; 6]);
    }
}
