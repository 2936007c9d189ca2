//! The values from which variables and bundle mounts are made.

use crate::{
    network::dns_config,
    pod::desired::{Desired, slot},
};
use api::{
    InstanceId, Name,
    assignment::{Assignment, ProjectedContent, ProjectedText},
    primitives::bundle::{self, Entries, WAITING_PREFIX},
    spec::{BundleMount, BundleRef, InstanceFact, instance_uid},
};
use driver::DriverError;
use std::{
    collections::{BTreeMap, btree_map::Entry},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    net::{IpAddr, Ipv4Addr},
};
use wire::encryption::Keys;

/// The facts of an instance, and those of its bundles that exist. Secrets are still encrypted.
pub struct Inputs {
    id: InstanceId,
    name: String,
    slot: u32,
    address: Ipv4Addr,
    server: Name,
    server_address: IpAddr,
    contents: BTreeMap<BundleRef, ProjectedContent>,
}

impl Inputs {
    pub fn new(id: InstanceId, told: Desired<'_>, assignment: &Assignment) -> Self {
        let slot = slot(&told.pod.display);
        let content = |bundle: &BundleRef| Some((bundle.clone(), told.file_sources.get(&bundle.key())?.clone()));
        Self {
            id,
            name: told.template.instance_name.as_ref().map_or_else(|| told.pod.hostname.clone(), |rule| rule.of(slot, id)),
            slot,
            address: dns_config::address(told.template, told.pod.address, &assignment.network),
            server: assignment.server.clone(),
            server_address: assignment.network.underlay,
            contents: told.template.bundles().filter_map(content).collect(),
        }
    }

    /// Returns a number that changes whenever a mount's files may. Containers can see it, so it depends on no bundle's values.
    pub fn fingerprint(&self, mount: &BundleMount) -> u64 {
        let versions: Vec<_> = mount.bundles().map(|bundle| self.contents.get(bundle).map(|content| content.version)).collect();
        let mut hasher = DefaultHasher::new();
        (format!("{mount:?}"), versions, &self.name, self.address, self.server.as_str(), self.server_address).hash(&mut hasher);
        hasher.finish()
    }
}

/// Reads [`Inputs`], and decodes each bundle only once.
pub struct Reader<'a> {
    inputs: &'a Inputs,
    keys: &'a Keys,
    decoded: BTreeMap<BundleRef, Entries>,
}

impl<'a> Reader<'a> {
    pub const fn new(inputs: &'a Inputs, keys: &'a Keys) -> Self {
        Self { inputs, keys, decoded: BTreeMap::new() }
    }

    pub fn fact(&self, fact: InstanceFact) -> String {
        let inputs = self.inputs;
        match fact {
            InstanceFact::Name => inputs.name.clone(),
            InstanceFact::Uid => instance_uid(&inputs.name, inputs.id).to_string(),
            InstanceFact::Ordinal => inputs.slot.saturating_sub(1).to_string(),
            InstanceFact::Address => inputs.address.to_string(),
            InstanceFact::ServerName => inputs.server.to_string(),
            InstanceFact::ServerAddress => inputs.server_address.to_string(),
        }
    }

    /// Returns a bundle's entries, or `None` if it is optional and missing.
    pub fn entries(&mut self, source: &BundleRef, optional: bool) -> Result<Option<&Entries>, DriverError> {
        let Some(content) = self.inputs.contents.get(source) else {
            return if optional { Ok(None) } else { Err(waiting(source, "does not exist")) };
        };
        let entries: &Entries = match self.decoded.entry(source.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => free.insert(decode(source, &content.text, self.keys)?),
        };
        Ok(Some(entries))
    }

    /// Returns the value of a key, or `None` if it is optional and missing.
    pub fn value(&mut self, source: &BundleRef, key: &str, optional: bool) -> Result<Option<&[u8]>, DriverError> {
        match self.entries(source, optional)?.and_then(|entries| entries.get(key)) {
            None if !optional => Err(waiting(source, &format!("has no key {key}"))),
            found => Ok(found.map(Vec::as_slice)),
        }
    }
}

fn decode(source: &BundleRef, text: &ProjectedText, keys: &Keys) -> Result<Entries, DriverError> {
    let entries = match text {
        ProjectedText::Plain(text) => bundle::decode(text.as_bytes()),
        ProjectedText::Sealed(text) => {
            let value =
                keys.open(text).map_err(|error| DriverError::retryable(format!("{}: {}", source.key(), error.message)))?;
            bundle::decode_secret(&value)
        }
    };
    entries.ok_or_else(|| waiting(source, "is not a JSON object of keys and Base64 values"))
}

/// Returns the error with which a pod waits until a bundle is created or corrected.
pub fn waiting(source: &BundleRef, problem: &str) -> DriverError {
    let (kind, name) = source.resource();
    DriverError::retryable(format!("{WAITING_PREFIX}{} {} {problem}", kind.as_str(), api::project::local_name(name.as_str())))
}
