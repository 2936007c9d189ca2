//! Queries running managed services for their state, and checks whether they would accept a change.

use crate::{Control, admit, host_ports, proxy, view};
use api::{
    ClusterState, Error, Name, Result, Target,
    assignment::ProjectedText,
    cluster::server::Liveness,
    network::{
        connectivity::{ATTEMPTS_MAX, ConnectivityProbe, Outcome, ProbeKind},
        request_chain::{self, Chain, Status},
    },
    path,
    plan::Placement,
    resource::{Record, Spec, Vip},
    spec::{Protocol, PublishedPort},
    stream::ExecRequest,
};
use futures_util::future::{join_all, try_join_all};
use http::Method;
use plan::{ChainBuilder, ProbeResults};
use std::{collections::BTreeMap, net::SocketAddrV4, path::Path, time::Duration};
use tarball::pack::{Options, Packer};
use tokio::time::timeout;
use wire::framing::exec::CommandExit;

/// The timeout for a container's status query.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a configuration check, and for probes.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// The exit code with which a script rejects a configuration (`EX_CONFIG` of sysexits.h).
const EXIT_BAD_CONFIG: i32 = 78;

/// Returns the placement of a managed service's container.
pub fn placement<'a>(state: &'a ClusterState, name: &Name) -> Result<&'a Placement> {
    Ok(proxy::resolve(state, &Target { server: None, name: name.clone(), slot: None })?.1)
}

/// Runs a subcommand of a managed container's control script, and returns its exit status and output.
pub async fn run(control: &Control, container: &Name, verb: &str, input: &[u8]) -> Result<(CommandExit, Vec<u8>)> {
    let state = control.cache.current().state;
    let at = placement(&state, container)?;
    let request = ExecRequest {
        container: None,
        stdin: true,
        ..ExecRequest::new(container.clone(), request_chain::control_command(&[verb]))
    };
    let agent = proxy::agent(control, &state, &at.server)?;
    let stream = agent.upgrade(&format!("{}/{}/exec", path::INSTANCES, at.id), &request).await?;
    let mut output = Vec::new();
    Ok((wire::framing::exec::run(stream, input, &mut output).await?, output))
}

async fn run_probes(control: &Control, server: &Name, attempts: Vec<ConnectivityProbe>) -> Result<Vec<Outcome>> {
    proxy::agent(control, &control.cache.current().state, server)?
        .with_timeout(CHECK_TIMEOUT)
        .send(Method::POST, path::REACH, &attempts)
        .await
}

/// Probes a managed service, and returns the state of each hop that a request to it passes through.
pub async fn chain(control: &Control, state: &ClusterState, record: &Record, host: Option<&str>) -> Chain {
    let runs = view::record_containers(state, record);
    let picture = ChainBuilder { state, record, runs: &runs, host };
    let statuses = join_all(runs.iter().filter(|runs| runs.serves).map(|runs| status(control, &runs.name)));
    let (statuses, probes) = tokio::join!(statuses, probe_backends(control, &picture));
    picture.build(&ProbeResults { statuses: statuses.into_iter().flatten().collect(), probes: probes.unwrap_or_default() })
}

async fn status(control: &Control, container: &Name) -> Option<(Name, Status)> {
    let (_, output) = timeout(STATUS_TIMEOUT, run(control, container, "status", &[])).await.ok()?.ok()?;
    Some((container.clone(), serde_json::from_slice(&output).ok()?))
}

/// Probes the backends from where the load balancer itself connects: its container or its server.
async fn probe_backends(control: &Control, picture: &ChainBuilder<'_>) -> Option<BTreeMap<SocketAddrV4, Outcome>> {
    let (state, targets) = (picture.state, Some(picture.probe_targets()).filter(|targets| !targets.is_empty())?);
    let (server, from) = match state.forwards.get(&picture.record.name) {
        Some(own) => (state.servers.keys().find(|server| own.is_on(server) && state.liveness(server) == Liveness::Alive)?, None),
        None => placement(state, &picture.main_containers().find(|runs| runs.serves)?.name)
            .ok()
            .map(|at| (&at.server, Some(at.id)))?,
    };
    let attempts =
        targets.iter().take(ATTEMPTS_MAX).map(|to| ConnectivityProbe { from, what: ProbeKind::Connect(*to) }).collect();
    Some(targets.into_iter().zip(run_probes(control, server, attempts).await.ok()?).collect())
}

/// Rejects a change to a managed service that its servers or its program would not accept, before anything is written.
pub async fn check_with_servers(control: &Control, state: &ClusterState, record: &Record) -> Result<()> {
    let before = state.records.get(record.spec.kind(), &record.name);
    let same_servers = before.filter(|before| before.spec.instance_servers() == record.spec.instance_servers());
    let known = same_servers.map(|before| wanted_ports(&before.spec)).unwrap_or_default();
    let new: Vec<_> = wanted_ports(&record.spec).into_iter().filter(|port| !known.contains(port)).collect();
    host_ports::refresh(control, &new, None).await;
    if let Some(vip) = record.spec.floating_ip() {
        let known = before.and_then(|before| before.spec.floating_ip());
        let new = vip.servers.iter().filter(|server| known.is_none_or(|known| !known.servers.contains(server)));
        try_join_all(new.map(|server| check_floating_ip(control, vip, server, known.is_some()))).await?;
    }
    check_configuration(control, state, record).await
}

fn wanted_ports(spec: &Spec) -> Vec<PublishedPort> {
    match spec {
        Spec::Lb(lb) if lb.image.is_none() => {
            vec![PublishedPort { host: lb.port, container: lb.port, count: 1, protocol: Protocol::Tcp, address: None }]
        }
        other => other.clone().ports().cloned().unwrap_or_default(),
    }
}

/// Rejects a floating IP outside the server's subnets. Unless `is_ours`, also rejects one that another machine already answers
/// for.
async fn check_floating_ip(control: &Control, vip: &Vip, server: &Name, is_ours: bool) -> Result<()> {
    let address = vip.address;
    match run_probes(control, server, vec![ConnectivityProbe { from: None, what: ProbeKind::Neighbour(address) }]).await?.pop() {
        Some(Outcome::Fine) if !is_ours => {
            Err(Error::conflict(format!("a machine has {address} already: choose a free address")))
        }
        Some(Outcome::Refused(why)) => Err(Error::usage(format!("{address} is outside the subnets of {server}: {why}"))),
        Some(Outcome::Fine | Outcome::Silent) | None => Ok(()),
    }
}

/// Asks a managed service's running program to validate its new configuration. The check is skipped if no container is running,
/// because there is then no working configuration to break.
async fn check_configuration(control: &Control, state: &ClusterState, record: &Record) -> Result<()> {
    let (runs, files, name) = (view::record_containers(state, record), plan::expand_record(state, record).checked, &record.name);
    let picture = ChainBuilder { state, record, runs: &runs, host: None };
    let running: Vec<_> = picture.main_containers().filter(|runs| runs.serves && !files.is_empty()).collect();
    let unchecked = || Error::failed(format!("{name} cannot check its new configuration, so nothing was changed"));
    let Some(checked) = check_on_any(control, &running, &archive(control, files)?).await else { return Ok(()) };
    match checked.map_err(|error| unchecked().detail(error.message))? {
        ended if ended.code == EXIT_BAD_CONFIG => {
            ended.success_or(Error::usage(format!("{name} refuses this configuration, so nothing was changed")))
        }
        ended => ended.success_or(unchecked()),
    }
}

/// Packs files, with their secrets decrypted, as input for the `check` subcommand of a container's script.
pub fn archive(control: &Control, files: Vec<(String, ProjectedText)>) -> Result<Vec<u8>> {
    let failed = |error| Error::failed(format!("cannot pack a configuration: {error}"));
    let mut bytes = Vec::new();
    let mut out = Packer::new(&mut bytes, Options::default());
    for (name, text) in files {
        let text = match text {
            ProjectedText::Plain(text) => text,
            ProjectedText::Sealed(sealed) => admit::secret_values::decrypt_text(&sealed, &control.secrets)?.into(),
        };
        out.add_bytes(Path::new(&name), text.as_bytes()).map_err(failed)?;
    }
    out.finish().map_err(failed)?;
    Ok(bytes)
}

/// Runs the configuration check on `files` in the first of these containers that can be reached. Returns `None` if there is no
/// container.
async fn check_on_any(
    control: &Control,
    running: &[&api::resource::ResourceContainer],
    files: &[u8],
) -> Option<Result<CommandExit>> {
    let mut outcome = None;
    for runs in running {
        // A server that has just failed still counts as alive, and the call to it would hang.
        let is_gone = |cached: &crate::state_cache::CachedState| {
            running.len() > 1 && runs.server.as_ref().is_some_and(|server| cached.state.liveness(server) != Liveness::Alive)
        };
        let mut worlds = control.cache.subscribe();
        let gone = async { worlds.wait_for(is_gone).await.is_ok() };
        let silent = || Error::unreachable(format!("{} does not answer", runs.name));
        let checked = tokio::select! {
            biased;
            true = gone => Err(silent()),
            checked = timeout(CHECK_TIMEOUT, run(control, &runs.name, "check", files)) => checked.unwrap_or_else(|_| Err(silent())),
        };
        match checked {
            Ok((ended, _)) => return Some(Ok(ended)),
            Err(error) => outcome = Some(Err(error)),
        }
    }
    outcome
}
