//! Tests the loss of the leader's server. Sites must go on serving, and nothing that users have stored may depend on that server.

use super::fixture::{Cluster, MANAGERS, TIMEOUT, others};
use api::{
    cluster::{access::Link, server::Liveness},
    path,
    plan::RolloutState,
    report::Health,
    view::{JobView, PropagationStatus, ServerView},
};
use lab::{Client, OUTSIDE, Output, RequestLoop, Requests, RootFs, command_line::words, eventually, eventually_some, is_long};
use serde_json::Value;
use std::{
    fs,
    net::SocketAddr,
    ops::Range,
    sync::mpsc,
    time::{Duration, Instant},
};

const EVENTS: &str = "events --filter secret=word -o json";
const ENDPOINT: &str = "endpoint-serve --address 127.0.0.2 --node agent --clients 10.0.0.0/8";

/// Runs a command outside the cluster, with the saved context.
pub fn laptop(cluster: &Cluster, line: &str) -> Output {
    let command = cluster.lab.command_on(OUTSIDE, &words(line)).env("ROOST_CONTEXT", "");
    command.env("XDG_CONFIG_HOME", cluster.lab.files().to_str().unwrap()).run()
}

/// Saves an administrator's context and the CA's certificate. Returns the token.
pub fn add_context(cluster: &Cluster) -> String {
    let link = cluster.ok("s1", "token create --role admin --link");
    laptop(cluster, &format!("context add {}", link.text())).assert_code(0);
    fs::write(cluster.lab.files().join("ca.crt"), cluster.ok("s1", "context ca").stdout).unwrap();
    link.text().parse::<Link>().unwrap().token
}

/// Pushes the image `team/page:<tag>` to the registry's port on a manager. Its file `/tag` has the tag.
pub fn push(cluster: &Cluster, manager: &str, token: &str, tag: &str) {
    RootFs::tiny().file("tag", tag).write(&cluster.lab.files().join("page.tar"));
    let files = cluster.lab.files().display();
    let copy = format!("skopeo --insecure-policy copy --dest-cert-dir {files} --dest-creds token:{token}");
    let target = format!("docker://{}:{}/team/page:{tag}", cluster.lab.address(manager), path::REGISTRY_PORT);
    cluster.exec(OUTSIDE, &format!("{copy} tarball:{files}/page.tar {target}")).assert_code(0);
}

/// Repeats a request to the discovery endpoint on `server` until it succeeds.
#[track_caller]
fn consul(cluster: &Cluster, server: &str, flags: &str, route: &str) -> Value {
    let curl = format!("curl -sf --noproxy * --max-time 10 {flags} http://127.0.0.2:8500/v1/{route}");
    eventually_some(TIMEOUT, route, || serde_json::from_str(&cluster.exec(server, &curl).stdout).ok())
}

/// Paces a load. The short forms send fewer requests, because the web server starts a process for each.
fn pause_between_requests() {
    std::thread::sleep(Duration::from_millis(if is_long() { 10 } else { 40 }));
}

pub fn start_load(cluster: &Cluster, servers: &[&str]) -> RequestLoop {
    start_load_on(cluster, servers, 8090)
}

fn start_load_on(cluster: &Cluster, servers: &[&str], port: u16) -> RequestLoop {
    let targets: Vec<SocketAddr> = servers.iter().map(|server| (cluster.lab.address(server), port).into()).collect();
    Requests::start_with(&cluster.lab.netns(OUTSIDE), move |attempt| {
        pause_between_requests();
        let target = targets[attempt as usize % targets.len()];
        Client::get(target).map(Some).map_err(|error| format!("{target}: {error}"))
    })
}

/// The times at which the requests of a load were sent, and whether they succeeded.
type Attempts = mpsc::Receiver<(Instant, Result<String, String>)>;

/// Sends requests to the site through `server`, and records every result.
fn start_recorded_load(cluster: &Cluster, server: &str) -> (RequestLoop, Attempts) {
    let (target, (sender, attempts)) = ((cluster.lab.address(server), 8090).into(), mpsc::channel());
    let load = Requests::start_with(&cluster.lab.netns(OUTSIDE), move |_| {
        pause_between_requests();
        let (sent, result) = (base::env::instant(), Client::get(target).map_err(|error| format!("{target}: {error}")));
        sender.send((sent, result)).map(|()| None).map_err(|error| error.to_string())
    });
    (load, attempts)
}

/// Checks every request until `successes` have succeeded after the window. Within it, a request may reach an instance on the dead
/// server. No other request may fail.
fn check_attempts(attempts: &Attempts, window: &Range<Instant>, successes: u64) {
    let (mut failures, mut successes_afterwards, length) = (Vec::new(), 0, window.end - window.start);
    while successes_afterwards < successes {
        let (sent, result) = attempts.recv_timeout(TIMEOUT).unwrap();
        let since_kill = sent.saturating_duration_since(window.start);
        match result {
            Ok(_) => successes_afterwards += u64::from(sent >= window.end),
            Err(error) => {
                assert!(window.contains(&sent), "{error}: {since_kill:.1?} into a window of {length:.1?}, after {failures:.1?}");
                failures.push(since_kill);
            }
        }
    }
    eprintln!("requests that failed, by their time after the kill: {failures:.1?}");
}

/// The requests that go through the two surviving servers while the leader's server dies.
struct Traffic {
    /// The requests to the site, through each of the two servers.
    site: [(RequestLoop, Attempts); 2],
    /// The requests to a single container. Nothing on the way to it is on the leader's server, so it must answer them all.
    lone: RequestLoop,
}

impl Traffic {
    fn start(cluster: &Cluster, living: [&str; 2]) -> Self {
        cluster.ok("s1", &format!("run -d {}:lone tiny --stop-timeout 0 -p 8091:80 -- /bin/httpd -f -p 80 -h /www", living[0]));
        cluster.wait_for_page(living[0], 8091);
        living.iter().for_each(|server| cluster.wait_for_page(server, 8090));
        let lone = start_load_on(cluster, &living[..1], 8091);
        Self { site: living.map(|server| start_recorded_load(cluster, server)), lone }
    }

    /// Stops each load after at least `successes` requests. Only requests to the site may have failed, and only within the window.
    fn check(self, window: &Range<Instant>, successes: u64) {
        for (load, attempts) in self.site {
            check_attempts(&attempts, window, successes);
            load.stop();
            let late: Vec<_> = attempts.try_iter().filter_map(|(_, result)| result.err()).collect();
            assert!(late.is_empty(), "{late:?}");
        }
        eventually(TIMEOUT, "enough requests to the single container", || self.lone.count() >= successes);
        self.lone.stop().assert_none_lost(successes);
    }
}

/// Powers the leader's server off during a rollout under load, and waits for the end of the rollout. Returns that server.
fn kill_during_rollout(cluster: &Cluster) -> &'static str {
    let dead = cluster.leader(&MANAGERS);
    let living = others(dead);
    let traffic = Traffic::start(cluster, living);
    let site = || cluster.get::<JobView>(living[0], "/v1/jobs/site");
    let upgrade = words("job upgrade site --monitor 0 --detach -- /bin/sh -c");
    cluster.lab.ok(&[&upgrade[..], &["sleep 1; exec httpd -f -p 80 -h /www"]].concat());
    eventually(TIMEOUT, "the rollout has begun", || site().instances.iter().any(|one| one.revision == 2));
    assert!(site().healthy < 6, "the rollout has ended already");
    // The window starts a moment early, for the requests that are under way.
    let killed = base::env::instant() - Duration::from_secs(1);
    cluster.sandbox("kill", dead);
    let avoided = base::env::instant() + Duration::from_secs(if is_long() { 5 } else { 10 });

    eventually(TIMEOUT, "the rollout ends on the other servers", || {
        let job = site();
        let healthy = job.instances.iter().filter(|one| one.revision == 2 && one.health == Some(Health::Healthy));
        healthy.filter(|one| one.server.as_ref().is_some_and(|server| server.as_str() != dead)).count() == 6
            && job.rollout.is_none_or(|rollout| rollout.state == RolloutState::Done)
    });
    traffic.check(&(killed..avoided), 100);
    dead
}

/// Waits until both servers have the current routes. The leader counts only servers that are alive as being behind.
fn wait_for_routes(cluster: &Cluster, living: [&str; 2]) {
    eventually(TIMEOUT, "both servers have applied their assignments", || {
        let status: PropagationStatus = cluster.get(living[0], path::APPLIED);
        let servers: Vec<ServerView> = cluster.get(living[0], path::SERVERS);
        let alive = servers.iter().filter(|one| one.liveness == Liveness::Alive && living.contains(&one.spec.name.as_str()));
        status.behind.is_empty() && alive.count() == living.len()
    });
}

#[test]
fn a_site_serves_while_the_leaders_server_dies() {
    let cluster = &Cluster::up(3);
    cluster.add_site("3 -s spread");
    let dead = cluster.leader(&MANAGERS);
    let living = others(dead);
    assert_eq!(cluster.lab.instances_on("site", dead).len(), 1);
    let traffic = Traffic::start(cluster, living);
    // The window starts a moment early, for the requests that are under way.
    let killed = base::env::instant() - Duration::from_secs(1);
    cluster.sandbox("kill", dead);

    eventually(TIMEOUT, "a new leader replaces the lost instance", || {
        let job: JobView = cluster.get(living[0], "/v1/jobs/site");
        let healthy = job.instances.iter().filter(|one| one.health == Some(Health::Healthy));
        healthy.filter(|one| one.server.as_ref().is_some_and(|server| server.as_str() != dead)).count() == 3
    });
    // The server without the replacement may apply its assignment later. Only the long test limits the time since the kill.
    wait_for_routes(cluster, living);
    traffic.check(&(killed..base::env::instant()), 20);
}

#[test]
#[ignore = "long: waits until a manager is lost"]
fn a_rollout_secrets_events_images_contexts_and_sessions_outlive_the_leaders_server() {
    let cluster = &Cluster::up(3);
    cluster.lab.command(&words("secret add word")).stdin("sesame").run().assert_code(0);
    let (token, follower) = (add_context(cluster), others(cluster.leader(&MANAGERS))[0]);
    push(cluster, follower, &token, "before");
    // One of two endpoints survives, whichever manager leads at the kill.
    let _endpoints = ["s2", "s3"].map(|server| cluster.lab.command_on(server, &words(ENDPOINT)).start());
    let session = consul(cluster, "s2", r#"-X PUT -d {"TTL":"600s"}"#, "session/create");
    let session = session["ID"].as_str().unwrap();
    assert_eq!(consul(cluster, "s2", "-X PUT -d held", &format!("kv/lock?acquire={session}")), Value::Bool(true));
    let events = cluster.ok("s1", EVENTS).stdout;
    assert!(!events.is_empty());
    cluster.add_site("6 -s spread");

    let living = others(kill_during_rollout(cluster));
    cluster.wait_until_tolerates(living[0], 0);
    assert_eq!(laptop(cluster, EVENTS).assert_code(0).stdout, events);
    assert_eq!(consul(cluster, living[1], "-X PUT", &format!("session/renew/{session}"))[0]["ID"], session);
    assert_eq!(consul(cluster, living[1], "", "kv/lock")[0]["Session"], session);
    push(cluster, living[1], &token, "after");
    cluster.lab.command_on(living[0], &words("secret add other")).stdin("-new-").run().assert_code(0);
    for tag in ["before", "after"] {
        let run = format!("run --rm --pull never --secret word --secret other team/page:{tag}");
        let out = laptop(cluster, &format!("{run} /bin/cat /run/secrets/word /run/secrets/other /tag")).assert_code(0);
        assert_eq!(out.stdout, format!("sesame-new-{tag}"));
    }
}

#[test]
#[ignore = "long: needs a quiet machine"]
fn requests_avoid_the_leaders_lost_server_in_time() {
    lab::long_form(a_rollout_secrets_events_images_contexts_and_sessions_outlive_the_leaders_server);
}
