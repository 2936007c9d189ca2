//! The configs, secrets and jobs in a restore point.
//!
//! A cluster backup has them in its copy of the store. The backup of a container or job has a store of the same form with only
//! its own records, so both are read the same way. The secrets in this smaller store are encrypted with a new key, so that the
//! cluster's key stays out of the backup's repository.

use api::{
    ClusterState, Error, Name, Result,
    backup::{Subject, contents::ManagerState},
    cluster::store_key,
    object::{ObjectKind, ObjectRef},
    resource::{Kind, Secret, Spec},
    spec::PodTemplate,
};
use cluster::{codec::encode, recover};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use wire::encryption::{Keys, SealKey};

/// Returns the configs and secrets that a template mounts or reads as bundles.
pub fn mounted_resources(template: &PodTemplate) -> BTreeSet<(Kind, &Name)> {
    let files = template.containers.iter().flat_map(|member| &member.files).filter_map(|file| file.from.resource());
    files.chain(template.bundles().map(|bundle| bundle.resource())).collect()
}

#[derive(Default)]
struct Store(BTreeMap<String, String>);

impl Store {
    fn put(&mut self, key: String, value: Option<impl Serialize>) -> Result<()> {
        if let Some(value) = value {
            self.0.insert(key, String::from_utf8_lossy(&encode(&value)?).into_owned());
        }
        Ok(())
    }

    /// Adds an object's metadata, if it has labels or annotations that a restore would bring back.
    fn put_metadata(&mut self, state: &ClusterState, object: &ObjectRef) -> Result<()> {
        let stored = state.metadata.get(&object.path());
        self.put(object.metadata_key(), stored.filter(|stored| !stored.labels.is_empty() || !stored.annotations.is_empty()))
    }

    fn put_job(&mut self, state: &ClusterState, name: &Name, template: &PodTemplate) -> Result<()> {
        self.put(store_key::for_name(store_key::JOBS, name), state.jobs.get(name))?;
        self.put(store_key::for_name(store_key::JOB_PLANS, name), state.job_plans.get(name))?;
        // A job may share its name with the container that it was created from.
        self.put(store_key::for_name(store_key::CONTAINERS, name), state.containers.get(name))?;
        let mut volumes = template.volumes().chain(state.jobs.get(name).into_iter().flat_map(|spec| spec.claimed.volumes()));
        volumes.try_for_each(|volume| self.put(format!("{}{volume}", store_key::VOLUMES), state.volumes.get(volume)))
    }
}

/// Exports the store records that the backed-up container or job needs, with a warning for each that cannot be saved. Backups of
/// other objects have no such records.
pub fn export(cluster: &ClusterState, subject: &Subject, keys: &Keys) -> Result<(Option<ManagerState>, Vec<String>)> {
    let template = match subject {
        Subject::Container(name) => cluster.containers.get(name).map(|spec| &spec.template),
        Subject::Job(name) => plan::backup::job::template(cluster, name),
        _ => None,
    };
    let Some(template) = template else { return Ok((None, Vec::new())) };
    let (mut store, mut warnings, own_key) = (Store::default(), Vec::new(), SealKey::random());
    if let Subject::Job(name) = subject {
        store.put_job(cluster, name, template)?;
        store.put_metadata(cluster, &ObjectRef::new(ObjectKind::Job, name))?;
    } else {
        store.put_metadata(cluster, &ObjectRef::new(ObjectKind::Container, subject.name()))?;
    }
    for (kind, name) in mounted_resources(template) {
        let resealed = cluster.records.get(kind, name).and_then(|record| {
            let mut record = record.without_history();
            for value in record.sealed_values() {
                *value = own_key.seal(&keys.open(value).ok()?).into();
            }
            Some(record)
        });
        // A bundle need not exist.
        if resealed.is_none() && cluster.records.get(kind, name).is_some() {
            warnings.push(format!("the {} {name} of {subject} is not saved, because the manager cannot read it", kind.as_str()));
        }
        store.put(store_key::for_resource(kind, name), resealed)?;
        store.put_metadata(cluster, &ObjectRef::new(kind, name))?;
    }
    let state = ManagerState { store: store.0, keys: own_key.to_hex(), authority: String::new(), authority_key: String::new() };
    Ok(((!state.store.is_empty()).then_some(state), warnings))
}

/// The store records (configs, secrets and jobs) in a restore point. The default value is empty, as for a container that an
/// earlier release backed up.
#[derive(Default)]
pub struct Definitions {
    /// The saved store records, without the containers and jobs that the cluster derives from resources.
    pub state: ClusterState,
    keys: Vec<SealKey>,
}

impl Definitions {
    pub fn read(state: &ManagerState) -> Result<Self> {
        recover::decode(state).map(|(cluster, keys)| Self { state: cluster, keys })
    }

    /// Fails unless every secret can be decrypted.
    pub fn verify(&self) -> Result<()> {
        self.state.records.of_kind(Kind::Secret).try_for_each(|record| self.spec(Kind::Secret, &record.name).map(drop))
    }

    /// Returns a saved config or secret in the form of a request, with a secret's value decrypted.
    pub fn spec(&self, kind: Kind, name: &Name) -> Result<Option<Spec>> {
        let Some(record) = self.state.records.get(kind, name) else { return Ok(None) };
        let Spec::Secret(Secret { sealed: Some(sealed), .. }) = &record.spec else { return Ok(Some(record.spec.clone())) };
        let value = self.keys.iter().find_map(|key| String::from_utf8(key.open(sealed).ok()?).ok());
        let value = value.ok_or_else(|| Error::failed(format!("the saved secret {name} cannot be decrypted")))?;
        Ok(Some(Spec::Secret(Secret { value: Some(value), sealed: None })))
    }
}
