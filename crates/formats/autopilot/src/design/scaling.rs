//! The main job's scaling rule.

use super::draft::Draft;
use crate::facts::Facts;
use api::{
    Error, Result,
    resource::{Autoscaler, Kind, autoscaler::DEFAULT_CPU},
    spec::NetworkMode,
    stack::StackObject,
    volume::unprotected::kept_path,
};
use serde::Deserialize as _;
use serde_json::json;

const DEFAULT_MAX: u32 = 10;
/// The fewest instances with `--ha`, so that one serves while the other is replaced.
const HA_MIN: u32 = 2;
/// The default target of an instance's requests per second. It scales an application that waits more than it computes.
const DEFAULT_REQUESTS: u32 = 100;

/// Returns the directories in which the main job keeps data on its server.
pub fn local_paths(draft: &Draft) -> Vec<&String> {
    let template = &draft.main.definition.template;
    let is_shared =
        |source: &str| draft.objects.iter().any(|volume| volume.name == source && !volume.spec["storage"]["source"].is_null());
    let written = template.containers.iter().flat_map(|container| {
        let mounts = container.mounts.iter().filter(|mount| !mount.read_only && !is_shared(&mount.source));
        mounts.map(|mount| &mount.target).chain(&container.volumes)
    });
    written.collect()
}

/// Whether the previous run has limited the application to one instance without a flag that says so.
pub fn was_limited(facts: &Facts) -> bool {
    let (own, flag) = (&facts.cluster.own, format!("{}max", crate::cluster::PREFIX));
    let is_asked = own.main_job().and_then(|job| job.annotations.get(&flag)).is_some_and(|max| max == "1");
    own.of_kind(Kind::Autoscaler).next().is_none_or(|rule| rule.spec["max"] == 1 && !is_asked)
}

/// Returns why the main job can have only one instance.
fn single_instance(draft: &Draft) -> Option<String> {
    let (template, first) = (&draft.main.definition.template, local_paths(draft).into_iter().min());
    let local = first.map(|path| format!("its data in {} is on one server, and instances cannot share it", kept_path(path)));
    let is_bound = template.network == NetworkMode::Host || template.attachments.iter().any(|own| own.address.is_some());
    local.or(draft.single_instance.clone()).or(is_bound.then(|| "its instances would need the same address".to_owned()))
}

fn describe(rule: &Autoscaler) -> String {
    let counted = |count: u32, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let targets = [
        rule.cpu.map(|cpu| format!("{cpu}% CPU")),
        rule.memory.map(|memory| format!("{memory}% memory")),
        rule.connections.map(|count| counted(count, "connection")),
        rule.requests.map(|count| format!("{} per second", counted(count, "request"))),
    ];
    let targets: Vec<String> = targets.into_iter().flatten().collect();
    let aim = if targets.is_empty() { String::new() } else { format!(", each with at most {}", targets.join(" and ")) };
    format!("{} to {} instances{aim}", rule.min, rule.max)
}

/// Gives a main job that is a worker the count that any other worker would have.
fn set_worker_count(draft: &mut Draft, facts: &Facts, worker: &str) -> Result<()> {
    if let Some(min) = facts.choices.min.filter(|min| *min > 1) {
        return Err(Error::usage("--min does not apply to a worker").hint(format!("use --min 1 --scale {worker}={min}")));
    }
    draft.main.definition.count = Some(facts.choices.counts()?.get(worker).copied().unwrap_or(1));
    draft.explain("scaling", format!("none, because the job is a worker; --scale {worker}=N sets its count"));
    Ok(())
}

/// Adds the main job's scaling rule, or fixes its count at one. A rule in a Compose file wins over the defaults.
pub fn add(draft: &mut Draft, facts: &Facts, has_site: bool) -> Result<()> {
    if let Some(worker) = draft.worker.clone() {
        return set_worker_count(draft, facts, &worker);
    }
    let (choices, job) = (&facts.choices, draft.main.name.clone());
    let declared = draft.all(Kind::Autoscaler).find(|rule| rule.name == job.as_str());
    let declared = declared.and_then(|rule| Autoscaler::deserialize(&rule.spec).ok());
    let replicas = draft.main.definition.count.take();
    let zero_after = choices.sleeps_after().filter(|_| has_site);
    // A Compose file that asks for several instances knows that they can share their data.
    let obstacle = single_instance(draft).filter(|_| declared.is_none() && replicas.is_none_or(|count| count <= 1));
    let rule = if let Some(why) = obstacle {
        if let Some(min) = choices.min.filter(|min| *min > 1) {
            return Err(Error::usage(format!("{job} cannot have {min} instances, because {why}")).hint("use --min 1"));
        }
        let limit = choices.max.filter(|max| *max > 1).map(|max| format!(" although --max is {max}")).unwrap_or_default();
        draft.explain("scaling", format!("one instance only{limit}, because {why}"));
        draft.main.definition.count = zero_after.is_none().then_some(1);
        zero_after.map(|_| Autoscaler { cpu: Some(DEFAULT_CPU), zero_after, ..Autoscaler::new(1, 1) })
    } else {
        let (cpu, requests) = (Some(DEFAULT_CPU), has_site.then_some(DEFAULT_REQUESTS));
        let base = declared.unwrap_or(Autoscaler { cpu, requests, ..Autoscaler::new(replicas.unwrap_or(1).max(1), DEFAULT_MAX) });
        let least = if choices.ha == Some(true) { HA_MIN } else { 0 };
        let min = choices.min.unwrap_or(base.min.max(least).min(choices.max.unwrap_or(u32::MAX)));
        let rule = Autoscaler {
            min,
            max: choices.max.unwrap_or(base.max.max(min)),
            cpu: choices.cpu.or(base.cpu),
            requests: choices.requests.filter(|_| has_site).or(base.requests),
            zero_after: if choices.zero_after.is_some() { zero_after } else { base.zero_after },
            ..base
        };
        draft.explain("scaling", describe(&rule));
        Some(rule)
    };
    let Some(rule) = rule else { return Ok(()) };
    if let Some(time) = rule.zero_after {
        draft.explain("scaling", format!("no instances after {time} without requests; the next request starts one"));
    }
    draft.put(StackObject::new(Kind::Autoscaler, job.as_str(), json!(rule)));
    Ok(())
}
