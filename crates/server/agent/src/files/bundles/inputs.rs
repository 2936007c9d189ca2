//! The values from which variables and bundle mounts are made.

use crate::{
    identity::credentials::{self, Credentials},
    network::dns_config,
    pod::desired::{Desired, slot},
};
use driver::DriverError;
use model::{
    InstanceId, Name,
    assignment::{Assignment, ProjectedContent, ProjectedText, vservices::VserviceTable},
    primitives::bundle::{self, Entries},
    project::ProjectId,
    spec::{
        BundleMount, BundleRef, InstanceFact, PodTemplate, instance_uid,
        service_account::{AUTHORITY_KEY, TokenFile},
    },
};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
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
    project: ProjectId,
    vservices: Option<VserviceTable>,
    api_variables: Vec<(String, String)>,
    account: Option<Arc<Credentials>>,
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
            project: ProjectId::of(&told.pod.display),
            vservices: assignment.names.vservices.clone(),
            api_variables: told
                .template
                .service_account
                .iter()
                .flat_map(|_| credentials::variables(&assignment.network))
                .collect(),
            account: None,
        }
    }

    /// Adds the tokens, and the bundle with the cluster's CA. That replaces a stored one, which may come from another cluster.
    pub fn add_account(&mut self, template: &PodTemplate, credentials: Arc<Credentials>) {
        if let Some(source) = template.bundles().find(|source| template.is_authority(source)) {
            let text = bundle::encode(&Entries::from([(AUTHORITY_KEY.to_owned(), credentials.authority.clone().into_bytes())]));
            let mut hasher = DefaultHasher::new();
            text.hash(&mut hasher);
            self.contents
                .insert(source.clone(), ProjectedContent { version: hasher.finish(), text: ProjectedText::Plain(text.into()) });
        }
        self.account = Some(credentials);
    }

    /// Returns a number that changes whenever a mount's files may. Containers can see it, so it depends on no bundle's values.
    pub fn fingerprint(&self, mount: &BundleMount) -> u64 {
        let versions: Vec<_> = mount.bundles().map(|bundle| self.contents.get(bundle).map(|content| content.version)).collect();
        let mut hasher = DefaultHasher::new();
        (format!("{mount:?}"), versions, &self.name, self.address, self.server.as_str(), self.server_address).hash(&mut hasher);
        self.account.as_ref().filter(|_| !mount.tokens.is_empty()).map(|account| account.version).hash(&mut hasher);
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

    /// Returns the names and values of the variables for the virtual services of the instance's project.
    pub fn vservice_variables(&self) -> Vec<(String, String)> {
        self.inputs.vservices.as_ref().map(|table| variables_of(table, self.inputs.project)).unwrap_or_default()
    }

    /// Returns the variables with the address of the Kubernetes API, if the pod has a service account.
    pub fn api_variables(&self) -> &[(String, String)] {
        &self.inputs.api_variables
    }

    /// Returns a token, which is empty until a manager has issued it.
    pub fn token(&self, file: &TokenFile) -> &str {
        self.inputs.account.as_ref().and_then(|account| account.tokens.get(&file.key())).map_or("", String::as_str)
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

fn variables_of(table: &VserviceTable, project: ProjectId) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for (name, service) in table.iter().filter(|(name, _)| name.project() == project) {
        let Some((address, first)) = service.address.zip(service.ports.first()) else { continue };
        let key = |suffix: &str| format!("{}_SERVICE_{suffix}", name.local()).to_ascii_uppercase().replace('-', "_");
        all.extend([(key("HOST"), address.to_string()), (key("PORT"), first.port.to_string())]);
        let named = service.ports.iter().filter(|port| !port.name.is_empty());
        all.extend(named.map(|port| (key(&format!("PORT_{}", port.name)), port.port.to_string())));
    }
    all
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
    let message = format!("waits for a bundle: {} {} {problem}", kind.as_str(), model::project::local_name(name.as_str()));
    DriverError { is_waiting: true, ..DriverError::retryable(message) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_projects_services_with_an_address_become_variables() {
        let service = json!({"address": "10.96.0.5", "ports": [{"name": "sql", "port": 5432, "protocol": "tcp"}]});
        let table: VserviceTable = model::json::from_value(json!({"my-db": service, "headless": {}})).unwrap();
        let all: Vec<_> = variables_of(&table, ProjectId::DEFAULT).iter().map(|(name, text)| format!("{name}={text}")).collect();
        assert_eq!(all, ["MY_DB_SERVICE_HOST=10.96.0.5", "MY_DB_SERVICE_PORT=5432", "MY_DB_SERVICE_PORT_SQL=5432"]);
        assert!(variables_of(&table, ProjectId::from_random([1; 3])).is_empty());
    }
}
