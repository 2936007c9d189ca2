//! Tests of the agent's API over mTLS on loopback, backed by fake drivers.

mod images;
mod reboots;

use super::*;
use crate::{
    http_api::stream_limits::StreamKind as Turns,
    resource_usage::samples::{Samples, UsageReading},
    testing::{
        self,
        test_bed::{Agent, POD_ID, TestBed},
    },
};
use driver::runtime::{Console, Inspect as _, LogPosition, PodUsage};
use http::Method;
use model::{
    Kind,
    primitives::quantity::{Bytes, Timestamp},
    report::{HeldPort, InstanceStats, InstanceUse, Phase},
    spec::Protocol,
    stream::{AttachRequest, ExecRequest, FrameKind, LogLine, OPENED_INPUT, OPENED_TERMINAL},
};
use serde::de::IgnoredAny;
use std::{collections::BTreeMap, net::SocketAddr, os::unix::fs::MetadataExt as _, time::Duration};
use tokio::io::{AsyncReadExt, split};
use wire::{
    Upgraded,
    client::{Client, Lines},
    framing::frames::{FrameReader, write_frame},
    identity::{Authority, Identity, Subject},
    join_token::JoinToken,
};

struct ApiFixture {
    bed: TestBed,
    agent: Agent,
    authority: Authority,
    address: SocketAddr,
    client: Client,
}

fn identity(authority: &Authority, subject: &Subject) -> Identity {
    authority.issue(subject, Duration::from_secs(3600), &[]).unwrap()
}

impl ApiFixture {
    /// Starts an agent with one running pod and serves its API.
    async fn new() -> Self {
        let bed = TestBed::new();
        let agent = bed.agent().await;
        agent.assign(1, |_| ()).await;
        agent.wait_for_phase(POD_ID, Phase::Running).await;
        let authority = Authority::create("test").unwrap();
        let own = identity(&authority, &Subject::Server(testing::name("s1")));
        let listener = wire::server::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (router, scope) = (router(&agent.engine), agent.scope.clone());
        let serve = wire::server::serve_tls_on(router, listener, own, scope.clone());
        scope.job(async move { serve.await.unwrap() });
        let manager = identity(&authority, &Subject::Server(testing::name("s2")));
        let client = Client::tls_to(address, &manager, &testing::name("s1")).unwrap();
        Self { bed, agent, authority, address, client }
    }

    fn instance_path(&self, rest: &str) -> String {
        format!("{INSTANCES}/{POD_ID}/{rest}")
    }

    fn log(&self, n: u64) {
        let line = LogLine { at: Timestamp(n), stderr: n.is_multiple_of(2), message: format!("line {n}"), partial: false };
        self.bed.inspect.log(POD_ID, "main", &line).unwrap();
    }

    async fn logs(&self, query: &str) -> Lines<LogLine> {
        self.client.lines(Method::GET, &self.instance_path(&format!("logs{query}")), None, &[]).await.unwrap()
    }

    async fn attach(&self, whole: bool) -> model::Result<Upgraded> {
        self.client.upgrade(&self.instance_path("attach"), &AttachRequest { whole, container: None }).await
    }

    /// Prepares the console that the next `attach` gets, and returns the shim's end of it. The console's output starts at the
    /// current end of the log.
    fn console(&self, terminal: bool) -> tokio::net::UnixStream {
        let (ours, stream) = std::os::unix::net::UnixStream::pair().unwrap();
        let log = self.bed.inspect.log_directory(POD_ID).join("main.log");
        let meta = std::fs::metadata(log).unwrap();
        let logged = LogPosition { inode: meta.ino(), offset: meta.len() };
        self.bed.inspect.set_console(Console { stream, terminal, input: true, logged });
        ours.set_nonblocking(true).unwrap();
        tokio::net::UnixStream::from_std(ours).unwrap()
    }

    async fn exec(&self, request: &ExecRequest) -> model::Result<Upgraded> {
        self.client.upgrade(&self.instance_path("exec"), request).await
    }
}

async fn collect_lines<T: DeserializeOwned>(mut lines: Lines<T>) -> Vec<T> {
    let mut all = Vec::new();
    while let Some(line) = lines.next().await {
        all.push(line.unwrap());
    }
    all
}

fn command(words: &[&str]) -> ExecRequest {
    ExecRequest {
        container: None,
        command: words.iter().map(|word| (*word).to_owned()).collect(),
        env: Vec::new(),
        user: None,
        workdir: None,
        terminal: None,
        stdin: true,
        detached: false,
        privileged: false,
        outlives_client: false,
        urgent: false,
    }
}

/// Reads a stream to its end. Returns the standard output, the standard error and the exit code.
async fn read_output(stream: impl tokio::io::AsyncRead + Unpin) -> (String, String, Option<i32>) {
    let (mut out, mut err, mut code) = (Vec::new(), Vec::new(), None);
    let mut frames = FrameReader::new(stream);
    while let Ok(Some((kind, bytes))) = frames.next().await {
        match kind {
            FrameKind::Stdout => out.extend_from_slice(&bytes),
            FrameKind::Stderr => err.extend_from_slice(&bytes),
            FrameKind::Exit => code = Some(i32::from_be_bytes(bytes[..4].try_into().unwrap())),
            FrameKind::Opened => assert_eq!(bytes.len(), 1),
            other => panic!("{other:?} {bytes:?}"),
        }
    }
    (String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap(), code)
}

#[tokio::test]
async fn only_servers_of_the_cluster_may_call_the_api() {
    let api = ApiFixture::new().await;
    let user = Client::tls(api.address, &identity(&api.authority, &Subject::User(testing::name("alice")))).unwrap();
    let token = JoinToken {
        address: api.address,
        authority: api.authority.fingerprint(),
        secret: "x".to_owned(),
        others: Vec::new(),
        manager: false,
    };
    for client in [user, Client::join(&token).unwrap()] {
        let error = client.get::<IgnoredAny>(STATS).await.unwrap_err();
        assert_eq!(error.kind, Kind::NotAllowed, "{error}");
        assert!(error.message.ends_with("may not call agents directly: ask the manager"), "{error}");
    }
    api.client.get::<IgnoredAny>(STATS).await.unwrap();
}

#[tokio::test]
async fn exec_relays_input_output_and_the_exit_code() {
    let api = ApiFixture::new().await;
    api.bed.runtime.set_script(Box::new(|_, request| (i32::from(request.command[0] == "fail"), b"hello\n".to_vec())));
    for (name, code) in [("echo", 0), ("fail", 1)] {
        let (reader, mut writer) = split(api.exec(&command(&[name])).await.unwrap());
        write_frame(&mut writer, FrameKind::Stdin, b"in").await.unwrap();
        write_frame(&mut writer, FrameKind::Stdin, b"put").await.unwrap();
        write_frame(&mut writer, FrameKind::Stdin, b"").await.unwrap();
        assert_eq!(read_output(reader).await, ("hello\ninput".to_owned(), String::new(), Some(code)));
    }
}

#[tokio::test]
async fn a_command_that_cannot_be_run_is_an_error_before_any_stream() {
    let api = ApiFixture::new().await;
    let refused = |result: model::Result<Upgraded>| result.err().unwrap();
    let error = refused(api.exec(&command(&[])).await);
    assert_eq!((error.kind, error.message.as_str()), (Kind::Usage, "there is no command to run: give at least a program"));
    let error = refused(api.client.upgrade(&format!("{INSTANCES}/77/exec"), &command(&["x"])).await);
    assert_eq!((error.kind, error.message.as_str()), (Kind::NotFound, "instance 77 is not on this server"));
    let error = refused(api.client.upgrade(&format!("{INSTANCES}/xyz/exec"), &command(&["x"])).await);
    assert_eq!(error.kind, Kind::Usage);
    api.bed.runtime.simulate_exit(POD_ID, Some(0));
    api.agent.wait_for_phase(POD_ID, Phase::Exited).await;
    let error = refused(api.exec(&command(&["x"])).await);
    assert!(error.message.contains("does not run"), "{error}");
}

#[tokio::test]
async fn a_client_that_disconnects_frees_its_permit() {
    let api = ApiFixture::new().await;
    let stream = api.exec(&command(&["wait"])).await.unwrap();
    let limits = &api.agent.engine.0.stream_limits;
    assert_eq!(limits.count(Turns::Commands), 1);
    drop(stream);
    let freed = async {
        while limits.count(Turns::Commands) > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), freed).await.unwrap();
}

#[tokio::test]
async fn logs_by_tail_and_time_and_followed_until_the_instance_is_gone() {
    let api = ApiFixture::new().await;
    (1..=5).for_each(|n| api.log(n));
    let numbers = |lines: Vec<LogLine>| lines.into_iter().map(|line| line.at.0).collect::<Vec<_>>();
    assert_eq!(numbers(collect_lines(api.logs("").await).await), [1, 2, 3, 4, 5]);
    assert_eq!(numbers(collect_lines(api.logs("?tail=2").await).await), [4, 5]);
    assert_eq!(numbers(collect_lines(api.logs("?since=3&container=main").await).await), [3, 4, 5]);
    let error =
        api.client.lines::<LogLine>(Method::GET, &api.instance_path("logs?container=other"), None, &[]).await.err().unwrap();
    assert_eq!(error.kind, Kind::NotFound);
    let mut follow = api.logs("?follow=true&tail=1").await;
    assert_eq!(follow.next().await.unwrap().unwrap().at.0, 5);
    api.log(6);
    assert_eq!(follow.next().await.unwrap().unwrap().message, "line 6");
    api.agent.assign(2, |assignment| assignment.pods.clear()).await;
    assert!(follow.next().await.is_none());
}

#[tokio::test]
async fn without_a_console_attach_shows_the_log_and_ends_with_the_exit_code() {
    let api = ApiFixture::new().await;
    api.log(1);
    let stream = api.attach(false).await.unwrap();
    let whole = api.attach(true).await.unwrap();
    let steer = async {
        api.log(2);
        api.log(3);
        tokio::time::sleep(Duration::from_millis(60)).await;
        api.bed.runtime.simulate_exit(POD_ID, Some(7));
        // As with `run --rm`, the instance and its log are removed as soon as the process exits.
        api.agent.wait_for_phase(POD_ID, Phase::Exited).await;
        api.agent.assign(2, |assignment| assignment.pods.clear()).await;
    };
    let ((), shown, whole) = tokio::join!(steer, read_output(stream), read_output(whole));
    assert_eq!(shown, ("line 3\n".to_owned(), "line 2\n".to_owned(), Some(7)));
    assert_eq!(whole.0, "line 1\nline 3\n");
}

#[tokio::test]
async fn attach_sends_the_log_and_then_relays_the_console_in_both_directions() {
    for (terminal, whole, before) in [(false, true, "line 1\n"), (true, true, "line 1\r\n"), (true, false, "")] {
        let api = ApiFixture::new().await;
        api.log(1);
        let (heard, mut shim) = split(api.console(terminal));
        api.log(3);
        let (mut reader, mut writer) = split(api.attach(whole).await.unwrap());
        let flags = OPENED_INPUT | if terminal { OPENED_TERMINAL } else { 0 };
        assert_eq!(
            wire::framing::frames::read_frame(&mut reader).await.unwrap().unwrap(),
            (FrameKind::Opened, vec![flags].into())
        );
        let mut heard = FrameReader::new(heard);
        let said = [
            (FrameKind::Stdin, &b"ls\n"[..]),
            (FrameKind::Resize, &[0, 80, 0, 24]),
            (FrameKind::Signal, &[2]),
            (FrameKind::Stdin, b""),
        ];
        for (kind, bytes) in said {
            write_frame(&mut writer, kind, bytes).await.unwrap();
            assert_eq!(heard.next().await.unwrap().unwrap(), (kind, bytes.to_vec().into()));
        }
        // A malformed frame is not forwarded to the shim.
        write_frame(&mut writer, FrameKind::Resize, &[1]).await.unwrap();
        write_frame(&mut shim, FrameKind::Stdout, b"prompt> ").await.unwrap();
        let code = [&7_i32.to_be_bytes()[..], b"why"].concat();
        write_frame(&mut shim, FrameKind::Exit, &code).await.unwrap();
        assert_eq!(read_output(reader).await, (format!("{before}prompt> "), String::new(), Some(7)));
        let attached = api.bed.inspect.faults.calls().into_iter().filter(|call| call.starts_with("attach"));
        assert_eq!(attached.collect::<Vec<_>>(), [format!("attach {POD_ID} {whole}")]);
    }
}

#[tokio::test]
async fn the_exit_code_is_still_reported_if_the_shim_disconnects_without_it() {
    let api = ApiFixture::new().await;
    api.log(1);
    let shim = api.console(false);
    let stream = api.attach(false).await.unwrap();
    drop(shim);
    api.bed.runtime.simulate_exit(POD_ID, Some(137));
    assert_eq!(read_output(stream).await.2, Some(137));
    api.agent.wait_for_phase(POD_ID, Phase::Exited).await;
    let error = api.attach(false).await.err().unwrap();
    assert_eq!((error.kind, error.message.as_str()), (Kind::Conflict, "c1 has ended with exit code 137"));
    assert_eq!(read_output(api.attach(true).await.unwrap()).await, ("line 1\n".to_owned(), String::new(), Some(137)));
}

#[tokio::test]
async fn a_log_is_followed_until_the_program_has_ended_for_good() {
    let api = ApiFixture::new().await;
    api.log(1);
    let mut follow = api.logs("?follow=true").await;
    assert_eq!(follow.next().await.unwrap().unwrap().at.0, 1);
    api.agent
        .assign(2, |assignment| {
            Arc::make_mut(assignment.templates.get_mut("t1").unwrap()).containers[0].restart = model::spec::Restart::Always
        })
        .await;
    api.bed.runtime.simulate_exit(POD_ID, Some(1));
    api.log(2);
    assert_eq!(follow.next().await.unwrap().unwrap().at.0, 2);
    api.agent.wait_for_phase(POD_ID, Phase::Running).await;
    api.log(3);
    assert_eq!(follow.next().await.unwrap().unwrap().at.0, 3);
    api.agent.assign(3, |_| ()).await;
    api.log(4);
    api.bed.runtime.simulate_exit(POD_ID, Some(1));
    assert_eq!(follow.next().await.unwrap().unwrap().at.0, 4);
    assert!(follow.next().await.is_none());
    assert_eq!(collect_lines(api.logs("?follow=true").await).await.len(), 4);
}

#[tokio::test]
async fn a_signal_from_an_attached_client_or_by_its_own_path_reaches_the_pod() {
    let api = ApiFixture::new().await;
    let _: IgnoredAny = api.client.send(Method::POST, &api.instance_path("signal/SIGHUP"), &()).await.unwrap();
    assert_eq!(api.bed.runtime.faults.count(&format!("signal {POD_ID} 1")), 1);
    let error = api.client.send::<_, IgnoredAny>(Method::POST, &api.instance_path("signal/99"), &()).await.unwrap_err();
    assert_eq!(error.kind, Kind::Usage);
    let (reader, mut writer) = split(api.client.upgrade(&api.instance_path("attach"), &()).await.unwrap());
    write_frame(&mut writer, FrameKind::Signal, &[15]).await.unwrap();
    assert_eq!(read_output(reader).await.2, Some(143));
}

#[tokio::test]
async fn files_are_copied_out_of_and_into_a_container() {
    let api = ApiFixture::new().await;
    let root = api.bed.directory.path().join("pods").join(POD_ID.to_string()).join("root");
    std::fs::create_dir_all(root.join("etc")).unwrap();
    std::fs::write(root.join("etc/motd"), "x".repeat(300_000)).unwrap();
    let mut archive = Vec::new();
    let mut stream = api.client.download(&api.instance_path("archive?path=%2Fetc%2Fmotd")).await.unwrap();
    stream.read_to_end(&mut archive).await.unwrap();
    std::fs::create_dir(root.join("srv")).unwrap();
    api.client.put_stream(&api.instance_path("archive?path=/srv"), std::io::Cursor::new(archive.clone())).await.unwrap();
    assert_eq!(std::fs::read(root.join("srv/motd")).unwrap().len(), 300_000);
    let error = api
        .client
        .put_stream(&api.instance_path("archive?path=/nowhere"), std::io::Cursor::new(archive.clone()))
        .await
        .unwrap_err();
    assert_eq!(error.kind, Kind::NotFound);
    let error = api
        .client
        .put_stream(&api.instance_path("archive?path=/srv"), std::io::Cursor::new(archive[..99_999].to_vec()))
        .await
        .unwrap_err();
    assert!(matches!(error.kind, Kind::Usage | Kind::Failed), "{error}");
    let error = api.client.download(&api.instance_path("archive")).await.err().unwrap();
    assert_eq!(error.kind, Kind::Usage);
}

#[tokio::test]
async fn reports_have_the_ports_that_the_manager_has_last_fetched() {
    let api = ApiFixture::new().await;
    for held in [vec![HeldPort { port: 80, protocol: Protocol::Tcp, program: "httpd".to_owned() }], Vec::new()] {
        api.bed.ports.set(held.clone());
        assert_eq!(api.client.get::<Vec<HeldPort>>(PORTS).await.unwrap(), held);
        assert_eq!(api.agent.engine.report().ports, held);
    }
}

#[tokio::test]
async fn stats_report_the_usage_of_running_instances() {
    let api = ApiFixture::new().await;
    let stats: BTreeMap<InstanceId, InstanceStats> = api.client.get(STATS).await.unwrap();
    assert_eq!((stats[&POD_ID].pids, stats[&POD_ID].received.0, stats[&POD_ID].sent.0), (1, 1_000, 2_000));
    // Past samples are returned only if the request has `since`.
    let mut samples = Samples::default();
    for seconds in [1, 2] {
        let (at, when) = (Timestamp(seconds * 1_000), base::env::timer() + Duration::from_secs(seconds));
        let used = PodUsage { memory: Bytes(5), cpu_micros: seconds * 1_000_000 };
        samples.record(&UsageReading { at, when, instances: [POD_ID].into(), used: [(POD_ID, used)].into() });
    }
    *api.agent.engine.0.samples() = samples;
    let get = async |query: &str| {
        let mut all: BTreeMap<InstanceId, InstanceUse> = api.client.get(&format!("{STATS}{query}")).await.unwrap();
        all.remove(&POD_ID).unwrap()
    };
    assert_eq!(get("").await.samples, []);
    let with = get("?since=2000").await;
    assert_eq!((with.now.pids, with.samples[0].at.0, with.samples[0].memory.0), (1, 2_000, 5));
}

#[tokio::test]
async fn every_request_for_the_report_gets_all_instances() {
    let api = ApiFixture::new().await;
    for _ in 0..2 {
        assert_eq!(api.client.get::<Report>(REPORT).await.unwrap().instances[&POD_ID].phase, Phase::Running);
    }
}

#[tokio::test]
async fn a_connection_is_forwarded_to_a_loopback_port() {
    let api = ApiFixture::new().await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let path = api.instance_path(&format!("connect?port={}", listener.local_addr().unwrap().port()));
    let mut stream = api.client.upgrade(&path, &()).await.unwrap();
    let (mut program, _) = listener.accept().await.unwrap();
    tokio::io::AsyncWriteExt::write_u8(&mut program, 7).await.unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), 7);
    assert!(api.client.upgrade(&api.instance_path("connect?port=0"), &()).await.is_err());
}
