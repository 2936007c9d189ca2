//! Reads from the log of etcd why it does not run.

use crate::config::Member;
use api::cluster::managers::host::MemberFault;
use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::Path,
};

/// How many bytes at the end of a log are read. They hold several failed starts with their stack traces.
const TAIL_BYTES: u64 = 256 << 10;
/// The most characters of a cause that are reported.
const MAX_CAUSE_CHARS: usize = 300;
/// What etcd says when it ends because of damaged data. A full disk or a taken port causes none of these.
const DAMAGE_MESSAGES: [&str; 21] = [
    "crc mismatch",
    "max entry size limit exceeded",
    "cannot use none as id",
    "invalid database",
    "checksum error",
    "file size too small",
    "failed to get all reachable pages",
    "but self identifies as",
    "failed to find database snapshot file",
    "Was the raft log corrupted",
    "is out of range",
    "conflict with committed entry",
    "wal: file not found",
    "wal: snapshot",
    "wal: slice bounds",
    "proto: ",
    "unmarshal",
    "invalid page type",
    "invalid freelist page",
    // The database is mapped into memory, so a short file or a wrong offset in it ends in one of Go's own errors.
    "fatal error: fault",
    "runtime error: ",
];

/// Returns the text with which each run of a member begins in its log.
pub fn start_line(member: &Member) -> String {
    format!("starting etcd in {}", member.directory)
}

pub fn tail(log: &Path) -> io::Result<String> {
    let (mut file, mut tail) = (File::open(log)?, Vec::new());
    let start = file.metadata()?.len().saturating_sub(TAIL_BYTES);
    file.seek(SeekFrom::Start(start))?;
    file.read_to_end(&mut tail)?;
    Ok(String::from_utf8_lossy(&tail).into_owned())
}

/// Returns the lines that say why etcd ended, without their stack traces.
pub fn fatal_lines(log: &str) -> impl Iterator<Item = &str> {
    const STARTS: [&str; 4] = ["panic: ", "fatal error: ", r#"{"level":"panic""#, r#"{"level":"fatal""#];
    log.lines().filter(|line| STARTS.iter().any(|start| line.starts_with(start))).filter_map(without_stack_trace)
}

fn without_stack_trace(line: &str) -> Option<&str> {
    line.split(r#","stacktrace""#).next()
}

/// Returns why a member does not answer, if its log says so. Its copy counts as damaged if its last two runs both ended for that
/// reason.
pub fn fault(log: &str, member: &Member) -> Option<MemberFault> {
    let runs: Vec<&str> = log.split(start_line(member).as_str()).skip(1).collect();
    let is_damage = |line: &str| DAMAGE_MESSAGES.iter().any(|message| line.contains(message));
    if matches!(runs[..], [.., earlier, last, _current] if [earlier, last].iter().all(|run| fatal_lines(run).any(is_damage))) {
        return Some(MemberFault::Damaged);
    }
    let refused = || runs.last()?.lines().rfind(|line| line.contains("x509: ")).and_then(without_stack_trace);
    let line = runs.iter().rev().take(2).find_map(|run| fatal_lines(run).next()).or_else(refused)?;
    Some(MemberFault::Stopped { cause: describe(line).chars().take(MAX_CAUSE_CHARS).collect() })
}

/// Returns the message and the error of a line of the log.
fn describe(line: &str) -> String {
    if line.contains("incompatible with current running cluster") {
        return "its etcd is older than that of all other members, so upgrade it".to_owned();
    }
    let fields =
        [line.to_owned(), format!("{line}}}")].iter().find_map(|text| serde_json::from_str::<serde_json::Value>(text).ok());
    let Some(fields) = fields else { return line.to_owned() };
    ["msg", "error"].iter().filter_map(|key| fields.get(key)?.as_str()).collect::<Vec<_>>().join(": ")
}
