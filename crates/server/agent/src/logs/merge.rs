//! Merges the logs of the instances of jobs on this server by time. All functions block, and each call does a bounded amount of
//! work.
//!
//! A [`Survey`] first finds each log's first matching line, and for a tail counts the matching lines. [`MergedLogs`] then opens a
//! removed instance's log only when the merge reaches that line, and holds one line of each open log.

use super::{Reader, instance::InstanceLogs, previous};
use driver::runtime::LogPosition;
use model::{
    collections::CollectMap as _,
    primitives::{
        name::{InstanceId, Name},
        quantity::Timestamp,
    },
    stream::{
        LogLine, LogQuery,
        job_logs::{JobLogLine, JobLogQuery, JobLogStart, TailFilter, tail_key},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
};

/// The amount of work in one call, as bytes of text.
const STEP_BYTES: usize = 1 << 20;
/// The number of bytes that each line counts for, in addition to its text.
const LINE_COST: usize = 256;
/// The number of bytes that opening a log counts for.
const OPEN_COST: usize = 8 << 10;

/// A request for the logs of jobs on this server.
pub struct Request {
    pub jobs: Vec<Name>,
    pub query: JobLogQuery,
    pub server: Name,
    /// The directory of the retained logs.
    pub retained: PathBuf,
}

/// The log of one container that is being read.
struct Log {
    instance: InstanceLogs,
    job: Name,
    container: Name,
    reader: Option<Reader>,
    /// Where a new reader starts. `None` stands for the oldest line.
    start: Option<LogPosition>,
    /// Where the stored lines end, so that a busy writer cannot prolong them. It is `None` once the log is followed.
    end: Option<LogPosition>,
    /// The unfinished lines that were taken from the reader and have not been returned yet.
    unfinished: Vec<LogLine>,
    /// The size of the reader's unfinished lines when it last reached the end.
    pending_bytes: usize,
}

impl Log {
    /// Returns `None` if the instance is not of a requested job, or has no log of the requested container.
    fn select(request: &Request, instance: InstanceLogs) -> Option<Self> {
        let job = instance.job_among(&request.jobs)?.clone();
        let container = instance.container(request.query.container.as_ref())?;
        Some(Self { instance, job, container, reader: None, start: None, end: None, unfinished: Vec::new(), pending_bytes: 0 })
    }

    fn is_followed(&self, request: &Request) -> bool {
        request.query.follow && self.instance.removed.is_none()
    }

    fn reader(&mut self) -> io::Result<&mut Reader> {
        let reader = match self.reader.take() {
            Some(reader) => reader,
            None => {
                let mut reader = Reader::open(&self.instance.directory, &self.container, &LogQuery::default())?;
                self.start.map_or(Ok(()), |start| reader.seek(start))?;
                reader.set_end(self.end);
                reader
            }
        };
        Ok(self.reader.insert(reader))
    }

    /// Returns the next line, or `None` if the log has no more at the moment.
    fn next_line(&mut self, request: &Request) -> io::Result<Option<LogLine>> {
        if let Some(line) = self.unfinished.pop() {
            return Ok(Some(line));
        }
        if let Some(line) = self.reader()?.next_line()? {
            return Ok(Some(line));
        }
        if self.instance.removed.is_none() && !self.instance.directory.exists() {
            self.follow_removal(request);
            return self.next_line(request);
        }
        // An unfinished line of a followed log is sent only once it has stopped growing, so that it is rarely split.
        let pending = self.reader()?.pending_bytes();
        let has_settled = self.end.is_none() && std::mem::replace(&mut self.pending_bytes, pending) == pending;
        if has_settled || !self.is_followed(request) {
            self.unfinished = self.reader()?.flush_pending();
        }
        Ok(self.unfinished.pop())
    }

    /// Continues in the retained logs after the instance has been removed.
    fn follow_removal(&mut self, request: &Request) {
        match previous::by_id(&request.retained, self.instance.id) {
            Some(retained) => self.instance = retained,
            None => self.instance.removed = Some(Timestamp::default()),
        }
        self.reader = self.reader.take().filter(Reader::has_file);
        if let Some(reader) = &mut self.reader {
            reader.relocate(&self.instance.directory);
        }
    }
}

/// A log that is being surveyed.
struct Surveyed {
    log: Log,
    /// The time of the first matching line.
    first: Option<Timestamp>,
    matches: usize,
}

/// The first pass over the logs.
pub struct Survey {
    merged: MergedLogs,
    start: JobLogStart,
    waiting: Vec<InstanceLogs>,
    current: Option<Surveyed>,
}

impl Survey {
    /// Starts a survey of the current instances and of all retained logs.
    pub fn new(request: Request, current: Vec<InstanceLogs>, now: Timestamp) -> Self {
        let mut start = JobLogStart { at: now, ..JobLogStart::default() };
        start.instances.extend(current.iter().filter_map(|one| Some((one.name.clone(), one.job_among(&request.jobs)?.clone()))));
        // The retained logs are listed last, so an instance that is removed meanwhile is found among them.
        let all = current.into_iter().chain(previous::list(&request.retained));
        let by_id: BTreeMap<_, _> =
            all.filter(|one| one.job_among(&request.jobs).is_some()).map(|one| (one.id, one)).collect_map();
        let (queue, idle, known, tail) = Default::default();
        Self {
            merged: MergedLogs { request, queue, idle, known, tail },
            start,
            waiting: by_id.into_values().collect(),
            current: None,
        }
    }

    /// Does a part of the survey, and returns whether it is complete.
    pub fn step(&mut self) -> io::Result<bool> {
        let mut work = 0;
        while work < STEP_BYTES {
            let Some(surveyed) = &mut self.current else {
                let Some(instance) = self.waiting.pop() else { return Ok(true) };
                self.current = self.open(instance)?;
                work += OPEN_COST;
                continue;
            };
            let request = &self.merged.request;
            if surveyed.first.is_none() && surveyed.log.unfinished.is_empty() {
                surveyed.log.start = surveyed.log.reader()?.position().or(surveyed.log.start);
            }
            let line = surveyed.log.next_line(request)?;
            work += line.as_ref().map_or(0, |line| line.message.len()) + LINE_COST;
            if let Some(line) = line.as_ref().filter(|line| request.query.matches(line)) {
                surveyed.first.get_or_insert(line.at);
                surveyed.matches += 1;
            }
            if line.is_none() || surveyed.first.is_some() && request.query.tail.is_none() {
                self.current.take().map_or(Ok(()), |surveyed| self.close(surveyed))?;
            }
        }
        Ok(false)
    }

    fn open(&mut self, mut instance: InstanceLogs) -> io::Result<Option<Surveyed>> {
        let request = &self.merged.request;
        if instance.removed.is_none() && !instance.directory.exists() {
            instance = previous::by_id(&request.retained, instance.id).unwrap_or(instance);
        }
        let Some(mut log) = Log::select(request, instance) else { return Ok(None) };
        self.start.found += 1;
        self.merged.known.insert(log.instance.id);
        if log.instance.removed.zip(request.query.since).is_some_and(|(removed, since)| removed < since) {
            return Ok(None);
        }
        // Without a search, a log's last lines are found from its end.
        let query = LogQuery { tail: request.query.tail.filter(|_| request.query.grep.is_none()), ..LogQuery::default() };
        let mut reader = Reader::open(&log.instance.directory, &log.container, &query)?;
        log.end = reader.current_end();
        reader.set_end(log.end);
        log.reader = Some(reader);
        Ok(Some(Surveyed { log, first: None, matches: 0 }))
    }

    fn close(&mut self, Surveyed { mut log, first, matches }: Surveyed) -> io::Result<()> {
        let request = &self.merged.request;
        if first.is_none() && !log.is_followed(request) {
            return Ok(());
        }
        self.start.has_lines |= first.is_some();
        self.start.instances.insert(log.instance.name.clone(), log.job.clone());
        if request.query.tail.is_some() {
            *self.start.counts.entry(tail_key(&log.job, &log.instance.name)).or_default() += matches;
        }
        (log.reader, log.unfinished) = (None, Vec::new());
        if log.instance.removed.is_none() {
            // A log that is still written is opened at once, because a rotation could delete the file in which it starts.
            log.reader()?;
        }
        self.merged.queue.insert((first.unwrap_or_default(), log.instance.id), (log, None));
        Ok(())
    }

    /// Returns what the completed survey has found, and the merge of those logs.
    pub fn finish(mut self) -> (JobLogStart, MergedLogs) {
        self.merged.tail = TailFilter::new(&mut self.start.counts, self.merged.request.query.tail);
        (self.start, self.merged)
    }
}

/// The lines of several logs, in the order of their times.
pub struct MergedLogs {
    request: Request,
    /// The logs that may have more lines, by the time of their next line. That line is absent if it has not been read yet.
    queue: BTreeMap<(Timestamp, InstanceId), (Log, Option<LogLine>)>,
    /// The followed logs that have no more lines at the moment.
    idle: Vec<Log>,
    /// The instances whose logs have been or are being read.
    known: BTreeSet<InstanceId>,
    tail: TailFilter,
}

impl MergedLogs {
    /// Returns the next matching lines. There may be none although the logs have not been read to their ends.
    pub fn step(&mut self) -> io::Result<Vec<JobLogLine>> {
        let (mut lines, mut work) = (Vec::new(), 0);
        while work < STEP_BYTES
            && let Some((_, (mut log, line))) = self.queue.pop_first()
        {
            work += line.as_ref().map_or(0, |line| line.message.len()) + if log.reader.is_some() { LINE_COST } else { OPEN_COST };
            let InstanceLogs { id, name, .. } = &log.instance;
            if let Some(line) = line.filter(|line| self.request.query.matches(line) && self.tail.admits(&log.job, name)) {
                let server = self.request.server.clone();
                lines.push(JobLogLine { job: log.job.clone(), name: name.clone(), instance: *id, server, line });
            }
            match log.next_line(&self.request)? {
                Some(line) => {
                    self.queue.insert((line.at, log.instance.id), (log, Some(line)));
                }
                None if log.is_followed(&self.request) => self.idle.push(log),
                None => {}
            }
        }
        Ok(lines)
    }

    /// Whether every log has been read to its end.
    pub fn is_caught_up(&self) -> bool {
        self.queue.is_empty()
    }

    /// Makes the next steps read what has been written since, and the logs of new instances. Call it only after the stored lines
    /// have been read. `has_removals` says whether logs may have been retained since the last call, so that an instance which
    /// lived only between two calls is found.
    pub fn refresh(&mut self, mut instances: Vec<InstanceLogs>, has_removals: bool) {
        self.tail = TailFilter::default();
        if has_removals {
            instances.extend(previous::list(&self.request.retained));
            let existing: BTreeSet<InstanceId> = instances.iter().map(|one| one.id).collect();
            self.known.retain(|id| existing.contains(id));
        }
        let mut logs = std::mem::take(&mut self.idle);
        for instance in instances {
            if !self.known.contains(&instance.id)
                && let Some(log) = Log::select(&self.request, instance)
            {
                self.known.insert(log.instance.id);
                logs.push(log);
            }
        }
        for mut log in logs {
            log.end = None;
            if let Some(reader) = &mut log.reader {
                reader.set_end(None);
            }
            self.queue.insert((Timestamp::default(), log.instance.id), (log, None));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::name;
    use std::{fs, io::Write as _};

    struct Server(tempfile::TempDir);

    impl Server {
        fn instance(&self, id: u64, display: &str) -> InstanceLogs {
            let directory = self.0.path().join(id.to_string());
            fs::create_dir(&directory).unwrap();
            InstanceLogs {
                id: InstanceId(id),
                name: display.to_owned(),
                run_of: None,
                main_container: None,
                directory,
                removed: None,
            }
        }

        fn remove(&self, instance: &InstanceLogs) {
            previous::retain(&self.0.path().join("former"), instance, Timestamp(1_000_000)).unwrap();
        }

        fn open(&self, query: JobLogQuery, current: &[&InstanceLogs]) -> (JobLogStart, MergedLogs) {
            let request = Request { jobs: vec![name("web")], query, server: name("s1"), retained: self.0.path().join("former") };
            let mut survey = Survey::new(request, current.iter().copied().cloned().collect(), Timestamp(0));
            while !survey.step().unwrap() {}
            survey.finish()
        }
    }

    fn write(instance: &InstanceLogs, file: &str, times: impl IntoIterator<Item = u64>) {
        let text: Vec<String> = times.into_iter().map(|at| format!("{{\"t\":{at},\"m\":\"line {at}.\"}}\n")).collect();
        let mut file = fs::File::options().create(true).append(true).open(instance.directory.join(file)).unwrap();
        file.write_all(text.concat().as_bytes()).unwrap();
    }

    fn times(merged: &mut MergedLogs) -> Vec<u64> {
        let mut all = Vec::new();
        while !merged.is_caught_up() {
            all.extend(merged.step().unwrap().iter().map(|one| one.line.at.0));
        }
        all
    }

    #[test]
    fn current_and_removed_instances_are_merged_and_filtered() {
        let server = Server(tempfile::tempdir().unwrap());
        let [old, new, second, other] =
            [(1, "web/1"), (2, "web/1"), (3, "web/2"), (4, "db/1")].map(|(id, n)| server.instance(id, n));
        write(&old, "main.log.1", [1, 3]);
        write(&old, "main.log", [5, 17]);
        write(&new, "main.log", [7, 19]);
        write(&second, "main.log", [2, 4, 12]);
        write(&other, "main.log", [6]);
        server.remove(&old);
        let read = |tail, since: u64, grep: Option<&str>| {
            let query = JobLogQuery { tail, since: Some(Timestamp(since)), grep: grep.map(str::to_owned), ..Default::default() };
            let (start, mut merged) = server.open(query, &[&new, &second, &other]);
            let times = times(&mut merged);
            assert!(start.found == 3 && (tail.is_none() || start.counts.values().sum::<usize>() == times.len()), "{start:?}");
            times
        };
        assert_eq!(read(None, 0, None), [1, 2, 3, 4, 5, 7, 12, 17, 19]);
        assert_eq!(read(None, 5, None), [5, 7, 12, 17, 19]);
        assert_eq!(read(None, 0, Some("7.")), [7, 17]);
        assert_eq!(read(Some(2), 0, None), [4, 12, 17, 19]);
        assert_eq!(read(Some(2), 0, Some("line 1")), [12, 17, 19]);
        assert!(read(Some(0), 0, None).is_empty() && read(None, 0, Some("l.ne")).is_empty());
    }

    #[test]
    fn a_long_search_takes_several_steps_and_removed_logs_are_opened_one_by_one() {
        let server = Server(tempfile::tempdir().unwrap());
        for id in 0..30 {
            let instance = server.instance(id, "web/1");
            write(&instance, "main.log", id * 500..(id + 1) * 500);
            server.remove(&instance);
        }
        let (_, mut merged) = server.open(JobLogQuery::default(), &[]);
        let first = merged.step().unwrap().len();
        assert!(first > 0 && merged.queue.values().filter(|(log, _)| log.reader.is_some()).count() <= 1);
        assert!(times(&mut merged).into_iter().eq(first as u64..15_000) && first < 15_000);
    }

    #[test]
    fn following_loses_no_line_of_an_instance_that_is_removed_or_lives_briefly() {
        let server = Server(tempfile::tempdir().unwrap());
        let first = server.instance(1, "web/1");
        write(&first, "main.log", [1, 2]);
        let (_, mut merged) = server.open(JobLogQuery { follow: true, tail: Some(1), ..Default::default() }, &[&first]);
        write(&first, "main.log", [3]);
        assert_eq!(times(&mut merged), [2]);
        fs::rename(first.directory.join("main.log"), first.directory.join("main.log.1")).unwrap();
        write(&first, "main.log", [4]);
        let [brief, next] = [2, 3].map(|id| server.instance(id, "web/1"));
        write(&brief, "main.log", [5]);
        write(&next, "main.log", [6]);
        server.remove(&first);
        server.remove(&brief);
        merged.refresh(vec![next.clone()], true);
        assert_eq!(times(&mut merged), [3, 4, 5, 6]);
        let mut file = fs::File::options().append(true).open(next.directory.join("main.log")).unwrap();
        file.write_all(b"{\"t\":7,\"m\":\"Sure? \",\"p\":true}\n").unwrap();
        let polls = [(); 3].map(|()| {
            merged.refresh(vec![next.clone()], true);
            times(&mut merged)
        });
        assert_eq!(polls, [vec![], vec![7], vec![]], "a prompt is sent once it has stopped growing");
    }
}
