//! Tests jobs that sleep while they are idle. No proxy runs in the simulation, so each test connects to the holder as the proxy
//! would.

use crate::commands::harness::{Lab, TIMEOUT, advance, eventually, fails, ok, with_tiny};
use sim::os::Process;
use std::{cell::RefCell, fs, io, net::SocketAddr, rc::Rc, time::Duration};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const RULE: &str = "autoscale add web --min 1 --max 4 --requests 10 --warmup 1s --zero-after 10s";
const OK: &str = "HTTP/1.1 200";

/// Creates the job `web` and the site `web.example`, whose web server `ws` is on `s2`.
fn create_site(lab: &Lab) {
    ok(lab, "job add tiny 1 --name web --health-tcp 80 -- /bin/sleep 600");
    ok(lab, "webserver add s2 -n ws --image tiny");
    ok(lab, "site add ws web.example job:web:80");
}

#[track_caller]
fn wait_until_asleep(lab: &Lab) {
    eventually(TIMEOUT * 2, "the job sleeps", || lab.job("web").instances.is_empty());
}

/// Returns the address of the holder that the web server's configuration names.
fn holder(lab: &Lab) -> SocketAddr {
    let configuration = lab.read("ws", "/etc/roost/plain.conf").unwrap();
    configuration.split_whitespace().find(|word| word.starts_with("127.") && word.ends_with(":8406")).unwrap().parse().unwrap()
}

/// The responses that have arrived so far. A failed request has its error as its response.
struct Responses(Rc<RefCell<Vec<String>>>, usize);

impl Responses {
    fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    #[track_caller]
    fn assert_all(&self, deadline: Duration, start: &str) {
        eventually(deadline, "every request is answered", || self.0.borrow().len() == self.1);
        assert!(self.0.borrow().iter().all(|response| response.starts_with(start)), "{:?}", self.0.borrow());
    }
}

async fn post(address: SocketAddr) -> io::Result<String> {
    let (mut stream, mut response) = (wire::transport::connect(address).await?, String::new());
    stream.write_all(b"POST / HTTP/1.1\r\nHost: web.example\r\nContent-Length: 2\r\n\r\nhi").await?;
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

/// Sends requests to a holder on `s2`, all at once.
fn send(lab: &Lab, address: SocketAddr, count: usize) -> Responses {
    let (process, responses) = (Process::new("proxy", &lab.server("s2").machine), Rc::new(RefCell::new(Vec::new())));
    for _ in 0..count {
        let responses = Rc::clone(&responses);
        process.spawn(async move {
            let response = post(address).await.unwrap_or_else(|error| error.to_string());
            responses.borrow_mut().push(response);
        });
    }
    Responses(responses, count)
}

#[test]
fn first_requests_wake_a_job_which_then_sleeps_again() {
    with_tiny(2, |lab| {
        create_site(lab);
        ok(lab, RULE);
        wait_until_asleep(lab);
        for line in ["job list", "why web", "why ws"] {
            let out = ok(lab, line);
            assert!(out.stdout.contains("asleep"), "{out}");
        }
        send(lab, holder(lab), 100).assert_all(Duration::from_secs(3), OK);
        assert_eq!(lab.job("web").healthy, 1);

        // This request arrives while the last instance drains.
        let address = holder(lab);
        let count = || lab.cluster.store.get::<api::spec::JobSpec>("job/web").unwrap().count;
        assert!((0..400).any(|_| {
            advance(Duration::from_millis(50));
            count() == 0
        }));
        advance(Duration::from_millis(100));
        assert_eq!(lab.job("web").instances.len(), 1);
        send(lab, address, 1).assert_all(Duration::from_secs(5), OK);

        wait_until_asleep(lab);
        ok(lab, "autoscale delete web");
        eventually(TIMEOUT, "the job starts without its rule", || lab.job("web").healthy == 1);
        advance(Duration::from_secs(1));
        send(lab, address, 1).assert_all(TIMEOUT, "connection refused");
    });
}

#[test]
fn a_request_waits_for_the_manager_and_a_holder_returns_with_its_agent_and_its_proxy() {
    with_tiny(2, |lab| {
        create_site(lab);
        ok(lab, RULE);
        wait_until_asleep(lab);
        let address = holder(lab);
        lab.server("s2").fakes.runtime.simulate_exit(lab.container("ws").id.unwrap(), Some(1));
        advance(Duration::from_secs(1));
        assert_eq!(lab.container("ws").restarts, 1);
        send(lab, address, 1).assert_all(TIMEOUT, OK);
        wait_until_asleep(lab);

        lab.cluster.manager.stop();
        lab.server("s2").agent.stop();
        lab.server("s2").agent.start();
        advance(Duration::from_secs(1));
        let responses = send(lab, address, 3);
        advance(Duration::from_secs(10));
        assert!(responses.is_empty());
        lab.cluster.manager.start();
        responses.assert_all(TIMEOUT, OK);
    });
}

#[test]
fn a_request_fails_at_the_deadline_if_no_instance_becomes_healthy() {
    with_tiny(2, |lab| {
        create_site(lab);
        ok(lab, RULE);
        wait_until_asleep(lab);
        // The new revision of a stopped job is not tried, and so not rolled back.
        ok(lab, "job stop web");
        ok(lab, &format!("job upgrade web -e {}=1", sim::cluster::BROKEN_VARIABLE));
        ok(lab, "job start web --detach");
        advance(Duration::from_secs(3));
        let responses = send(lab, holder(lab), 2);
        advance(Duration::from_secs(58));
        assert!(responses.is_empty());
        responses.assert_all(Duration::from_secs(4), "HTTP/1.1 503");
        assert!(lab.roost(&["why", "ws"]).assert_code(1).stdout.contains("it has no healthy instance"));
    });
}

#[test]
fn a_sleeping_job_is_rolled_back_if_its_new_revision_does_not_become_healthy() {
    with_tiny(2, |lab| {
        create_site(lab);
        ok(lab, RULE);
        wait_until_asleep(lab);
        ok(lab, &format!("job upgrade web --detach -e {}=1", sim::cluster::BROKEN_VARIABLE));
        eventually(TIMEOUT * 30, "the job is rolled back", || lab.job("web").active_revision() == 1);
        wait_until_asleep(lab);
        send(lab, holder(lab), 1).assert_all(TIMEOUT, OK);
    });
}

#[test]
fn a_job_sleeps_only_behind_a_proxy_that_can_wake_it() {
    with_tiny(2, |lab| {
        create_site(lab);
        ok(lab, "lb add l4 -n kernel --port 8000 -b job:web:80");
        fails(lab, RULE, 2, "load balancer kernel runs in the kernel");
        ok(lab, "lb delete kernel");
        ok(lab, RULE);
        wait_until_asleep(lab);
        ok(lab, "site delete ws web.example");
        eventually(TIMEOUT, "the job wakes", || lab.job("web").healthy == 1);
        advance(Duration::from_secs(15));
        assert_eq!(lab.job("web").healthy, 1);
        assert!(lab.roost(&["why", "web"]).stdout.contains("no request could wake it"));
    });
}

#[test]
fn the_requests_that_a_site_counts_keep_a_job_awake_and_scale_it() {
    with_tiny(2, |lab| {
        create_site(lab);
        ok(lab, RULE);
        let (inspect, id) = (&lab.server("s2").fakes.inspect, lab.container("ws").id.unwrap());
        let directory = driver::runtime::Inspect::root_directory(inspect.as_ref(), id, None).unwrap().join("dev/shm");
        fs::create_dir_all(&directory).unwrap();
        let counter = fs::File::create(directory.join("requests.web")).unwrap();
        for second in 1..=25 {
            counter.set_len(second * 30).unwrap();
            advance(Duration::from_secs(1));
        }
        assert_eq!(lab.job("web").healthy, 3);
    });
}
