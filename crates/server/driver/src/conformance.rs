//! Conformance suites for the driver traits. Every implementation calls these functions from its tests.
//!
//! An error names the part of the contract that was violated.

use crate::{
    Images, Network, Runtime,
    image::Upper,
    runtime::{PodRun, PodState},
};
use model::{
    image::{COMMIT_LABEL, ConfigChange},
    network::dataplane::{Dataplane, PodLink},
    primitives::quantity::Span,
};

/// The result of a suite. An error describes the violated contract.
pub type Verdict = Result<(), String>;

fn require(holds: bool, what: &str) -> Verdict {
    if holds { Ok(()) } else { Err(format!("contract violated: {what}")) }
}

fn require_ok<T>(result: crate::Result<T>, what: &str) -> Result<T, String> {
    result.map_err(|error| format!("{what}: {error}"))
}

/// Checks that a pod can be prepared, started, frozen, stopped, restarted and removed. `pod` must keep running until it is
/// stopped.
pub fn runtime(runtime: &dyn Runtime, pod: &PodRun) -> Verdict {
    let find = || {
        let listed = require_ok(runtime.observe(), "observe")?.into_iter().find(|status| status.id == pod.id);
        let single = require_ok(runtime.observe_pod(pod.id), "observe_pod")?;
        require(single == listed, "one pod is observed as it is among all").map(|()| listed)
    };
    require(find()?.is_none(), "a pod that was never made is not observed")?;
    require_ok(runtime.remove(pod.id), "remove of nothing")?;
    let made = require_ok(runtime.prepare(pod), "prepare")?;
    require(made.state == PodState::Stopped && made.exit_code.is_none(), "a prepared pod has not run")?;
    require(find()?.as_ref() == Some(&made), "a prepared pod is observed as prepared")?;
    let first = require_ok(runtime.ensure(pod), "ensure")?;
    require(first.state == PodState::Running && first.pid.is_some(), "ensure makes it run")?;
    let second = require_ok(runtime.ensure(pod), "ensure again")?;
    require(second.pid == first.pid, "ensure leaves a pod that runs alone")?;
    require(require_ok(runtime.prepare(pod), "prepare of what runs")?.pid == first.pid, "prepare leaves a pod that runs alone")?;
    require(find()?.is_some_and(|status| status.pid == first.pid), "a running pod is observed")?;
    require_ok(runtime.freeze(pod.id, true), "freeze")?;
    require(find()?.is_some_and(|status| status.state == PodState::Frozen), "a frozen pod is observed as frozen")?;
    require_ok(runtime.freeze(pod.id, false), "thaw")?;
    let stopped = require_ok(runtime.stop(pod.id, Span::seconds(1)), "stop")?;
    require(stopped.state == PodState::Stopped && stopped.exit_code.is_some(), "stop returns the exit code")?;
    require_ok(runtime.stop(pod.id, Span::seconds(1)), "stop again")?;
    require(find()?.is_some_and(|status| status.state == PodState::Stopped), "a stopped pod is observed as stopped")?;
    let third = require_ok(runtime.ensure(pod), "ensure after stop")?;
    require(third.state == PodState::Running && third.pid != first.pid, "ensure starts a stopped pod again")?;
    require_ok(runtime.remove(pod.id), "remove of what runs")?;
    require(find()?.is_none(), "a removed pod is not observed")
}

/// Checks that the server's network state (`dataplane`) and a pod's link can be applied repeatedly, and that the link can be
/// removed.
pub fn network(network: &dyn Network, dataplane: &Dataplane, link: &PodLink) -> Verdict {
    let links =
        || require_ok(network.observe_pods(), "observe_pods").map(|ids| ids.into_iter().filter(|id| *id == link.id).count());
    require_ok(network.ensure(dataplane), "ensure")?;
    require_ok(network.ensure(dataplane), "ensure again")?;
    require_ok(network.remove_pod(link.id), "remove_pod of nothing")?;
    require(links()? == 0, "a pod without link is not observed")?;
    let first = require_ok(network.ensure_pod(link), "ensure_pod")?;
    let second = require_ok(network.ensure_pod(link), "ensure_pod again")?;
    require(first == second, "ensure_pod finds what it made")?;
    require(links()? == 1, "a link is observed once")?;
    require(require_ok(network.connections(link.id), "connections")? == 0, "a new pod has no connections")?;
    require_ok(network.traffic(link.id), "traffic")?;
    require_ok(network.remove_pod(link.id), "remove_pod")?;
    require(links()? == 0, "a removed link is not observed")
}

/// Checks that committing a writable layer creates a complete, reproducible image and leaves the base image unchanged. `upper`
/// must not be empty, and `base` must have no Roost labels.
pub fn commit(images: &dyn Images, base: &str, upper: &Upper) -> Verdict {
    let labelled =
        |name: &str| ConfigChange { labels: [(COMMIT_LABEL.to_owned(), name.to_owned())].into(), ..Default::default() };
    let commit = |base: &str, upper, change: &ConfigChange| require_ok(images.commit(base, upper, change, &|_| {}), "commit");
    let absent = format!("sha256:{:064x}", 0);
    require(images.commit(&absent, Some(upper), &ConfigChange::default(), &|_| {}).is_err(), "a missing base image is rejected")?;
    let before = require_ok(images.find(base), "find")?.ok_or("the base is not here")?;
    let made = commit(base, Some(upper), &labelled("c1"))?;
    require(require_ok(images.find(&made.digest), "find")?.as_ref() == Some(&made), "the committed image is found")?;
    require(made.config.labels.get(COMMIT_LABEL).is_some_and(|name| name == "c1"), "labels are added")?;
    require(made.layers.len() == before.layers.len() + 1, "the changes add one layer")?;
    require(commit(base, Some(upper), &labelled("c1"))? == made, "the same change gives the same image")?;
    require(commit(base, Some(upper), &labelled("c2"))?.digest != made.digest, "another configuration gives another image")?;
    require(commit(base, None, &ConfigChange::default())?.layers == before.layers, "no change adds no layer")?;
    let next = commit(&made.digest, None, &ConfigChange::default())?;
    require(!next.config.labels.contains_key(COMMIT_LABEL), "origin labels are not inherited")?;
    require(require_ok(images.find(base), "find")? == Some(before), "the base stays as it is")
}
