//! Executes a `RUN` step in a new container on top of a stage's layers.

mod memory;
pub mod mount_points;
pub mod mounts;
pub mod output;
pub mod server_apt;

use crate::{
    error::{Error, Result, io_context},
    filesystem::work_dir::WorkDir,
    session::BuildSession,
    step::{
        run::{mount_points::Stubs, mounts::RunMounts, output::CommandExit},
        variables,
    },
};
use driver::{
    build::BuildNamespace,
    image::Upper,
    network::OWN_NAMESPACE,
    runtime::{ContainerRun, PodRun},
};
use model::{
    InstanceId, Name,
    spec::{ContainerKind, HostNamespaces, Logging, NetworkMode, Tuning, system::SystemRules},
};
use recipe::{dockerfile::instruction::Network, effect::Run};
use std::{
    fs,
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    time::Duration,
};

/// The name and host name of the build container.
const NAME: &str = "build";
/// The read timeout on the container's console. It sets how often cancellation is checked.
const CONSOLE_READ_TIMEOUT: Duration = Duration::from_millis(100);
/// The `oom_score_adj` of commands. It is the highest, so a server that runs out of memory kills a build before any workload.
const OOM_SCORE: i16 = 1000;

/// A guard that removes a build container and its network on drop.
struct Pod<'a> {
    session: &'a BuildSession<'a>,
    id: InstanceId,
}

impl Drop for Pod<'_> {
    fn drop(&mut self) {
        let tools = &self.session.builder.drivers;
        let gone = tools.runtime.remove(self.id).and(tools.networks.close(self.id));
        if let Err(error) = gone {
            tracing::warn!(%error, "a build's container stays until the agent starts again");
        }
    }
}

/// A `RUN` command, with the context for reporting its output and failure.
pub struct Command<'a> {
    /// The command and its settings.
    pub run: &'a Run,
    /// The layers of the container's root file system, lowest first.
    pub layers: &'a [PathBuf],
    /// The file and line of the instruction, for errors.
    pub place: &'a str,
    pub line: u32,
    /// The instruction's source text on one line, for errors.
    pub text: &'a str,
    /// Called with each line of the command's output.
    pub on_line: &'a dyn Fn(&str),
}

/// Runs a command, and calls `then` with its writable layer before the container is removed.
pub fn run<T>(session: &BuildSession<'_>, command: &Command<'_>, then: impl Fn(&Upper) -> Result<T>) -> Result<T> {
    memory::repeat_if_crowded(session, command.on_line, &|| run_once(session, command, &then))
}

fn run_once<T>(session: &BuildSession<'_>, command: &Command<'_>, then: &dyn Fn(&Upper) -> Result<T>) -> Result<T> {
    let work = session.work.create_nested()?;
    let prepared = mounts::prepare(session, command.run, &work)?;
    let targets: Vec<String> = prepared.mounts.iter().map(|mount| mount.target.clone()).collect();
    let none = [work.create_subdir()?];
    let layers = if command.layers.is_empty() { &none } else { command.layers };
    let command = Command { layers, ..*command };
    let stubs = Stubs::scan(layers, &targets, &work)?;
    let id = InstanceId(u64::from_be_bytes(base::env::random_bytes()));
    let pod = Pod { session, id };
    let way = open_network(session, command.run, id, &work)?;
    let mask = variables::of_request(&session.input.request)?.mask();
    let on_line = |line: &str| (command.on_line)(&mask.apply(line));
    let ended = run_container(session, &pod_run(&pod, way, &command, &prepared)?, &on_line)?;
    if ended.code != Some(0) {
        let last = ended.last.iter().map(|line| mask.apply(line)).collect();
        return Err(failure(session, &command, CommandExit { last, ..ended }));
    }
    let upper = session.builder.drivers.inspect.writable_layer(id, None)?;
    let upper = upper.ok_or_else(|| Error::Invalid("the command's writable layer no longer exists".to_owned()))?;
    stubs.clear(&upper.path)?;
    let done = then(&upper);
    drop(pod);
    done
}

/// Returns the error for a command that did not succeed.
fn failure(session: &BuildSession<'_>, command: &Command<'_>, ended: CommandExit) -> Error {
    let exit_code = ended.code.filter(|_| ended.message.is_none());
    let error = |how: String| {
        let (place, line, command) = (command.place.to_owned(), command.line, command.text.to_owned());
        Error::Command { place, line, command, how, exit_code, last: ended.last }
    };
    if ended.oom_killed {
        let shortage =
            memory::Shortage::of(session.input.request.commands.limits.memory, session.builder.drivers.budget.memory());
        let command = Box::new(error(format!("ran out of memory: {shortage}")));
        return Error::OutOfMemory { command, hint: shortage.hint(), was_crowded: shortage.is_crowded() };
    }
    error(match (ended.code, ended.message) {
        (_, Some(message)) => format!("failed: {message}"),
        (Some(code), None) => format!("ended with exit code {code}"),
        (None, None) => "ended with an unknown exit code".to_owned(),
    })
}

/// Returns the network namespace for a `RUN` command. A sandbox (a simulated cluster) uses the real machine's network by default,
/// because its servers have no external access.
fn open_network(session: &BuildSession<'_>, run: &Run, id: InstanceId, work: &WorkDir) -> Result<BuildNamespace> {
    let own = || BuildNamespace { path: OWN_NAMESPACE.into(), address: Ipv4Addr::LOCALHOST, server: Ipv4Addr::LOCALHOST };
    match (run.network, &session.builder.options.network) {
        (Network::Default, None) if installs_in_server_network(session, run) => Ok(own()),
        // A Dockerfile alone must not get the host's network. The user has to request it for the build as well.
        (Network::Host, _) if session.input.request.commands.network != NetworkMode::Host => {
            let sentence = "--network=host would give a build the server's own network: remove it, or build with --network host";
            Err(Error::Invalid(sentence.to_owned()))
        }
        (Network::Host, _) if session.builder.drivers.networks.blocks_link_local() => {
            let sentence =
                "the cluster keeps builds from link-local addresses, which the server's network reaches: remove --network host";
            Err(Error::Invalid(sentence.to_owned()))
        }
        (Network::Host, _) => Ok(own()),
        (Network::Default, Some(outer)) => {
            // Give the runtime a symbolic link in the build's own directory, because it unmounts the directory that contains the
            // namespace file.
            let path = work.create_subdir()?.join("network");
            std::os::unix::fs::symlink(outer, &path).map_err(Error::io(io_context("make", &path)))?;
            Ok(BuildNamespace { path, address: Ipv4Addr::LOCALHOST, server: Ipv4Addr::LOCALHOST })
        }
        (Network::Default, None) if session.input.request.confined => Ok(session.builder.drivers.networks.open_confined(id)?),
        (Network::Default, None) => Ok(session.builder.drivers.networks.open(id, true)?),
        (Network::None, _) => Ok(session.builder.drivers.networks.open(id, false)?),
    }
}

/// Whether a step runs in the server's network to use its package mirrors. The block of link-local addresses would not apply there.
fn installs_in_server_network(session: &BuildSession<'_>, run: &Run) -> bool {
    server_apt::is_used(session, run) && !session.builder.drivers.networks.blocks_link_local()
}

fn pod_run(pod: &Pod<'_>, way: BuildNamespace, command: &Command<'_>, prepared: &RunMounts) -> Result<PodRun> {
    let Pod { session, id } = *pod;
    let Command { run, layers, .. } = *command;
    let commands = &session.input.request.commands;
    let env = run.env.iter().chain(&run.proxies).chain(&prepared.env).cloned().collect();
    let container = ContainerRun {
        name: Name::parse("container", NAME)?,
        kind: ContainerKind::App,
        layers: layers.to_vec(),
        argv: run.argv.clone(),
        env: variables::merge(env, variables::of_step(&session.input.request, run)?),
        user: run.user.clone(),
        workdir: run.workdir.clone(),
        mounts: prepared.mounts.clone(),
        volumes: Vec::new(),
        user_volumes: Vec::new(),
        mapped_volumes: Vec::new(),
        limits: commands.limits.clone(),
        stop_signal: libc::SIGTERM,
        user_namespace: false,
        read_only: false,
        terminal: false,
        size: None,
        stdin: false,
        awaited: true,
        init_container: false,
        lifecycle: Default::default(),
        after: Vec::new(),
        rights: commands.rights.clone(),
        tuning: Tuning { oom_score: commands.tuning.oom_score.or(Some(OOM_SCORE)), ..commands.tuning.clone() },
        logging: Logging::default(),
        journal: Vec::new(),
        system: SystemRules::default(),
    };
    let like_server = server_apt::is_used(session, run);
    let in_server_network = installs_in_server_network(session, run);
    let resolv_conf = if run.network == Network::None { String::new() } else { resolv_conf_text(session, in_server_network) };
    let (hostname, address) = (NAME.to_owned(), way.address);
    let hosts = commands.hosts.iter().map(|host| (host.name.clone(), host.address.unwrap_or(IpAddr::V4(way.server))));
    let hosts = hosts.chain(if like_server { server_apt::hosts() } else { Vec::new() }).collect();
    let shared = HostNamespaces::default();
    Ok(PodRun {
        id,
        leases: Vec::new(),
        hostname,
        netns: way.path,
        address,
        resolv_conf,
        hosts,
        shared,
        containers: vec![container],
    })
}

/// Returns `resolv.conf` for a command, with the server's name servers. Loopback ones are unreachable from another network
/// namespace and are removed. If none remain, systemd-resolved's upstream servers are used.
fn resolv_conf_text(session: &BuildSession<'_>, in_server_network: bool) -> String {
    const OWN: &str = "/etc/resolv.conf";
    const SYSTEMD: &str = "/run/systemd/resolve/resolv.conf";
    let own = fs::read_to_string(OWN).unwrap_or_default();
    if in_server_network || session.builder.options.network.is_some() {
        return own;
    }
    let reachable = without_loopback(&own);
    if reachable.contains("nameserver") || !Path::new(SYSTEMD).exists() {
        return reachable;
    }
    without_loopback(&fs::read_to_string(SYSTEMD).unwrap_or_default())
}

fn without_loopback(text: &str) -> String {
    let reached = |line: &&str| {
        let server = line.strip_prefix("nameserver").map(str::trim);
        !server.is_some_and(|server| server.starts_with("127.") || server == "::1")
    };
    text.lines().filter(reached).map(|line| format!("{line}\n")).collect()
}

/// Starts the container and streams its output until it exits.
fn run_container(session: &BuildSession<'_>, pod: &PodRun, on_line: &dyn Fn(&str)) -> Result<CommandExit> {
    let tools = &session.builder.drivers;
    let could_not = |message: String| CommandExit { code: None, message: Some(message), oom_killed: false, last: Vec::new() };
    tools.budget.adjust();
    if let Err(error) = tools.runtime.ensure(pod) {
        return if error.retryable { Err(error.into()) } else { Ok(could_not(error.message)) };
    }
    let console = tools.inspect.attach(pod.id, None, true)?;
    console.stream.set_read_timeout(Some(CONSOLE_READ_TIMEOUT)).map_err(Error::io("read the command's output"))?;
    let poll = || {
        tools.budget.adjust();
        session.check_cancelled().is_err()
    };
    let ended = output::follow(&console.stream, on_line, &poll)?;
    if ended.code == Some(0) {
        return Ok(ended);
    }
    // The runtime's pod status may have more detail than the exit frame.
    let seen = tools.runtime.observe()?.into_iter().find(|status| status.id == pod.id);
    let (code, message, oom_killed) =
        seen.map_or((None, None, false), |status| (status.exit_code, status.message, status.oom_killed));
    Ok(CommandExit { code: ended.code.or(code), message: ended.message.or(message), oom_killed, ..ended })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_name_servers_are_removed() {
        let text = "# c\nnameserver 127.0.0.53\nnameserver 192.0.2.1\nnameserver ::1\noptions edns0\n";
        assert_eq!(without_loopback(text), "# c\nnameserver 192.0.2.1\noptions edns0\n");
    }
}
