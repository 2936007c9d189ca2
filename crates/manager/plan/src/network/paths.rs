//! Turns the broken paths that agents report into problems of servers.
//!
//! A test needs both directions, so both ends of a broken path report it. The problem belongs to the end with more broken paths,
//! and otherwise to the newer server. One blocked server is thus one problem. A path to a server that does not respond is none.

use api::{
    ClusterState, Name,
    assignment::sections::NETWORKS,
    cluster::server::Liveness,
    network::{
        connectivity::{Hop, PathCheckView},
        dataplane::{BGP_PORT, VXLAN_PORT},
        paths::{Fault, Surroundings, TestedPath, Transport},
        wireguard,
    },
    object::{ObjectKind, ObjectRef},
    problem::{Problem, ProblemCode},
    report::SectionReport,
};
use std::collections::BTreeSet;

/// The most peers that a problem names.
const MAX_NAMED: usize = 5;

/// Returns the problems that a server reports, followed by those of its paths.
pub fn server_problems(state: &ClusterState, server: &Name) -> Vec<Problem> {
    let mut all = state.reports.get(server).map(|report| report.read_problems()).unwrap_or_default();
    all.extend(problems(state, server));
    all
}

/// Returns the problems of a server's paths: at most one for each kind of fault, with the most serious first.
pub fn problems(state: &ClusterState, server: &Name) -> Vec<Problem> {
    let mut own = broken(state, server);
    let rank = |name: &Name, paths: &[TestedPath]| (peers(paths).len(), state.servers.get(name).map(|spec| spec.number));
    let own_rank = rank(server, &own);
    own.retain(|path| rank(&path.peer, &broken(state, &path.peer)) < own_rank);
    let with_code = |wanted: ProblemCode| {
        let paths = Vec::from_iter(own.iter().filter(|path| path.fault.map(code) == Some(wanted)).cloned());
        describe(server, &paths)
    };
    [ProblemCode::PathBlocked, ProblemCode::PathMtu, ProblemCode::PathLoss].into_iter().filter_map(with_code).collect()
}

/// Returns the rows for a test that a server has just run. Peers that do not respond are left out. So are those that have a
/// broken path to a third server, unless no path works.
pub fn test_results(state: &ClusterState, server: &Name, mut paths: Vec<TestedPath>) -> Vec<PathCheckView> {
    paths.retain(|path| state.liveness(&path.peer) == Liveness::Alive);
    if paths.iter().any(|path| path.fault.is_none()) {
        paths.retain(|path| broken(state, &path.peer).iter().all(|other| other.peer == *server));
    }
    let row = |path: &TestedPath| {
        let hop = |fault| match (fault, path.transport) {
            (Fault::Blocked, Transport::Tunnel | Transport::Encrypted) => Hop::Udp,
            (Fault::Blocked, Transport::Routed | Transport::Bgp) => Hop::Route,
            (Fault::Mtu(_), _) => Hop::Mtu,
            (Fault::Loss, _) => Hop::Link,
        };
        let message = describe(server, std::slice::from_ref(path)).map(|problem| problem.to_string());
        PathCheckView { from: server.to_string(), to: path.peer.to_string(), broken: path.fault.map(hop), message, hint: None }
    };
    paths.iter().map(row).collect()
}

/// Returns the servers at either end of a broken path.
pub(crate) fn affected_servers(state: &ClusterState) -> BTreeSet<Name> {
    let ends = |server: &Name| Vec::from_iter(broken(state, server).into_iter().flat_map(|path| [server.clone(), path.peer]));
    state.reports.keys().flat_map(ends).collect()
}

/// Returns the broken paths that a server reports, if both their ends respond. A report without any is not decoded.
pub(crate) fn broken(state: &ClusterState, server: &Name) -> Vec<TestedPath> {
    // Packet loss silences an agent now and then. A blocked path to a silent agent may instead lead to a server that is booting.
    let responds = |name: &Name, path: &TestedPath| match state.liveness(name) {
        Liveness::Alive => true,
        Liveness::AgentAway => path.fault != Some(Fault::Blocked),
        Liveness::Lost | Liveness::Unknown => false,
    };
    let has_any = |section: &SectionReport| section.observed["broken"].as_array().is_some_and(|all| !all.is_empty());
    let report = state.reports.get(server).filter(|report| report.sections.get(NETWORKS).is_some_and(has_any));
    let mut paths = report.map(|report| Surroundings::of(report).broken).unwrap_or_default();
    paths.retain(|path| responds(server, path) && responds(&path.peer, path));
    paths
}

fn peers(paths: &[TestedPath]) -> BTreeSet<&str> {
    paths.iter().map(|path| path.peer.as_str()).collect()
}

const fn code(fault: Fault) -> ProblemCode {
    match fault {
        Fault::Blocked => ProblemCode::PathBlocked,
        Fault::Mtu(_) => ProblemCode::PathMtu,
        Fault::Loss => ProblemCode::PathLoss,
    }
}

/// Describes paths that have the same kind of fault. It names no network, because a network belongs to a project.
fn describe(server: &Name, paths: &[TestedPath]) -> Option<Problem> {
    let (first, all) = (paths.first()?, peers(paths));
    let mut named = Vec::from_iter(all.iter().copied().take(MAX_NAMED)).join(", ");
    if all.len() > MAX_NAMED {
        named = format!("{named} and {} more", all.len() - MAX_NAMED);
    }
    let problem = Problem::new(code(first.fault?)).with_object(ObjectRef::new(ObjectKind::Server, server));
    let problem = problem.with_fact("server", server).with_fact("peers", named);
    let problem = match first.transport {
        Transport::Tunnel => problem.with_remedy(format!("roost network check {server} {}", first.peer)),
        Transport::Encrypted | Transport::Routed | Transport::Bgp => problem,
    };
    let mtus = paths.iter().filter_map(|path| if let Some(Fault::Mtu(mtu)) = path.fault { Some(mtu) } else { None });
    if let Some(mtu) = mtus.min() {
        return Some(problem.with_fact("mtu", mtu));
    }
    let transports: BTreeSet<Transport> = paths.iter().map(|path| path.transport).collect();
    Some(problem.with_fact("traffic", Vec::from_iter(transports.into_iter().map(traffic)).join(" and ")))
}

/// Names what the network between the servers must carry for a transport.
fn traffic(transport: Transport) -> String {
    match transport {
        Transport::Tunnel => format!("UDP port {VXLAN_PORT}"),
        Transport::Encrypted => format!("UDP port {}", wireguard::PORT),
        Transport::Routed => "packets with containers' addresses".to_owned(),
        Transport::Bgp => format!("TCP port {BGP_PORT} and packets with containers' addresses"),
    }
}
