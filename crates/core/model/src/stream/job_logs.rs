//! The merged log of jobs: its query, and the entries that agents send to the manager and the manager sends to clients.

use super::{LogLine, check_grep};
use crate::{Error, InstanceId, Name, Result, Timestamp, collections::CollectMap as _, path};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The maximum number of jobs in one request. It keeps the request's path well below the 64 KiB that a URI may have.
pub const MAX_JOBS: usize = 256;

/// Which lines of the jobs' logs to send.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct JobLogQuery {
    /// Keeps sending new lines, also those of later instances, until every job has been deleted or has completed.
    pub follow: bool,
    /// Only lines at or after this time.
    pub since: Option<Timestamp>,
    /// Sends only this many of the last matching lines for each instance number of each job.
    pub tail: Option<usize>,
    /// Only lines that contain this text. It is case-sensitive, is not a regular expression, and has at most 1,024 bytes.
    pub grep: Option<String>,
    /// Which container of the pods; the first when absent.
    pub container: Option<Name>,
    /// Only the logs on this server.
    pub server: Option<Name>,
}

impl JobLogQuery {
    /// Checks the query, and parses the comma-separated job names in a request's path.
    pub fn parse_jobs(&self, list: &str) -> Result<Vec<Name>> {
        check_grep(self.grep.as_deref())?;
        if list.split(',').count() > MAX_JOBS {
            return Err(Error::usage(format!("one request can read the logs of at most {MAX_JOBS} jobs")));
        }
        list.split(',').map(|name| Name::parse("job", name)).collect()
    }

    /// Returns the path and query of a request for the logs of these jobs.
    pub fn path(&self, jobs: &[Name]) -> String {
        let parameters = [
            self.since.map(|since| format!("&since={}", since.0)),
            self.tail.map(|tail| format!("&tail={tail}")),
            self.grep.as_ref().map(|grep| format!("&grep={}", path::segment(grep))),
            self.container.as_ref().map(|container| format!("&container={container}")),
            self.server.as_ref().map(|server| format!("&server={server}")),
        ];
        let jobs: Vec<&str> = jobs.iter().map(Name::as_str).collect();
        format!("{}/{}?follow={}{}", path::LOGS, jobs.join(","), self.follow, String::from_iter(parameters.into_iter().flatten()))
    }

    /// Whether a line passes `since` and `grep`.
    pub fn matches(&self, line: &LogLine) -> bool {
        self.since.is_none_or(|since| line.at >= since) && line.contains(self.grep.as_deref())
    }
}

/// One entry of the merged log of jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobLogEntry {
    /// The first entry, which describes the logs that were found.
    Start(JobLogStart),
    /// A line of output. Stored lines are ordered by time, and followed ones arrive as they are written.
    Output(JobLogLine),
    /// A warning that the logs on one server cannot be read.
    Missing(MissingLogs),
    /// All stored lines up to this time have been sent. An agent repeats the entry while it follows the logs.
    CaughtUp(Timestamp),
    /// The agent is still reading at this time, and has found nothing to send. The manager does not pass the entry on.
    Searching(Timestamp),
}

/// The logs that a request has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobLogStart {
    /// The time at which reading began.
    pub at: Timestamp,
    /// The number of instances that have a log, whether or not any of its lines match.
    pub found: usize,
    /// Whether any stored line matches.
    pub has_lines: bool,
    /// The names of the current instances and of the removed ones with matching lines, each with its job.
    pub instances: BTreeMap<String, Name>,
    /// With `tail`: the number of stored lines that follow for each job and instance number, such as `web/3`.
    pub counts: BTreeMap<String, usize>,
}

/// One line of output with its origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobLogLine {
    /// The requested job that the line belongs to.
    pub job: Name,
    /// The instance's name, such as `web/3`. The instances of a job's run are named after the run.
    pub name: String,
    /// The instance's id, which differs between an instance and its replacement.
    pub instance: InstanceId,
    /// The server on which the instance ran.
    pub server: Name,
    /// The line's time and text.
    pub line: LogLine,
}

/// A server whose logs cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingLogs {
    /// The server.
    pub server: Name,
    /// A sentence that names the server and the cause.
    pub message: String,
}

/// Returns the key under which `tail` counts an instance's lines: its job and its number. An instance shares the key with those
/// that it replaced, and with those of the same number in the job's runs.
pub fn tail_key(job: &Name, instance: &str) -> String {
    format!("{job}/{}", instance.rsplit('/').next().unwrap_or_default())
}

/// Selects the last lines of each [`tail_key`] from a stream whose lines have been counted, without buffering any.
#[derive(Debug, Default)]
pub struct TailFilter {
    /// The number of lines that remain to be skipped. Keys without any are absent.
    skipped: BTreeMap<String, usize>,
}

impl TailFilter {
    /// Creates the filter for a stream with these numbers of lines, and lowers them to the numbers that pass it.
    pub fn new(counts: &mut BTreeMap<String, usize>, tail: Option<usize>) -> Self {
        let tail = tail.unwrap_or(usize::MAX);
        let excess = counts.iter_mut().filter(|(_, count)| **count > tail);
        Self { skipped: excess.map(|(key, count)| (key.clone(), std::mem::replace(count, tail) - tail)).collect_map() }
    }

    /// Whether the stream's next line, which belongs to this job and instance, is among the last.
    pub fn admits(&mut self, job: &Name, instance: &str) -> bool {
        if self.skipped.is_empty() {
            return true;
        }
        let key = tail_key(job, instance);
        let Some(left) = self.skipped.get_mut(&key) else { return true };
        *left -= 1;
        if *left == 0 {
            self.skipped.remove(&key);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_is_counted_for_each_instance_number_across_runs() {
        let job: Name = "web".parse().unwrap();
        let mut counts = BTreeMap::from([("web/1".to_owned(), 4), ("web/2".to_owned(), 1)]);
        let mut filter = TailFilter::new(&mut counts, Some(2));
        assert_eq!(counts.into_values().collect::<Vec<_>>(), [2, 1]);
        let passed = ["web/1", "web/2", "web-run-7/1", "web/1", "web/1"].map(|instance| filter.admits(&job, instance));
        assert_eq!(passed, [false, true, false, true, true]);
    }

    #[test]
    fn requests_are_encoded_and_bounded() {
        let query = JobLogQuery { grep: Some("a&b c".to_owned()), tail: Some(3), ..JobLogQuery::default() };
        assert_eq!(query.path(&query.parse_jobs("web,db").unwrap()), "/v1/logs/web,db?follow=false&tail=3&grep=a%26b%20c");
        assert!(query.parse_jobs("web,").is_err() && query.parse_jobs(&["web"; MAX_JOBS + 1].join(",")).is_err());
        assert!(JobLogQuery { grep: Some("x".repeat(1025)), ..query }.parse_jobs("web").is_err());
    }
}
