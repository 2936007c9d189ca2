//! Expands a load balancer into one of three forms: a container on each of its servers, a single-instance job if it has no fixed
//! servers, or a port that the kernel forwards.

use super::{
    backends::{Resolver, avoided::Avoided, is_container_address},
    certificates, instances, vip,
};
use crate::resource::{Expansion, managed_container};
use api::{
    ClusterState, Error, Name, Result,
    assignment::{Backend, Route},
    cluster::state::Forward,
    resource::{
        Lb, Record,
        lb::{Engine, STATISTICS_PORT, Traffic},
    },
    spec::{ContainerTemplate, HealthCheck, JobSpec, PodTemplate, Probe, Protocol, Spread},
};
use programs::{
    ConfigDir, haproxy, nginx,
    proxy::{Https, Member},
};
use std::num::NonZeroU16;

/// Validates a load balancer against the cluster state, and fills in the port whose health decides which server holds its
/// floating IP.
pub fn admit(state: &ClusterState, name: &Name, mut spec: Lb, before: Option<&Lb>) -> Result<Lb> {
    before.map_or(Ok(()), |before| check_change(name, before, &spec))?;
    if spec.engine == Engine::L4 {
        let resolver = Resolver::new(state);
        let mut new = spec.backends.iter().filter(|backend| before.is_none_or(|before| !before.backends.contains(backend)));
        if let Some(backend) =
            new.find(|backend| resolver.members(backend).iter().any(|member| forward_target(state, member).is_none()))
        {
            return Err(Error::usage(format!(
                "{backend} is not a container in the cluster's own network, and l4 forwards only to those: use haproxy"
            )));
        }
    }
    if let Some(mut floating) = spec.vip.take() {
        // A server holds the floating IP only while its own load balancer accepts connections.
        let plain = spec.publish.iter().find(|port| port.container == spec.port && port.single_address().is_none());
        floating.checks = plain.and_then(|port| NonZeroU16::new(port.host)).into_iter().collect();
        spec.vip = Some(vip::admit(state, name, floating, before.and_then(|before| before.vip.as_ref()))?);
    }
    Ok(spec)
}

/// Rejects a change of the load balancer's engine. Also rejects adding the first fixed server or removing the last, because that
/// would replace the job with containers or the containers with a job.
fn check_change(name: &Name, before: &Lb, spec: &Lb) -> Result<()> {
    let why = if before.engine != spec.engine {
        "its engine"
    } else if spec.engine != Engine::L4 && before.servers.is_empty() != spec.servers.is_empty() {
        "between named servers and none"
    } else {
        return Ok(());
    };
    Err(Error::usage(format!("{name} cannot change {why}")).hint("delete it, and create it again"))
}

/// Expands a load balancer into its containers, job or forwarded port, plus the containers of its floating IP.
pub fn expand(resolver: &Resolver<'_>, record: &Record, spec: &Lb) -> Expansion {
    let state = resolver.cluster_state();
    let mut out = spec.vip.as_ref().map(|floating| vip::expand(state, record, floating)).unwrap_or_default();
    let Some(image) = &spec.image else {
        return Expansion { forward: Some(forward(state, spec, &resolver.pool(&spec.backends))), ..out };
    };
    let pool = Avoided::of(state, record).filter(resolver.proxy_pool(&spec.backends));
    let dir = config_dir(state, spec, certificates::https(state, spec.frontend()), &pool);
    out.checked = dir.contents();
    let health = Some(HealthCheck::new(Probe::Tcp(STATISTICS_PORT)));
    let main = ContainerTemplate {
        health,
        limits: instances::limits(record),
        ..managed_container::template(dir, &record.name, image, &mut out)
    };
    let template = PodTemplate { publish: spec.publish.clone(), ..PodTemplate::new(main) };
    out.containers.extend(instances::containers(state, record, template.clone(), 0));
    out.jobs.extend(spec.servers.is_empty().then(|| job(record, template)));
    out
}

fn config_dir(state: &ClusterState, spec: &Lb, https: Https<'_>, pool: &[Member]) -> ConfigDir {
    let ipv6 = state.cluster.as_ref().is_some_and(|cluster| cluster.public_ipv6);
    if spec.engine == Engine::Haproxy {
        haproxy::config_dir(spec, https, pool, ipv6)
    } else {
        nginx::balancer::config_dir(spec, https, pool, ipv6)
    }
}

/// Returns the job of a balancer without named servers. It is created anew with each image, which replaces its instance.
fn job(record: &Record, template: PodTemplate) -> JobSpec {
    JobSpec::new(record.name.clone(), template, record.image_changed.unwrap_or(record.created))
}

/// Converts a backend address into a target for kernel forwarding. Only containers qualify, because the client's source address
/// is preserved and replies must return through the cluster.
fn forward_target(state: &ClusterState, member: &Member) -> Option<Backend> {
    let address = member.address().filter(|address| is_container_address(state, *address.ip()))?;
    Some(Backend { address, weight: NonZeroU16::new(member.weight.into())? })
}

fn forward(state: &ClusterState, spec: &Lb, pool: &[Member]) -> Forward {
    let route = Route {
        port: spec.port,
        protocol: if spec.protocol == Traffic::Udp { Protocol::Udp } else { Protocol::Tcp },
        address: None,
        vip: None,
        count: 1,
        except: Vec::new(),
        exclusive: false,
        spread: if spec.mode() == "source" { Spread::Source } else { Spread::Turns },
        targets: pool.iter().filter(|member| !member.vacant).filter_map(|member| forward_target(state, member)).collect(),
    };
    Forward { servers: spec.servers.clone(), route }
}
