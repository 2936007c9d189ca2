//! Counts the responses of sites from the log that each web server writes to its shared memory.
//!
//! The lines that have been counted are replaced by a hole. That frees their memory and marks where to continue, while Nginx keeps
//! appending to the same file, also across reloads.

use super::{samples::SAMPLE_INTERVAL, store::Rows};
use crate::engine::context::AgentContext;
use base::{env::next_tick, rooted_dir::Root, supervise::Scope, sync::IgnorePoison as _};
use model::{
    InstanceId,
    network::site_visits::Visitors,
    object::{ObjectKind, ObjectRef},
    project::ProjectId,
    report::history::{RESPONSE_LOG, Row, SITES_COUNTED, WEBSERVER_FILE},
    spec::{ProjectedFile, Source},
};
use nix::{
    errno::Errno,
    fcntl::{FallocateFlags, OFlag, fallocate},
    unistd::{Whence, lseek},
};
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufRead as _, BufReader, Read as _},
    path::Path,
    sync::Arc,
    time::Duration,
};

/// How often the logs are read while they grow quickly, and how often otherwise.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
const QUIET_INTERVAL: Duration = Duration::from_secs(5);
/// The most bytes that are read from one log at a time. The web server empties a log of half this size itself.
const READ_BYTES_MAX: u64 = 64 << 20;
/// The most bytes that are taken as one line. Up to a page of zeros precedes the first one.
const LINE_BYTES_MAX: u64 = 128 << 10;
/// The longest stored name of a site.
const NAME_BYTES_MAX: usize = 270;
/// The most sites that are counted in one reading of a log.
const SITES_MAX: usize = 2_048;
/// The number of responses in one reading from which the logs count as growing.
const BUSY_RESPONSES: u32 = 1_000;
/// The longest latency that is believed, in seconds.
const LATENCY_MAX: f64 = 1e7;
/// The status with which Nginx logs a request whose client left before the response began.
const CLIENT_LEFT: &str = "499";
/// The seconds from which a wait counts. A visitor that leaves earlier has changed its mind. It is just below a timeout of 2 s.
const LONG_WAIT: f64 = 1.9;
/// The most sites whose visitors are kept for the manager, which may not ask for a long time.
const VISITED_SITES_MAX: usize = 4 * SITES_MAX;

/// The responses of one site.
#[derive(Debug, Default, PartialEq)]
struct Tally {
    responses: u32,
    visitors: Visitors,
    seconds: f64,
    slowest: f64,
}

/// Reads the logs between samples, so that they stay small, until shutdown.
pub async fn run(ctx: Arc<AgentContext>) -> Result<(), String> {
    loop {
        let own = Arc::clone(&ctx);
        let interval = match web_servers(&ctx).is_empty() {
            true => SAMPLE_INTERVAL,
            false if Scope::blocking(move || collect(&own)).await? >= BUSY_RESPONSES => BUSY_INTERVAL,
            false => QUIET_INTERVAL,
        };
        tokio::time::sleep_until(next_tick(interval)).await;
    }
}

/// Adds the new lines of all logs to the responses that wait for the next sample, and returns their number.
pub fn collect(ctx: &AgentContext) -> u32 {
    let mut count = 0;
    for (id, project) in web_servers(ctx) {
        let Ok(root) = ctx.drivers.inspect.root_directory(id, None) else { continue };
        // The lock also keeps two readers from counting the same lines.
        let mut rows = ctx.history.responses.lock().ignore_poison();
        match drain(&root) {
            Ok(sites) => {
                count += sites.values().map(|tally| tally.responses).sum::<u32>();
                add_visitors(&mut ctx.history.visitors.lock().ignore_poison(), project, &sites);
                add(&mut rows, project, sites);
            }
            Err(error) => tracing::debug!(%id, %error, "cannot read a web server's responses"),
        }
    }
    count
}

/// Returns the outcomes of each site's requests since the last call.
pub fn take_visitors(ctx: &AgentContext) -> BTreeMap<String, Visitors> {
    collect(ctx);
    std::mem::take(&mut *ctx.history.visitors.lock().ignore_poison())
}

/// Returns the running web servers with their projects. Users cannot give a container a generated file.
fn web_servers(ctx: &AgentContext) -> Vec<(InstanceId, ProjectId)> {
    let is_marker = |file: &ProjectedFile| matches!(file.from, Source::Rendered(_)) && file.path.ends_with(WEBSERVER_FILE);
    let state = ctx.lock();
    let has_marker = |template: &model::spec::PodTemplate| template.containers.iter().flat_map(|one| &one.files).any(is_marker);
    if !state.assignment.iter().flat_map(|assignment| assignment.templates.values()).any(|template| has_marker(template)) {
        return Vec::new();
    }
    let running = state.pods.iter().filter(|(_, pod)| pod.is_up()).filter_map(|(id, _)| Some((*id, state.desired(*id)?)));
    let own = running.filter(|(_, desired)| has_marker(desired.template));
    own.map(|(id, desired)| (id, ProjectId::of(&desired.pod.display))).collect()
}

/// Returns the stored name of a site in the log of a project's web server. Only one of the default project can have sites of other
/// projects.
fn stored_name(project: ProjectId, logged: &str) -> Option<String> {
    // Nginx knows the site for all host names by a regular expression.
    let name = logged.replace("~^", "*");
    if project.is_default() { Some(name) } else { project.qualify(&name).ok() }
}

fn add_visitors(all: &mut BTreeMap<String, Visitors>, project: ProjectId, sites: &BTreeMap<String, Tally>) {
    for (name, tally) in sites {
        if let Some(name) = stored_name(project, name).filter(|name| all.len() < VISITED_SITES_MAX || all.contains_key(name)) {
            all.entry(name).or_default().include(tally.visitors);
        }
    }
}

/// Adds the counts of a project's web server.
fn add(rows: &mut Rows, project: ProjectId, sites: BTreeMap<String, Tally>) {
    rows.entry(SITES_COUNTED.to_owned()).or_default();
    for (name, tally) in sites {
        let Some(name) = stored_name(project, &name) else { continue };
        let errors = tally.visitors.lost();
        let cells = vec![(tally.responses as f32, 0.0), (errors as f32, 0.0), (tally.seconds as f32, tally.slowest as f32)];
        rows.entry(ObjectRef::new(ObjectKind::Site, name).path()).or_default().add(&Row { cells, ..Row::default() });
    }
}

/// Counts and removes the complete lines of the log in a container's root directory.
fn drain(root: &Path) -> io::Result<BTreeMap<String, Tally>> {
    let flags = OFlag::O_RDWR | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_NOCTTY;
    let file = File::from(Root::open(root)?.open_in(Path::new(RESPONSE_LOG), flags)?);
    if !file.metadata()?.is_file() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let (mut sites, mut line) = (BTreeMap::new(), Vec::new());
    let start = match lseek(&file, 0, Whence::SeekData) {
        Err(Errno::ENXIO) => return Ok(sites),
        found => found?,
    };
    let (mut reader, mut end) = (BufReader::new((&file).take(READ_BYTES_MAX)), start);
    while (&mut reader).take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? as u64 == LINE_BYTES_MAX || line.ends_with(b"\n") {
        end += line.len() as i64;
        count_line(&mut sites, &line);
        line.clear();
    }
    if end > start {
        fallocate(&file, FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, end)?;
    }
    Ok(sites)
}

/// Counts one line, unless it is malformed or names no site.
fn count_line(sites: &mut BTreeMap<String, Tally>, line: &[u8]) -> Option<()> {
    let mut fields = str::from_utf8(line).ok()?.trim_start_matches('\0').trim_ascii_end().split(' ');
    let name = fields.next().filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()))?;
    let (status, whole) = (fields.next()?, fields.next()?);
    // The time until the headers leaves out the length of a download or a WebSocket. After a retry it would also leave out the
    // failed attempts.
    let headers = fields.next_back()?;
    let time = if headers == "-" || fields.next().is_some() && status != "101" { whole } else { headers };
    let seconds: f64 = time.parse().ok().filter(|own| (0.0..LATENCY_MAX).contains(own))?;
    if sites.len() < SITES_MAX && !sites.contains_key(name) {
        sites.insert(name.to_owned(), Tally::default());
    }
    let tally = sites.get_mut(name)?;
    tally.responses += 1;
    tally.visitors.include(outcome(status, whole.parse().unwrap_or(seconds), headers.parse().ok()));
    tally.seconds += seconds;
    tally.slowest = tally.slowest.max(seconds);
    Some(())
}

/// Classifies a request by its status, its whole time, and the time until a backend's headers arrived, if they did.
fn outcome(status: &str, whole: f64, headers: Option<f64>) -> Visitors {
    let (is_failed, has_left) = (status.starts_with('5'), status == CLIENT_LEFT);
    // A body that took long may have stalled until the visitor left, so it does not show that the site works.
    let is_complete = headers.is_some_and(|headers| whole - headers < LONG_WAIT);
    Visitors {
        answered: u32::from(is_complete && !is_failed && !has_left),
        failed: u32::from(is_failed),
        abandoned: u32::from(has_left && whole >= LONG_WAIT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, io::Write as _, os::unix::fs::MetadataExt as _};

    fn log() -> (tempfile::TempDir, File) {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("dev/shm")).unwrap();
        let file = File::options().create(true).append(true).open(root.path().join("dev/shm/responses")).unwrap();
        (root, file)
    }

    #[test]
    fn each_line_is_counted_once_and_then_takes_no_space() {
        let (root, mut file) = log();
        let count = || drain(root.path()).unwrap().get("a.example").map_or(0, |tally| tally.responses);
        write!(file, "{}a.exam", "a.example 200 0.001 0.001\n".repeat(10_000)).unwrap();
        assert_eq!([count(), count()], [10_000, 0]);
        assert!(file.metadata().unwrap().blocks() <= 128);
        writeln!(file, "ple 200 0.001 0.001").unwrap();
        assert_eq!(count(), 1);
        file.set_len(0).unwrap();
        writeln!(file, "a.example 200 0.001 0.001").unwrap();
        assert_eq!([count(), count()], [1, 0]);
    }

    #[test]
    fn retries_websockets_and_malformed_lines_do_not_distort_the_latency() {
        let (root, mut file) = log();
        let valid = "a 101 3600.000 0.250\na 200 9.000 -, 0.500\na 504 2.000 -\na 499 0.000 - : -\n";
        write!(file, "{}\n 404 0.000 -\na 200 NaN inf\na 200\n{valid}", "x".repeat(300_000)).unwrap();
        let visitors = Visitors { failed: 1, ..Visitors::default() };
        let expected = Tally { responses: 4, visitors, seconds: 11.25, slowest: 9.0 };
        assert_eq!(drain(root.path()).unwrap(), [("a".to_owned(), expected)].into());
    }

    #[test]
    fn a_visitor_that_waited_in_vain_counts_and_the_web_servers_own_answers_do_not() {
        let (root, mut file) = log();
        writeln!(file, "a 200 0.010 0.009\na 499 3.001 -\na 499 0.200 -\na 301 0.000 -\na 200 5.000 0.001").unwrap();
        assert_eq!(drain(root.path()).unwrap()["a"].visitors, Visitors { answered: 1, failed: 0, abandoned: 1 });
    }

    #[test]
    fn the_web_server_of_a_project_counts_only_for_that_project() {
        let (mut rows, sites) = (Rows::new(), ["~^", "0pbbbbbb--b"].map(|name| (name.to_owned(), Tally::default())));
        add(&mut rows, ProjectId::of("0paaaaaa--ws"), sites.into());
        assert_eq!(Vec::from_iter(rows.keys()), ["site/0paaaaaa--*", SITES_COUNTED]);
    }
}
