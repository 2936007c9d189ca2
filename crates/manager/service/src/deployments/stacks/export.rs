//! Turns stored objects back into the form in which a stack lists them.
//!
//! Exports, the content of revisions and the comparisons behind a plan all use this one form, which lacks everything that the
//! manager maintains by itself.

use super::sites;
use crate::{kubernetes::manifests::declared, state::objects::members::owner_of};
use api::{
    ClusterState, Error, Result,
    object::{ObjectKind, ObjectMeta, ObjectRef},
    project::ProjectId,
    resource::{Acme, Kind, Secret, Spec},
    spec::{JobDefinition, JobSpec, PodTemplate},
    stack::StackObject,
    volume::{
        Volume,
        request::{NewVolume, VolumeSettings},
    },
};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use wire::encryption::Keys;

/// How much an exported object contains.
#[derive(Clone, Copy)]
pub(super) enum Detail<'a> {
    /// Nothing that is secret or tied to this cluster: no values of secrets, and no digests of images.
    Portable,
    /// Everything that is needed to restore the object, with its secrets decrypted by these keys.
    Exact(&'a Keys),
}

/// Returns an object as a stack would list it, or `None` if it does not exist or a stack could not hold it.
pub(super) fn object(state: &ClusterState, object: &ObjectRef, detail: Detail<'_>) -> Result<Option<StackObject>> {
    let (Some(metadata), name) = (state.metadata.get(&object.path()), object.name.as_str()) else { return Ok(None) };
    let labels = labels(state, metadata);
    let spec = match object.kind {
        ObjectKind::Job => state.jobs.get(name).filter(|spec| spec.run.is_none()).map(|spec| to_value(&job(state, spec, detail))),
        ObjectKind::Container => state.containers.get(name).filter(|spec| !spec.remove_on_exit).map(|spec| {
            let mut definition = spec.definition();
            clear_derived(&mut definition.template, detail);
            to_value(&definition)
        }),
        ObjectKind::Volume => state.volumes.get(name).filter(|one| !one.storage.is_whole_share(name)).map(|one| volume(one)),
        ObjectKind::Site => sites::listed(state, name, |spec| resource(spec, detail)).map(|site| to_value(&site)),
        ObjectKind::Other(Kind::Manifest) => {
            declared::listed(state, object, if let Detail::Exact(keys) = detail { Some(keys) } else { None }).map(Ok)
        }
        ObjectKind::Other(kind) if !Kind::SHARED.contains(&kind) => {
            let record = object.parsed_name().and_then(|name| state.records.get(kind, &name));
            record.map(|record| Ok(to_value(&resource(record.spec.clone(), detail))?["spec"].take()))
        }
        _ => None,
    };
    let listed =
        |spec| StackObject { labels, annotations: metadata.annotations.clone(), ..StackObject::new(object.kind, name, spec) };
    Ok(spec.transpose()?.map(listed))
}

/// Returns the labels that a stack's file gives an object. A volume keeps them in its own record.
pub(super) fn labels(state: &ClusterState, metadata: &ObjectMeta) -> BTreeMap<String, String> {
    let mut labels = metadata.labels.clone();
    let volume = state.volumes.get(metadata.name.as_str()).filter(|_| metadata.kind == ObjectKind::Volume);
    labels.extend(volume.into_iter().flat_map(|volume| volume.labels.clone()));
    labels
}

/// Exports several objects, and leaves out those that [`object`] does not return.
pub(super) fn objects<'a>(
    state: &ClusterState,
    all: impl IntoIterator<Item = &'a ObjectRef>,
    detail: Detail<'_>,
) -> Result<Vec<StackObject>> {
    all.into_iter().filter_map(|one| object(state, one, detail).transpose()).collect()
}

/// Returns the stored objects whose owner is accepted, ordered by kind and name.
pub(super) fn owned(state: &ClusterState, project: ProjectId, accept: impl Fn(Option<&ObjectRef>) -> bool) -> Vec<ObjectRef> {
    let of_kind = |kind: ObjectKind| {
        let start = ObjectRef::new(kind, project.prefix()).path();
        state.metadata.range(start.clone()..).take_while(move |(path, _)| path.starts_with(&start)).map(|(_, metadata)| metadata)
    };
    let found =
        ObjectKind::all().flat_map(of_kind).filter(|metadata| project.owns(&metadata.name) && accept(owner_of(state, metadata)));
    let mut all: Vec<_> = found.map(|metadata| ObjectRef::new(metadata.kind, &metadata.name)).collect();
    all.sort();
    all
}

/// Returns the objects of a stack, ordered by kind and name.
pub(super) fn members(state: &ClusterState, stack: &api::Name) -> Vec<ObjectRef> {
    owned(state, stack.project(), |owner| {
        owner.is_some_and(|owner| owner.kind == ObjectKind::Stack && owner.name == stack.as_str())
    })
}

pub(super) fn to_value(spec: &impl Serialize) -> Result<Value> {
    api::json::to_value(spec).map_err(|error| Error::failed(format!("an object cannot be encoded: {error}")))
}

/// Returns the definition that a job's instances run, which is the earlier one after a failed upgrade. A count that an
/// autoscaler sets is left out.
fn job(state: &ClusterState, spec: &JobSpec, detail: Detail<'_>) -> JobDefinition {
    let mut definition = plan::effective_definition(state, spec);
    clear_derived(&mut definition.template, detail);
    definition.count.take_if(|_| state.records.get(Kind::Autoscaler, &spec.name).is_some());
    definition
}

/// Clears the parts of a template that do not come from its author.
pub(super) fn clear_derived(template: &mut PodTemplate, detail: Detail<'_>) {
    for container in &mut template.containers {
        (container.image_health, container.foreground) = (None, None);
        container.image.digest.take_if(|_| matches!(detail, Detail::Portable));
        for mount in &mut container.image_mounts {
            mount.image.digest.take_if(|_| matches!(detail, Detail::Portable));
        }
    }
}

/// Returns a volume's spec. It names no server, because a volume moves and fails over without a change of its stack.
fn volume(volume: &Volume) -> Result<Value> {
    let settings = VolumeSettings {
        copies: volume.replication.map(|replication| replication.copies),
        rpo: volume.replication.map(|replication| replication.rpo),
        lease: volume.replication.map(|replication| replication.lease),
        snapshot_every: volume.schedule.map(|schedule| schedule.every),
        snapshot_expire: volume.schedule.map(|schedule| schedule.expire),
        ..VolumeSettings::default()
    };
    let mut spec = to_value(&NewVolume { storage: volume.storage.clone(), settings, ..NewVolume::default() })?;
    spec.as_object_mut().and_then(|fields| fields.remove("name"));
    Ok(spec)
}

/// Returns the ACME settings of a load balancer or of a web server's sites, by host name.
pub(super) fn acme_settings(spec: &mut Spec) -> Vec<(&str, &mut Acme)> {
    match spec {
        Spec::Lb(lb) => lb.acme.iter_mut().map(|acme| ("", acme)).collect(),
        Spec::Webserver(own) => {
            own.sites.iter_mut().filter_map(|(host, site)| Some((host.as_str(), site.acme.as_mut()?))).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns a resource's spec as a request would give it.
pub(super) fn resource(mut spec: Spec, detail: Detail<'_>) -> Spec {
    match &mut spec {
        Spec::Network(network) => network.number = 0,
        Spec::Vip(vip) => vip.router = 0,
        Spec::Vservice(service) => service.ports.iter_mut().for_each(|port| port.published = false),
        Spec::Lb(lb) => lb.vip.iter_mut().for_each(|vip| vip.router = 0),
        Spec::Webserver(webserver) => {
            webserver.vip.iter_mut().for_each(|vip| vip.router = 0);
            webserver.sites.retain(|_, site| site.owner.is_none() && !site.ingress && site.project.is_default());
        }
        Spec::Db(db) => {
            db.image = db.upgrades.active().map_or(&db.image, |upgrade| &upgrade.image).clone();
            (db.history, db.upgrades, db.tls.authority, db.tls.issued) = Default::default();
            db.users.values_mut().for_each(|account| account.unseen = false);
        }
        _ => {}
    }
    acme_settings(&mut spec).into_iter().for_each(|(_, acme)| acme.attempt = 0);
    let Detail::Exact(keys) = detail else {
        spec.images().into_iter().for_each(|image| image.digest = None);
        return spec.redacted();
    };
    // A value whose key was abandoned is left out, so that a new value can replace it.
    let open = |secret: &mut Secret| {
        let text = secret.sealed.take().and_then(|sealed| keys.open(&sealed).ok());
        secret.value = text.and_then(|text| String::from_utf8(text).ok());
    };
    spec.secrets().into_iter().for_each(|(_, secret)| open(secret));
    match &mut spec {
        Spec::Secret(secret) => open(secret),
        Spec::Channel(channel) => channel.url = channel.target.value.take().unwrap_or_else(|| channel.url.clone()),
        Spec::Webhook(webhook) => webhook.url = webhook.target.value.take().unwrap_or_else(|| webhook.url.clone()),
        _ => {}
    }
    spec
}
