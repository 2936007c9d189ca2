//! Projected files: resolves the configs and secrets that templates mount as files, and finds the workloads that use a resource.

use crate::{
    resource,
    workload::template::{task_status, template_of},
};
use api::{
    ClusterState, Name,
    assignment::{ProjectedContent, ProjectedText},
    resource::{Kind, Record, Spec},
    spec::{BundleRef, PodTemplate, Source},
};
use std::{collections::BTreeMap, sync::Arc};

fn sources(template: &PodTemplate) -> impl Iterator<Item = &Source> {
    template.containers.iter().flat_map(|container| &container.files).map(|file| &file.from)
}

fn text(record: &Record) -> Option<ProjectedText> {
    match &record.spec {
        Spec::Config(config) => Some(ProjectedText::Plain(Arc::clone(&config.text))),
        Spec::Secret(secret) => secret.sealed.clone().map(ProjectedText::Sealed),
        _ => None,
    }
}

fn content(record: &Record) -> Option<ProjectedContent> {
    Some(ProjectedContent { version: record.changed.0, text: text(record)? })
}

/// Returns the current content of every projected file and bundle that these templates use.
pub(crate) fn contents<'a>(
    state: &ClusterState,
    templates: impl Iterator<Item = &'a Arc<PodTemplate>>,
) -> BTreeMap<String, ProjectedContent> {
    let given = |source: &Source| {
        if let Source::Rendered(key) = source {
            return Some((key.clone(), state.rendered.get(key)?.clone()));
        }
        let (kind, name) = source.resource()?;
        let record = state.records.get(kind, name)?;
        Some((source.key()?, content(record)?))
    };
    let bundle = |bundle: &BundleRef| {
        let (kind, name) = bundle.resource();
        Some((bundle.key(), content(state.records.get(kind, name)?)?))
    };
    templates.flat_map(|template| sources(template).filter_map(given).chain(template.bundles().filter_map(bundle))).collect()
}

/// Returns the configs, secrets and networks that a template refers to. Bundles are left out, because they need not exist.
fn referenced_resources(template: &PodTemplate) -> impl Iterator<Item = (Kind, &Name)> {
    let networks = template.attachments.iter().map(|attachment| (Kind::Network, &attachment.network));
    sources(template).filter_map(Source::resource).chain(networks)
}

/// Returns the first resource that a template refers to but that does not exist.
pub fn missing_resource<'a>(state: &ClusterState, template: &'a PodTemplate) -> Option<(Kind, &'a Name)> {
    referenced_resources(template).find(|(kind, name)| state.records.get(*kind, name).is_none())
}

/// Returns the containers, jobs and rules that refer to this resource, either in their spec or in an older revision that is still
/// running.
pub fn resource_users(state: &ClusterState, kind: Kind, name: &Name) -> Vec<Name> {
    let is_inside = |volume: &str| {
        Kind::SHARED.contains(&kind)
            && state.volumes.get(volume).is_some_and(|volume| volume.storage.source.as_ref() == Some(name))
    };
    let uses = |template: &PodTemplate| {
        referenced_resources(template).any(|noun| noun == (kind, name)) || template.volumes().any(is_inside)
    };
    let lone = state.containers.iter().filter(|(_, spec)| uses(&spec.template)).map(|(user, _)| user);
    let jobs = state.jobs.iter().filter(|(job, spec)| {
        // A run that has ended never starts an instance again.
        let is_over = spec.run.is_some() && task_status(state, spec).is_some_and(|status| status.ended.is_some());
        !is_over && uses(&spec.template)
            || state.placed_revisions(job).into_iter().any(|revision| template_of(spec, revision).is_some_and(|old| uses(old)))
    });
    let rules = resource::network::rule::rules_involving(state, name).map(|(rule, _)| rule).filter(|_| kind == Kind::Network);
    lone.chain(jobs.map(|(user, _)| user)).chain(rules).cloned().collect()
}
