//! The API handler that reads the request counters of load balancers and web servers. It starts no process, because the manager
//! calls it once a second.

use super::AppState;
use crate::engine::context::AgentContext;
use axum::extract::State;
use base::{rooted_dir::Root, supervise::Scope};
use futures_util::future::join_all;
use healthcheck::http::{self as client, Line};
use model::{
    InstanceId, Name,
    network::request_counters::{CounterQuery, CounterReadings, CounterSource, Counters, nginx_counter_file},
    path::STATISTICS_PORT,
};
use nix::{
    errno::Errno,
    fcntl::{FallocateFlags, OFlag, fallocate},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io,
    net::Ipv4Addr,
    os::unix::fs::MetadataExt as _,
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::time::timeout;
use wire::server::{Body, Json};

/// How long one proxy may take. It is shorter than the manager's timeout, so that a stuck proxy does not hide the others.
const READ_TIMEOUT: Duration = Duration::from_millis(700);
/// The maximum size of HAProxy's statistics. A backend takes about 400 bytes, and a balancer has at most 4,095.
const STATISTICS_BYTES_MAX: usize = 4 << 20;
/// The number of 512-byte blocks that a counter file may occupy before its content is discarded.
const COUNTER_BLOCKS_MAX: u64 = 128;

/// Handles `POST /v1/requests`: returns the counters of each named proxy that runs and answers.
pub async fn read(State(ctx): AppState, Body(query): Body<CounterQuery>) -> Json<CounterReadings> {
    let ctx = &ctx;
    let readings = query.into_iter().map(|(id, source)| async move {
        match timeout(READ_TIMEOUT, read_proxy(ctx, id, source)).await.unwrap_or_else(|_| Err("it did not answer".to_owned())) {
            Ok(counters) => Some((id, counters)),
            Err(why) => {
                tracing::debug!(%id, why, "cannot read a proxy's request counters");
                None
            }
        }
    });
    Json(join_all(readings).await.into_iter().flatten().collect())
}

async fn read_proxy(ctx: &AgentContext, id: InstanceId, source: CounterSource) -> Result<Counters, String> {
    let address = running_address(ctx, id).ok_or("it does not run")?;
    match source {
        CounterSource::Haproxy => read_haproxy(address).await,
        CounterSource::Nginx(jobs) => {
            let inspect = Arc::clone(&ctx.drivers.inspect);
            Scope::blocking(move || {
                let root = inspect.root_directory(id, None).map_err(|error| error.message)?;
                read_nginx(&root, &jobs).map_err(|error| error.to_string())
            })
            .await?
        }
    }
}

fn running_address(ctx: &AgentContext, id: InstanceId) -> Option<Ipv4Addr> {
    let state = ctx.lock();
    state.pods.get(&id).filter(|pod| pod.is_up())?;
    Some(state.desired(id)?.pod.address)
}

async fn read_haproxy(address: Ipv4Addr) -> Result<Counters, String> {
    let stream = wire::transport::connect((address, STATISTICS_PORT).into()).await.map_err(|error| error.to_string())?;
    let request = client::request(Line { method: "GET", target: "/;csv" }, &[("Host", "localhost")], &BTreeMap::new(), "")?;
    let response = client::send(Box::new(stream), request, STATISTICS_BYTES_MAX).await?;
    if response.status.is_success() { Ok(parse_statistics(&response.body)) } else { Err(format!("status {}", response.status)) }
}

/// Returns the number of sessions of each `server` line from HAProxy's CSV statistics. In HTTP mode each request is a session, and
/// HAProxy's own checks are none. The columns are `pxname`, `svname` and, six further on, `stot` (management guide, 9.1).
fn parse_statistics(csv: &str) -> Counters {
    let server = |line: &str| {
        let mut columns = line.strip_prefix("servers,")?.split(',');
        let name = columns.next().filter(|name| *name != "BACKEND")?;
        Some((name.to_owned(), columns.nth(5)?.parse::<u64>().ok()?))
    };
    csv.lines().filter_map(server).collect()
}

fn read_nginx(root: &Path, jobs: &BTreeSet<Name>) -> io::Result<Counters> {
    let root = Root::open(root)?;
    jobs.iter().map(|job| Ok((job.to_string(), read_counter_file(&root, job)?))).collect()
}

/// Returns the length of a job's counter file, and frees the file's memory without changing that length. The file is missing until
/// Nginx has loaded a configuration that counts the job.
fn read_counter_file(root: &Root, job: &Name) -> io::Result<u64> {
    let flags = OFlag::O_WRONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_NOCTTY;
    let file = match root.open_in(Path::new(&nginx_counter_file(job)), flags) {
        Err(Errno::ENOENT) => return Ok(0),
        opened => File::from(opened?),
    };
    let found = file.metadata()?;
    if found.is_file() && found.blocks() > COUNTER_BLOCKS_MAX {
        let mode = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
        fallocate(&file, mode, 0, found.len().try_into().map_err(io::Error::other)?)?;
    }
    Ok(found.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::name;
    use std::fs;

    #[test]
    fn only_the_backend_servers_of_haproxy_are_counted() {
        let csv = "# pxname,svname,qcur,qmax,scur,smax,slim,stot,bin\nstatistics,FRONTEND,,,1,1,9,70,0\nclients,FRONTEND,,,0,1,9,2,0\n\
                   servers,10.0.1.2:80,0,0,0,1,,31,999\nservers,backup:127.5.6.7:8406,0,0,0,1,,4,9\nservers,BACKEND,0,0,0,1,9,35,0\n";
        let expected = [("10.0.1.2:80".to_owned(), 31), ("backup:127.5.6.7:8406".to_owned(), 4)];
        assert_eq!(parse_statistics(csv), Counters::from(expected));
    }

    #[test]
    fn a_counter_file_keeps_its_length_and_loses_its_content() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("dev/shm/requests.web");
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, vec![b'\n'; 1_000_000]).unwrap();
        let jobs = [name("web"), name("new")].into();
        for _ in 0..2 {
            let expected = [("new".to_owned(), 0), ("web".to_owned(), 1_000_000)];
            assert_eq!(read_nginx(root.path(), &jobs).unwrap(), Counters::from(expected));
            assert!(fs::metadata(&file).unwrap().blocks() <= COUNTER_BLOCKS_MAX);
        }
    }

    #[test]
    fn a_link_in_place_of_a_counter_file_is_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let (other, content) = (root.path().join("other"), vec![b'x'; 1_000_000]);
        fs::create_dir_all(root.path().join("dev/shm")).unwrap();
        fs::write(&other, &content).unwrap();
        std::os::unix::fs::symlink("../../other", root.path().join("dev/shm/requests.web")).unwrap();
        assert!(read_nginx(root.path(), &[name("web")].into()).is_err());
        assert!(fs::read(&other).unwrap() == content);
    }
}
