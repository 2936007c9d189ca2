//! What nouns come to: containers, and texts of files. Computed from the snapshot whenever it says something else, and stored nowhere.

mod endpoint;
pub(crate) mod first;
pub(crate) mod network;
pub(crate) mod rule;
pub(crate) mod segment;
mod webserver;

use api::{
    Name, Result, Snapshot,
    assignment::{Given, GivenText},
    noun::{Kind, Record, Spec},
    spec::{ContainerSpec, Offers, PodTemplate, Power},
};
use imbl::OrdMap;
use std::sync::Arc;

/// What one record comes to.
#[derive(Default)]
pub struct Expansion {
    /// Containers, each with a name that is nobody else's. They keep their places and their files as all do, as long as they are here.
    pub containers: Vec<ContainerSpec>,
    /// Texts by what files call them: see [`api::spec::Source::Rendered`].
    texts: Vec<(String, GivenText)>,
}

/// What a record comes to now.
pub fn expansion(snapshot: &Snapshot, record: &Record) -> Expansion {
    match &record.spec {
        Spec::Endpoint(spec) => endpoint::expand(snapshot, record, spec),
        Spec::Webserver(spec) => webserver::expand(snapshot, record, spec),
        Spec::Config(_) | Spec::Secret(_) | Spec::Network(_) | Spec::Rule(_) => Expansion::default(),
    }
}

/// A record with all that nobody has asked for, in the place of another; refused when what is there stands against it.
pub fn settle(snapshot: &Snapshot, record: Record, before: Option<&Record>) -> Result<Record> {
    let before = before.map(|before| &before.spec);
    let spec = match (record.spec, before) {
        (Spec::Network(spec), Some(Spec::Network(before))) => network::settle(snapshot, &record.name, spec, Some(before))?.into(),
        (Spec::Network(spec), _) => network::settle(snapshot, &record.name, spec, None)?.into(),
        (Spec::Rule(spec), _) => rule::settle(snapshot, spec)?.into(),
        (spec, _) => spec,
    };
    Ok(Record { spec, ..record })
}

/// What there is of a kind without anybody having made it.
pub fn inborn(snapshot: &Snapshot, kind: Kind) -> Option<Record> {
    if kind == Kind::Network { network::first(snapshot) } else { None }
}

/// Puts into a snapshot what its records come to, in the place of what they came to before.
pub fn expand(snapshot: &mut Snapshot) {
    let records: Vec<Arc<Record>> = Kind::ALL.iter().flat_map(|kind| snapshot.records.of(*kind)).cloned().collect();
    let (mut owners, mut rendered) = (OrdMap::new(), OrdMap::new());
    for record in records {
        let Expansion { containers, texts } = expansion(snapshot, &record);
        for spec in containers {
            owners.insert(spec.name.clone(), (record.spec.kind(), record.name.clone()));
            if snapshot.containers.get(&spec.name).is_none_or(|known| **known != spec) {
                snapshot.containers.insert(spec.name.clone(), Arc::new(spec));
            }
        }
        rendered.extend(texts.into_iter().map(|(key, text)| (key, Given { version: version(&text), text })));
    }
    let gone: Vec<Name> = snapshot.owners.keys().filter(|name| !owners.contains_key(*name)).cloned().collect();
    gone.iter().for_each(|name| drop(snapshot.containers.remove(name)));
    (snapshot.owners, snapshot.rendered) = (owners, rendered);
}

/// The container of a record's own name, which is there as long as the record is.
fn container_of(record: &Record, template: PodTemplate) -> ContainerSpec {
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

/// What the container of a pod of one is called.
fn main_name() -> Name {
    match Name::parse("container", "main") {
        Ok(name) => name,
        Err(_) => unreachable!("main is a name"),
    }
}

fn version(text: &GivenText) -> u64 {
    let (GivenText::Plain(text) | GivenText::Sealed(text)) = text;
    fingerprint(text.as_bytes())
}

/// A number that another text hardly ever has: FNV-1a with 64 bits (RFC 9923).
fn fingerprint(text: &[u8]) -> u64 {
    text.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}
