//! Expands resources such as databases and load balancers into containers, jobs, forwarded ports and file contents. The result is
//! recomputed whenever the relevant cluster state changes, and is never stored.

pub(crate) mod db;
mod endpoint;
pub(crate) mod expander;
mod listen_ports;
mod managed_container;
pub(crate) mod network;
pub mod proxy;

use api::{
    ClusterState, Name, Result,
    assignment::{ProjectedContent, ProjectedText},
    cluster::state::Forward,
    resource::{Kind, Record, Spec},
    spec::{ContainerSpec, JobSpec, Offers, PodTemplate, Power},
};
use imbl::OrdMap;
use proxy::backends::Resolver;
use std::sync::Arc;

/// The containers, jobs and files that implement one resource, such as a database or a load balancer.
#[derive(Default)]
pub struct Expansion {
    /// The resource's containers, each with a unique name. Like any other container, each keeps its placement and files for as
    /// long as it is listed here.
    pub containers: Vec<ContainerSpec>,
    /// The resource's jobs, used for workloads that may move between servers.
    pub jobs: Vec<JobSpec>,
    /// The port that the kernel forwards, if the resource is a layer 4 load balancer.
    pub forward: Option<Forward>,
    /// New configuration files, by name, that a running container of the resource can validate before they replace its current
    /// files.
    pub checked: Vec<(String, ProjectedText)>,
    /// The rendered file contents, by the key that [`api::spec::Source::Rendered`] refers to.
    texts: Vec<(String, ProjectedText)>,
}

/// Computes the containers, jobs and files that implement one resource in the current cluster state.
pub fn expand_record(state: &ClusterState, record: &Record) -> Expansion {
    expand_with_resolver(&Resolver::new(state), record)
}

fn expand_with_resolver(resolver: &Resolver<'_>, record: &Record) -> Expansion {
    let state = resolver.cluster_state();
    match &record.spec {
        Spec::Db(spec) => db::clients::expand(state, record, spec),
        Spec::Endpoint(spec) => endpoint::expand(state, record, spec),
        Spec::Lb(spec) => proxy::load_balancer::expand(resolver, record, spec),
        Spec::Vip(spec) => proxy::vip::expand(state, record, spec),
        Spec::Webserver(spec) => proxy::webserver::expand(resolver, record, spec),
        Spec::Autoscaler(_)
        | Spec::Backup(_)
        | Spec::Config(_)
        | Spec::Fleet(_)
        | Spec::Manifest(_)
        | Spec::Policy(_)
        | Spec::Pool(_)
        | Spec::Share(_)
        | Spec::Secret(_)
        | Spec::Network(_)
        | Spec::Rule(_)
        | Spec::Vservice(_)
        | Spec::Channel(_)
        | Spec::Webhook(_) => Expansion::default(),
    }
}

/// Validates a new or changed resource against the cluster state, and fills in the values that the user did not specify. `before`
/// is the stored version that `record` replaces.
pub fn admit_record(state: &ClusterState, record: Record, before: Option<&Record>) -> Result<Record> {
    proxy::instances::check(state, &record, before)?;
    let before = before.map(|before| &before.spec);
    listen_ports::check(&record.name, &record.spec, before)?;
    let mut spec: Spec = match (record.spec.clone(), before) {
        (Spec::Db(spec), Some(Spec::Db(before))) => db::clients::admit(state, &record, spec, Some(before))?.into(),
        (Spec::Db(spec), _) => db::clients::admit(state, &record, spec, None)?.into(),
        (Spec::Lb(spec), Some(Spec::Lb(before))) => proxy::load_balancer::admit(state, &record.name, spec, Some(before))?.into(),
        (Spec::Lb(spec), _) => proxy::load_balancer::admit(state, &record.name, spec, None)?.into(),
        (Spec::Vip(spec), _) => proxy::vip::admit(state, &record.name, spec, before.and_then(Spec::floating_ip))?.into(),
        (Spec::Webserver(spec), _) => {
            proxy::webserver::admit(state, &record.name, spec, before.and_then(Spec::floating_ip))?.into()
        }
        (Spec::Network(spec), Some(Spec::Network(before))) => network::admit(state, &record.name, spec, Some(before))?.into(),
        (Spec::Network(spec), _) => network::admit(state, &record.name, spec, None)?.into(),
        (Spec::Rule(spec), _) => network::rule::admit(state, spec)?.into(),
        (Spec::Vservice(spec), _) => crate::network::vservices::allocate(state, &record.name, spec)?.into(),
        (spec, _) => spec,
    };
    if let Some(before) = before {
        proxy::certificates::keep_until_issued(state, &mut spec, before);
    }
    Ok(Record { spec, ..record })
}

/// Returns the built-in resource of a kind, which exists without being created. Only the default network is built in.
pub fn builtin(state: &ClusterState, kind: Kind) -> Option<Record> {
    if kind == Kind::Network { network::default_network(state) } else { None }
}

/// Generates the containers, jobs and files of all resources, and puts them into the cluster state in place of those generated
/// before.
pub fn expand(state: &mut ClusterState) {
    let seen = state.clone();
    (state.owners, state.rendered, state.forwards) = Default::default();
    let resolver = Resolver::new(&seen);
    for record in seen.records.without_manifests() {
        insert_expansion(state, &resolver, record);
    }
    remove_unowned(state, seen.owners.keys());
}

/// Adds the expansion of a resource to the state. Returns the names of its workloads, and the keys of its files.
fn insert_expansion(state: &mut ClusterState, resolver: &Resolver<'_>, record: &Record) -> (Vec<Name>, Vec<String>) {
    let Expansion { containers, jobs, forward, texts, .. } = expand_with_resolver(resolver, record);
    let names: Vec<Name> = containers.iter().map(|spec| &spec.name).chain(jobs.iter().map(|spec| &spec.name)).cloned().collect();
    let keys = texts.iter().map(|(key, _)| key.clone()).collect();
    state.owners.extend(names.iter().map(|name| (name.clone(), (record.spec.kind(), record.name.clone()))));
    containers.into_iter().for_each(|spec| insert_if_changed(&mut state.containers, spec.name.clone(), spec));
    jobs.into_iter().for_each(|spec| insert_if_changed(&mut state.jobs, spec.name.clone(), spec));
    state.forwards.extend(forward.map(|forward| (record.name.clone(), forward)));
    state.rendered.extend(texts.into_iter().map(|(key, text)| (key, ProjectedContent { version: content_version(&text), text })));
    (names, keys)
}

/// Removes those of these generated workloads that no longer have an owner.
fn remove_unowned<'a>(state: &mut ClusterState, names: impl Iterator<Item = &'a Name>) {
    for gone in names.filter(|name| !state.owners.contains_key(*name)) {
        state.containers.remove(gone);
        state.jobs.remove(gone);
    }
}

/// Inserts a spec unless an equal one is stored, so that an unchanged spec keeps its `Arc` allocation.
fn insert_if_changed<T: PartialEq>(all: &mut OrdMap<Name, Arc<T>>, name: Name, spec: T) {
    if all.get(&name).is_none_or(|known| **known != spec) {
        all.insert(name, Arc::new(spec));
    }
}

/// Returns `NAME-PART`, the name of one of a resource's containers. Fails if the resulting name is too long.
fn part_name(name: &Name, part: impl std::fmt::Display) -> Result<Name> {
    let long = |_| api::Error::usage(format!("{name}-{part} is too long for a container: choose a shorter name than {name}"));
    Name::parse("container", &format!("{name}-{part}")).map_err(long)
}

/// Returns the spec of a container that has the resource's name and creation time.
fn container_spec(record: &Record, template: PodTemplate) -> ContainerSpec {
    ContainerSpec {
        name: record.name.clone(),
        template: Arc::new(template),
        server: None,
        address: None,
        avoid: Vec::new(),
        hosts: Vec::new(),
        offers: Offers::default(),
        power: Power::On,
        restarts: 0,
        grace: None,
        remove_on_exit: false,
        created: record.created,
    }
}

/// Returns the name of the only container in a single-container pod.
fn main_name() -> Name {
    match Name::parse("container", "main") {
        Ok(name) => name,
        Err(_) => unreachable!("main is a name"),
    }
}

/// The length, in digits, of the random nonce at the start of an encrypted text.
const NONCE_DIGITS: usize = 24;

/// Hashes a file's content to detect changes. For an encrypted secret only the nonce is hashed. Rotating the encryption key keeps
/// the nonce, and so does not reload any service.
fn content_version(text: &ProjectedText) -> u64 {
    match text {
        ProjectedText::Plain(text) => fingerprint(text.as_bytes()),
        ProjectedText::Sealed(text) => fingerprint(text.get(..NONCE_DIGITS).unwrap_or(text).as_bytes()),
    }
}

/// Hashes the bytes with 64-bit FNV-1a (RFC 9923).
pub(crate) fn fingerprint(text: &[u8]) -> u64 {
    text.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}
