//! A sandbox with several managers, and the faults that the tests inject into it.

use super::http::ApiSocket;
use api::{
    InstanceId,
    cluster::managers::status::{ClusterStatus, MemberState},
    path,
    view::JobView,
};
use lab::{Lab, OUTSIDE, Output, Process, RootFs, command_line::words, eventually, eventually_some, is_long};
use nix::sys::signal::Signal;
use serde::de::DeserializeOwned;
use std::{collections::BTreeMap, time::Duration};

/// A generous timeout for any step on a loaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for one request. It is longer than a follower holds a request during an election.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
pub const MANAGERS: [&str; 3] = ["s1", "s2", "s3"];
/// The server that is no manager in a cluster of four.
pub const WORKER: &str = "s4";
/// The arguments of `job add` for web servers on port 8090 of every server.
pub const SITE: &str = "--name site --stop-timeout 100ms -p 8090:80 --health-http 80/ -- /bin/httpd -f -p 80 -h /www";

/// A lab that prints each server's view of the cluster if the test fails.
pub struct Cluster {
    pub lab: Lab,
}

/// Returns the two managers other than `manager`.
pub fn others(manager: &str) -> [&'static str; 2] {
    MANAGERS.into_iter().filter(|other| *other != manager).collect::<Vec<_>>().try_into().unwrap()
}

/// Prints a duration, and compares it with its limit in the long form of a test.
#[track_caller]
pub fn check_duration(what: &str, took: Duration, limit_seconds: u64) {
    eprintln!("{what}: {took:.2?}");
    assert!(!is_long() || took <= Duration::from_secs(limit_seconds), "{what}: {took:?}, over {limit_seconds} s");
}

impl Cluster {
    /// Starts `servers` servers, of which the first three are managers, and imports the image `tiny`.
    pub fn up(servers: u16) -> Self {
        let cluster = Self { lab: Lab::up_with(servers, &["--managers", "3"]) };
        cluster.leader(&MANAGERS);
        cluster.lab.import("tiny", RootFs::tiny());
        cluster
    }

    pub fn socket(&self, server: &str) -> ApiSocket {
        ApiSocket { path: self.lab.socket(server), timeout: REQUEST_TIMEOUT }
    }

    /// Runs a `roost` command line on a server.
    #[track_caller]
    pub fn run(&self, server: &str, line: &str) -> Output {
        self.lab.command_on(server, &words(line)).run()
    }

    #[track_caller]
    pub fn ok(&self, server: &str, line: &str) -> Output {
        self.run(server, line).assert_code(0)
    }

    /// Runs any program on a server. Its arguments cannot contain spaces.
    #[track_caller]
    pub fn exec(&self, server: &str, line: &str) -> Output {
        self.lab.exec_on(server, &words(line)).run()
    }

    /// Runs `roost sandbox` with a verb such as `kill` or `start`.
    #[track_caller]
    pub fn sandbox(&self, verb: &str, server: &str) {
        self.lab.sandbox(&[verb, server]).run().assert_code(0);
    }

    /// Returns the body of a successful response that is not stale.
    pub fn try_get<T: DeserializeOwned>(&self, server: &str, path: &str) -> Option<T> {
        let response = self.socket(server).get(path).filter(|response| response.status == 200 && !response.is_stale)?;
        Some(serde_json::from_value(response.body).unwrap())
    }

    #[track_caller]
    pub fn get<T: DeserializeOwned>(&self, server: &str, path: &str) -> T {
        eventually_some(TIMEOUT, &format!("{path} through {server}"), || self.try_get(server, path))
    }

    /// Returns what `roost cluster status` prints on a server.
    #[track_caller]
    pub fn status(&self, server: &str) -> ClusterStatus {
        eventually_some(TIMEOUT, "the status", || serde_json::from_str(&self.run(server, "cluster status -o json").stdout).ok())
    }

    /// Waits until no change of the members is pending, and the cluster would survive this number of failures.
    #[track_caller]
    pub fn wait_until_tolerates(&self, server: &str, failures: u32) {
        eventually(TIMEOUT, &format!("the cluster tolerates {failures} failures"), || {
            let status = self.status(server);
            status.leader.is_some() && status.pending.is_none() && status.tolerated_failures == failures
        });
    }

    /// Waits until these members vote and agree that one of them leads. Returns that one.
    #[track_caller]
    pub fn leader(&self, members: &[&'static str]) -> &'static str {
        let seen_by = |server: &str| {
            let status: ClusterStatus = self.try_get(server, path::CLUSTER_STATUS)?;
            let own = status.members.iter().find(|member| member.server.as_str() == server)?;
            let votes = matches!(own.state, MemberState::Leader | MemberState::Follower);
            let leader = status.leader.filter(|_| votes)?;
            members.iter().copied().find(|member| *member == leader.as_str())
        };
        eventually_some(TIMEOUT, &format!("{members:?} agree on a leader"), || {
            seen_by(members[0]).filter(|leader| members[1..].iter().all(|member| seen_by(member) == Some(*leader)))
        })
    }

    /// Stores a number in a config, and repeats the request until it is acknowledged.
    #[track_caller]
    pub fn write(&self, server: &str, config: &str, value: u64) {
        eventually(TIMEOUT, &format!("a write through {server}"), || {
            self.socket(server).write(config, value, None).is_some_and(|response| response.status == 200)
        });
    }

    /// Returns the number in a config, or 0 if the config does not exist.
    #[track_caller]
    pub fn read(&self, server: &str, config: &str) -> u64 {
        eventually_some(TIMEOUT, &format!("a read through {server}"), || self.socket(server).read(config)).value
    }

    /// Adds the job `site` with a count and flags, and waits until its port answers on s1.
    #[track_caller]
    pub fn add_site(&self, arguments: &str) {
        self.ok("s1", &format!("job add tiny {arguments} {SITE}"));
        self.wait_for_page("s1", 8090);
    }

    #[track_caller]
    pub fn wait_for_page(&self, server: &str, port: u16) {
        let url = format!("http://{}:{port}/", self.lab.address(server));
        eventually(TIMEOUT, &url, || self.exec(OUTSIDE, &format!("curl -sf --noproxy * --max-time 2 {url}")).text() == "tiny");
    }

    /// Waits until all instances of a job are reported as running. Returns the process id of each.
    #[track_caller]
    pub fn instances(&self, server: &str, job: &str) -> BTreeMap<InstanceId, u32> {
        eventually_some(TIMEOUT, &format!("{job} runs"), || {
            let job: JobView = self.try_get(server, &format!("/v1/jobs/{job}"))?;
            let all: Option<BTreeMap<_, _>> = job.instances.iter().map(|one| one.id.zip(one.pid)).collect();
            all.filter(|_| job.running == job.spec.count)
        })
    }

    /// Returns a server's manager and etcd, as far as they run.
    pub fn control_plane(&self, server: &str) -> Vec<Process> {
        self.lab.processes(server).into_iter().filter(|process| process.is_roost("manager") || process.is_store()).collect()
    }

    /// Sends a signal to a server's manager and etcd.
    pub fn signal(&self, server: &str, signal: Signal) {
        self.control_plane(server).iter().for_each(|process| process.try_signal(signal));
    }

    /// Drops all packets between `server` and `peers`, until [`Self::reconnect`].
    #[track_caller]
    pub fn partition(&self, server: &str, peers: &[&str]) {
        let peers = peers.iter().map(|peer| self.lab.address(peer).to_string()).collect::<Vec<_>>().join(", ");
        let chain = |hook: &str, field: &str| {
            format!("chain {hook} {{ type filter hook {hook} priority -10; ip {field} {{ {peers} }} drop; }};")
        };
        let table = format!("table ip partition {{ {} {} }}", chain("input", "saddr"), chain("output", "daddr"));
        self.lab.exec_on(server, &words("nft -f -")).stdin(table).run().assert_code(0);
    }

    #[track_caller]
    pub fn reconnect(&self, server: &str) {
        self.exec(server, "nft delete table ip partition").assert_code(0);
    }

    /// Checks that a manager marks its reads as stale, and refuses a write with the remedy.
    #[track_caller]
    pub fn assert_no_quorum(&self, manager: &str) {
        eventually(TIMEOUT, "the manager knows no leader", || self.status(manager).leader.is_none());
        eventually(TIMEOUT, "reads are marked as stale", || {
            self.socket(manager).get(path::JOBS).is_some_and(|response| response.status == 200 && response.is_stale)
        });
        let out = self.lab.command_on(manager, &words("config add refused")).stdin("1").run().assert_code(8);
        assert!(out.stderr.contains("no quorum") && out.stderr.contains("roost cluster recover"), "{out}");
        check_duration("refusal of a write", out.elapsed, 3);
    }

    /// Waits until `manager` alone runs a control plane, without etcd, and `former` pass their requests to it.
    #[track_caller]
    pub fn assert_only_manager(&self, manager: &'static str, former: &[&str]) {
        self.leader(&[manager]);
        eventually(TIMEOUT, "the manager runs no etcd", || !self.control_plane(manager).iter().any(Process::is_store));
        for server in former {
            eventually(TIMEOUT, &format!("{server} runs no manager and no etcd"), || self.control_plane(server).is_empty());
            let status: ClusterStatus = self.get(server, path::CLUSTER_STATUS);
            assert_eq!(status.leader.unwrap().as_str(), manager);
        }
        eventually(TIMEOUT, "one member is left", || self.status(manager).members.len() == 1);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for server in self.lab.servers() {
                let status = self.socket(&server).get(path::CLUSTER_STATUS).map(|response| response.body);
                eprintln!("{server} status: {}", status.unwrap_or_default());
            }
        }
    }
}
