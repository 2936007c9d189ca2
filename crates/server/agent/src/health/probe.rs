//! Runs health checks. Each check has its own task, which lasts for one run of its container.

use crate::{
    engine::context::AgentContext,
    health::{self, Role, Tracker, check_output},
    logs::excerpt::excerpt,
    network::dns_config,
    overload::time_limit::TimeLimit,
    pod::{Pod, exec},
};
use base::supervise::Scope;
use driver::runtime::PodState;
use healthcheck::{http as client, http::Line, tls::Trust};
use model::{
    primitives::name::{InstanceId, Name},
    spec::{HealthCheck, HookCommand, HttpOptions, NetworkMode, Probe},
    stream::ExecRequest,
};
use std::{
    net::{Ipv4Addr, SocketAddrV4},
    sync::Arc,
    time::Duration,
};
use wire::transport::{self, Connection};

/// The number of bytes of a response body that are searched for the expected text.
const MAX_BODY_BYTES: usize = 64 * 1024;
/// How often the container's output is read while a check is failing. The first read also waits this long, because most
/// containers fail their first check attempts.
const LOG_CAPTURE_INTERVAL: Duration = Duration::from_secs(1);

/// Identifies one health check during one run of its container (from a start until the next exit).
#[derive(Clone, Copy)]
struct Check {
    id: InstanceId,
    run: u64,
    index: usize,
    generation: u32,
}

/// The target of a health check's next attempt, and the delay after that attempt.
struct NextAttempt {
    /// The target to probe, or `None` while the pod is frozen or the check has to wait.
    target: Option<Target>,
    /// The delay until the following attempt.
    pause: Duration,
    is_hook: bool,
}

/// A check together with the container that it probes.
pub struct Target {
    /// The pod's IP address.
    pub address: Ipv4Addr,
    /// The container in which a command check runs.
    pub container: Name,
    pub check: HealthCheck,
    /// Whether a failure can get the container restarted or replaced, which does not help against overload.
    pub is_patient: bool,
    /// Whether a command has priority in its container. The frequent attempts before the first success would delay the start.
    pub is_urgent: bool,
}

impl Target {
    fn request(&self, command: &[String]) -> ExecRequest {
        ExecRequest { urgent: self.is_urgent, ..ExecRequest::new(self.container.clone(), command.to_vec()) }
    }

    fn time_limit<'a>(&self, ctx: &'a Arc<AgentContext>, id: InstanceId) -> TimeLimit<'a> {
        let base = self.check.timeout.duration();
        if self.is_patient { TimeLimit::patient(base, ctx, id) } else { TimeLimit::fixed(base) }
    }
}

/// Starts the health checks of a pod that has just started, or that a previous agent left running.
pub fn start(ctx: &Arc<AgentContext>, id: InstanceId, run: u64, count: usize) {
    for index in 0..count {
        ctx.scope.critical_job("check", run_check(Arc::clone(ctx), Check { id, run, index, generation: 0 }));
    }
}

/// Starts the health checks of a pod's containers that have been restarted by themselves.
pub fn start_renewed(ctx: &Arc<AgentContext>, id: InstanceId) {
    let mut state = ctx.lock();
    let Some(pod) = state.pods.get_mut(&id) else { return };
    let check = |index: usize| Some(Check { id, run: pod.run, index, generation: pod.checks.get(index)?.generation });
    let checks: Vec<Check> = std::mem::take(&mut pod.renewed_checks).into_iter().filter_map(check).collect();
    drop(state);
    for check in checks {
        ctx.scope.critical_job("check", run_check(Arc::clone(ctx), check));
    }
}

/// Runs one check repeatedly until its container's run ends.
async fn run_check(ctx: Arc<AgentContext>, check: Check) {
    let mut failing = None;
    while let Some(round) = check.next_attempt(&ctx) {
        if let Some(target) = round.target {
            let (result, output) = if round.is_hook {
                let commands = post_start_commands(&ctx, check.id, &target.container);
                (Box::pin(run_hook(&ctx, check.id, &target, &commands)).await, Vec::new())
            } else {
                attempt_with_output(&ctx, check.id, &target).await
            };
            let now = base::env::timer();
            let since = if result.is_ok() { None } else { Some(*failing.get_or_insert(now)) };
            let lines = match since {
                Some(since) if now.saturating_duration_since(since) >= LOG_CAPTURE_INTERVAL => {
                    failing = Some(now);
                    let log = last_lines(&ctx, check.id, target.container).await;
                    Some(if output.is_empty() { log } else { excerpt(&[log, output].concat()) })
                }
                Some(since) if since == now && !output.is_empty() => Some(excerpt(&output)),
                Some(_) => None,
                None => {
                    failing = None;
                    Some(Vec::new())
                }
            };
            check.record_result(&ctx, result, lines);
            if round.is_hook {
                return;
            }
        }
        let pause = check.next_attempt(&ctx).map_or(round.pause, |next| next.pause);
        tokio::time::sleep(pause).await;
    }
}

async fn last_lines(ctx: &Arc<AgentContext>, id: InstanceId, container: Name) -> Vec<String> {
    let ctx = Arc::clone(ctx);
    Scope::blocking(move || ctx.last_lines(id, &container)).await.unwrap_or_default()
}

impl Check {
    /// Whether the container's run to which this check belongs has not ended.
    fn is_current(self, pod: &Pod) -> bool {
        let runs = |tracker: &Tracker| pod.status.as_ref().is_some_and(|status| !status.has_ended(&tracker.container));
        let tracker = pod.checks.get(self.index).filter(|tracker| tracker.generation == self.generation);
        pod.run == self.run && pod.is_up() && tracker.is_some_and(runs)
    }

    /// Returns the next attempt's target and delay, or `None` once the container's run has ended or the check is finished.
    fn next_attempt(self, ctx: &AgentContext) -> Option<NextAttempt> {
        let state = ctx.lock();
        let pod = state.pods.get(&self.id).filter(|pod| self.is_current(pod))?;
        let tracker = pod.checks.get(self.index)?;
        if tracker.is_finished() {
            return None;
        }
        let moving = pod.status.as_ref().is_some_and(|status| status.state == PodState::Running);
        let target = |tracker: &Tracker| {
            let (told, network) = (state.desired(self.id)?, &state.assignment.as_ref()?.network);
            let address = dns_config::address(told.template, told.pod.address, network);
            let is_patient = matches!(tracker.role, Role::Health | Role::Startup | Role::Liveness);
            let (container, check) = (tracker.container.clone(), tracker.check.clone());
            Some(Target { address, container, check, is_patient, is_urgent: tracker.ever_passed })
        };
        let begun = pod.status.as_ref().is_some_and(|status| status.has_started(&tracker.container));
        let age = pod.age(base::env::timer());
        let tried = moving && begun && tracker.remaining_delay(age).is_zero() && !health::awaits_startup(&pod.checks, tracker);
        let pause = if begun { tracker.next_delay(age) } else { HealthCheck::STARTING_INTERVAL.duration() };
        Some(NextAttempt { target: tried.then(|| target(tracker)).flatten(), pause, is_hook: tracker.role == Role::PostStart })
    }

    /// Records the result of an attempt, and the container's last lines of output if they were read.
    fn record_result(self, ctx: &Arc<AgentContext>, result: Result<(), String>, lines: Option<Vec<String>>) {
        let now = base::env::timer();
        let mut state = ctx.lock();
        let Some(pod) = state.pods.get_mut(&self.id).filter(|pod| self.is_current(pod)) else { return };
        let age = pod.age(now);
        let Some(tracker) = pod.checks.get_mut(self.index).filter(|tracker| !tracker.is_finished()) else { return };
        let erred = tracker.error.is_some();
        let verdict = tracker.record(result, age);
        let lines = lines.filter(|lines| *lines != tracker.lines);
        let news = verdict || erred != tracker.error.is_some() || lines.is_some();
        if let Some(lines) = lines {
            tracker.lines = lines;
        }
        if verdict {
            health::activate_after_startup(&mut pod.checks, self.index, age);
            pod.on_health_change();
        }
        drop(state);
        if news {
            ctx.dirty.wake();
            // Wake the worker, because the pod's changed health may have to be saved to disk.
            ctx.wake_worker(self.id);
        }
    }
}

/// Like [`attempt`], and also returns what the command of a persistent instance has printed. That may be sensitive, so it is
/// reported with the log lines and not in the message.
async fn attempt_with_output(ctx: &Arc<AgentContext>, id: InstanceId, target: &Target) -> (Result<(), String>, Vec<String>) {
    let is_persistent = ctx.lock().desired(id).is_some_and(|told| told.template.persistent);
    let (Probe::Command(argv), true) = (&target.check.probe, is_persistent) else {
        return (attempt(ctx, id, target).await, Vec::new());
    };
    let _permit = ctx.probes.acquire().await;
    let request = target.request(argv);
    let (result, output) = Box::pin(check_output::run(ctx, id, request, target.time_limit(ctx, id))).await;
    (result.map_err(|why| format!("its health check fails: {why}")), output)
}

/// Runs a probe once.
pub async fn attempt(ctx: &Arc<AgentContext>, id: InstanceId, target: &Target) -> Result<(), String> {
    // The address of a pod without a network is the loopback address, at which the agent would reach the server's programs.
    let is_local = target.address.is_loopback() && !matches!(target.check.probe, Probe::Command(_) | Probe::Off);
    if is_local && ctx.lock().desired(id).is_some_and(|told| told.template.network == NetworkMode::None) {
        return Err("a container without a network has no port to check".to_owned());
    }
    let _permit = ctx.probes.acquire().await;
    run_probe(ctx, id, target).await
}

/// Returns the commands of a container's post-start hook, if that is a list.
fn post_start_commands(ctx: &AgentContext, id: InstanceId, container: &Name) -> Vec<HookCommand> {
    let state = ctx.lock();
    let own = state.desired(id).and_then(|told| told.template.containers.iter().find(|one| one.name == *container));
    own.and_then(|own| own.hooks.post_start.as_ref()).map(|hook| hook.commands().to_vec()).unwrap_or_default()
}

/// Runs a hook, or its `commands` if it has any. Unlike a probe, it may leave processes running, and it takes no permit because it
/// may last long.
pub async fn run_hook(ctx: &Arc<AgentContext>, id: InstanceId, target: &Target, commands: &[HookCommand]) -> Result<(), String> {
    let Probe::Command(argv) = &target.check.probe else { return run_probe(ctx, id, target).await };
    let plain = [HookCommand { command: argv.clone(), ..HookCommand::default() }];
    let commands = if commands.is_empty() { plain.as_slice() } else { commands };
    for one in commands {
        let name = one.command.first().cloned().unwrap_or_default();
        let request = ExecRequest {
            env: one.env.iter().map(|(key, value)| format!("{key}={value}")).collect(),
            user: one.user.clone(),
            workdir: one.workdir.clone(),
            privileged: one.privileged,
            ..ExecRequest::new(target.container.clone(), one.command.clone())
        };
        let command = exec::start(ctx, id, request).await.map_err(|error| error.message)?;
        exec::wait_for_success(command, &name, target.time_limit(ctx, id)).await?;
    }
    Ok(())
}

/// Returns a probe's path for a message. The query may hold a token, which not every reader of the message may see.
fn without_query(path: &str) -> &str {
    path.split_once('?').map_or(path, |(start, _)| start)
}

async fn run_probe(ctx: &Arc<AgentContext>, id: InstanceId, target: &Target) -> Result<(), String> {
    let most = target.time_limit(ctx, id);
    match &target.check.probe {
        Probe::Tcp(port) => with_timeout(most, tcp(target.address, *port)).await,
        Probe::Http { port, path, host, options } => {
            let host = host.clone().unwrap_or_else(|| target.address.to_string());
            if **options == HttpOptions::default() {
                return with_timeout(most, http(target.address, *port, path, &host)).await;
            }
            let url = format!("{}://{host}:{port}{}", if options.tls { "https" } else { "http" }, without_query(path));
            let attempt = http_with_options(SocketAddrV4::new(target.address, *port), path, &host, options);
            with_timeout(most, attempt).await.map_err(|why| format!("{url}: {why}"))
        }
        Probe::Grpc { port, service, tls } => {
            let (address, port) = (target.address, *port);
            with_timeout(most, grpc(address, port, service, *tls)).await.map_err(|why| format!("grpc {address}:{port}: {why}"))
        }
        Probe::Off => Ok(()),
        Probe::Command(argv) => {
            let request = target.request(argv);
            exec::run_to_end(ctx, id, request, most).await
        }
    }
}

async fn with_timeout(limit: TimeLimit<'_>, attempt: impl Future<Output = Result<(), String>>) -> Result<(), String> {
    limit.run(attempt).await.unwrap_or_else(|| Err(format!("no answer within {} ms", limit.base.as_millis())))
}

async fn connect(address: Ipv4Addr, port: u16) -> Result<Connection, String> {
    transport::connect((address, port).into()).await.map_err(|error| format!("tcp {address}:{port}: {error}"))
}

/// A gRPC check. The certificate is not verified, because the request never leaves the server.
async fn grpc(address: Ipv4Addr, port: u16, service: &str, tls: bool) -> Result<(), String> {
    let stream = connect(address, port).await?;
    if !tls {
        return healthcheck::grpc::check(stream, &format!("http://{address}:{port}"), service).await;
    }
    let stream = healthcheck::tls::connect(stream, &address.to_string(), Trust::Any, "h2").await?;
    healthcheck::grpc::check(stream, &format!("https://{address}:{port}"), service).await
}

async fn tcp(address: Ipv4Addr, port: u16) -> Result<(), String> {
    connect(address, port).await.map(drop)
}

fn http_request(path: &str, host: &str, options: &HttpOptions) -> Result<client::Request, String> {
    let line = Line { method: options.method.as_deref().unwrap_or("GET"), target: path };
    let defaults = [("Host", host), ("User-Agent", "roost")];
    client::request(line, &defaults, &options.headers, options.data.as_deref().unwrap_or_default())
}

/// Runs an HTTP check with options, such as TLS or an expected body. The `Host` header includes the port unless it is the
/// scheme's default.
async fn http_with_options(address: SocketAddrV4, path: &str, host: &str, options: &HttpOptions) -> Result<(), String> {
    let port = address.port();
    let authority = if port == if options.tls { 443 } else { 80 } { host.to_owned() } else { format!("{host}:{port}") };
    let request = http_request(path, &authority, options)?;
    let stream = transport::connect(address.into()).await.map_err(|error| error.to_string())?;
    let stream =
        if options.tls { healthcheck::tls::connect(stream, host, Trust::Any, "http/1.1").await? } else { Box::new(stream) };
    let max_body = if options.body.is_some() { MAX_BODY_BYTES } else { 0 };
    let response = client::send(stream, request, max_body).await?;
    options.failure_reason(response.status.as_u16(), &response.body).map_or(Ok(()), Err)
}

/// Runs an HTTP check without options. Only the status line is examined, so the check passes even if the rest of the response is
/// malformed.
async fn http(address: Ipv4Addr, port: u16, path: &str, host: &str) -> Result<(), String> {
    let stream = connect(address, port).await?;
    let line = client::status_line(Box::new(stream), http_request(path, host, &HttpOptions::default())?).await;
    line.and_then(|line| check_status_line(&line)).map_err(|why| format!("http {address}:{port}{}: {why}", without_query(path)))
}

/// Accepts a status line with a code from 200 to 399, as documented for [`Probe::Http`].
fn check_status_line(answer: &[u8]) -> Result<(), String> {
    let line = String::from_utf8_lossy(answer.split(|byte| *byte == b'\n').next().unwrap_or_default()).trim().to_owned();
    let code = line.strip_prefix("HTTP/1.").and_then(|rest| rest.split(' ').nth(1)).and_then(|code| code.parse::<u16>().ok());
    match code {
        Some(200..=399) => Ok(()),
        Some(code) => Err(format!("status {code}")),
        None => Err(format!("answered {:?}, which is not HTTP", line.chars().take(60).collect::<String>())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt as _;

    #[test]
    fn status_lines() {
        let table: [(&[u8], bool); 7] = [
            (b"HTTP/1.1 200 OK\r\n", true),
            (b"HTTP/1.0 399 \r\n", true),
            (b"HTTP/1.1 302 Found\r\nx", true),
            (b"HTTP/1.1 404 Not Found\r\n", false),
            (b"HTTP/1.1 500\r\n", false),
            (b"SSH-2.0-OpenSSH\r\n", false),
            (b"", false),
        ];
        for (answer, want) in table {
            assert_eq!(check_status_line(answer).is_ok(), want, "{:?}", String::from_utf8_lossy(answer));
        }
    }

    #[tokio::test]
    async fn a_failure_does_not_quote_the_query() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(b"HTTP/1.1 500\r\n\r\n").await.unwrap();
            stream
        };
        let (_stream, result) = tokio::join!(serve, http(Ipv4Addr::LOCALHOST, port, "/up?token=private", "web"));
        assert_eq!(result, Err(format!("http 127.0.0.1:{port}/up: status 500")));
    }

    #[tokio::test]
    async fn tcp_and_http_probes_against_an_open_and_a_closed_port() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let serve = async {
            for _ in 0..2 {
                let (mut stream, _) = listener.accept().await.unwrap();
                let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await;
            }
        };
        let address = Ipv4Addr::LOCALHOST;
        let ask = async {
            tcp(address, port).await.unwrap();
            http(address, port, "/", "web").await.unwrap();
        };
        tokio::join!(serve, ask);
        drop(listener);
        assert!(tcp(address, port).await.unwrap_err().contains("refused"));
    }
}
