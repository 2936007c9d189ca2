//! Finds what the objects of a stack use outside it: data, secrets, networks, images, and the names and labels that attract traffic.

use super::{Actor, actor::repository};
use api::{
    ClusterState, Name,
    image::ImageRecord,
    object::{ObjectKind, ObjectRef},
    project::{ProjectId, ProjectScope, local_name},
    resource::{Kind, Policy, Spec, Vservice, frontend::backend::BackendTarget, network},
    spec::{ImageRef, Offers, PodTemplate, Source},
    stack::generated::PASSWORD_FROM,
    view::BootstrapRequest,
    volume::anonymous::Slot,
};
use std::collections::BTreeSet;

/// The longest chain of owners that is followed. A run belongs to a job, that to a manifest, and that to a stack.
const MAX_OWNERS: usize = 4;

/// Something that an object uses.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Use {
    Object(ObjectRef),
    /// A name in the project's DNS or service discovery.
    Name(String),
    Label(String, String),
    Image(String),
    /// An image's name, and the digest to which it is pinned.
    Digest(String, String),
    /// Something that never belongs to a stack, as a phrase.
    Other(String),
}

pub(super) fn shown(object: &ObjectRef) -> String {
    format!("{} {}", object.kind, local_name(&object.name))
}

fn object(kind: impl Into<ObjectKind>, name: &str) -> Use {
    Use::Object(ObjectRef::new(kind, name))
}

fn workload(state: &ClusterState, name: &str) -> Use {
    object(if state.containers.contains_key(name) { ObjectKind::Container } else { ObjectKind::Job }, name)
}

fn volume(state: &ClusterState, name: &str) -> Use {
    Slot::from_volume_name(name).map_or_else(|| object(ObjectKind::Volume, name), |slot| workload(state, slot.job))
}

/// Both parts count, because a digest can select any image, and a job can follow the name.
fn image(image: &ImageRef) -> Vec<Use> {
    [Use::Image(image.name.clone())]
        .into_iter()
        .chain(image.digest.clone().map(|digest| Use::Digest(image.name.clone(), digest)))
        .collect()
}

/// Returns what an object uses. A missing one uses nothing.
pub(super) fn of(state: &ClusterState, subject: &ObjectRef) -> Vec<Use> {
    let name = subject.name.as_str();
    let found = match subject.kind {
        ObjectKind::Job => state.jobs.get(name).map(|job| {
            let labels = job
                .relabelled
                .iter()
                .flat_map(|one| &one.labels)
                .filter_map(|(key, value)| Some(Use::Label(key.clone(), value.clone()?)));
            let claimed = job.claimed.volumes().map(|name| volume(state, name));
            of_pod(state, name, &job.template, &job.offers).into_iter().chain(claimed).chain(labels).collect()
        }),
        ObjectKind::Container => state.containers.get(name).map(|spec| of_pod(state, name, &spec.template, &spec.offers)),
        ObjectKind::Volume => state.volumes.get(name).map(|own| {
            let source = own.storage.source.iter().map(|source| Use::Other(format!("share or pool {source}")));
            source.chain([volume(state, name)]).collect()
        }),
        ObjectKind::Site => Some(of_site(state, name)),
        ObjectKind::Other(kind) => subject
            .parsed_name()
            .and_then(|name| state.records.get(kind, &name))
            .map(|one| of_resource(state, subject, &one.spec)),
        _ => None,
    };
    found.unwrap_or_default()
}

fn of_pod(state: &ClusterState, name: &str, pod: &PodTemplate, offers: &Offers) -> Vec<Use> {
    let mut all: Vec<_> = pod.volumes().map(|name| volume(state, name)).collect();
    all.extend(pod.stored_bundles().map(|bundle| bundle.resource()).map(|(kind, name)| object(kind, name.as_str())));
    for container in &pod.containers {
        all.extend(container.images().flat_map(image));
        all.extend(container.copied_volumes.iter().filter_map(|copy| Some(workload(state, copy.from.split('/').next()?))));
        all.extend(container.files.iter().filter_map(|file| match &file.from {
            Source::Text(_) => None,
            Source::Config(name) => Some(object(Kind::Config, name.as_str())),
            Source::Secret(name) => Some(object(Kind::Secret, name.as_str())),
            Source::Rendered(key) => Some(Use::Other(format!("generated file {key}"))),
        }));
    }
    let networks = pod.attachments.iter().map(|one| one.network.as_str()).filter(|name| *name != network::DEFAULT);
    all.extend(networks.map(|name| object(Kind::Network, name)));
    let aliases = pod.attachments.iter().flat_map(|one| &one.aliases).chain(&pod.naming.aliases).chain(offers.services.keys());
    all.extend(aliases.map(Name::as_str).chain([name]).map(|name| Use::Name(name.to_owned())));
    all.extend(pod.runs_beside.iter().map(|host| workload(state, host.workload.as_str())));
    all.extend(pod.labels.iter().map(|(key, value)| Use::Label(key.clone(), value.clone())));
    all.extend(pod.stack.iter().map(|scope| object(ObjectKind::Stack, scope.name.as_str())));
    all.extend(pod.instance_name.iter().map(|rule| Use::Other(format!("instance names {}", serde_json::json!(rule)))));
    all
}

fn backend(state: &ClusterState, place: &BackendTarget) -> Use {
    match place {
        BackendTarget::Job(name, _) => workload(state, name.as_str()),
        BackendTarget::Host(host, _) if !host.contains('.') => workload(state, host),
        other => Use::Other(format!("backend {other}")),
    }
}

fn of_site(state: &ClusterState, name: &str) -> Vec<Use> {
    let mut all = Vec::new();
    for (_, site) in state.site_entries(name) {
        all.extend(site.acme.iter().map(|_| Use::Other(format!("certificate of {}", local_name(name)))));
        all.extend(site.backends().map(|one| backend(state, &one.place)));
    }
    all
}

fn of_resource(state: &ClusterState, subject: &ObjectRef, spec: &Spec) -> Vec<Use> {
    let mut all: Vec<_> = spec.clone().images().into_iter().flat_map(|one| image(one)).collect();
    match spec {
        Spec::Autoscaler(_) => all.push(workload(state, &subject.name)),
        Spec::Lb(lb) => {
            all.extend(lb.url.iter().filter(|_| lb.acme.is_some()).map(|host| Use::Other(format!("certificate of {host}"))));
            all.extend(lb.backends.iter().map(|one| backend(state, &one.place)));
        }
        _ => {}
    }
    let password = state.metadata.get(&subject.path()).and_then(|own| own.annotations.get(PASSWORD_FROM)?.split_once(':'));
    let prefix = ProjectId::of(&subject.name).prefix();
    all.extend(password.map(|(_, secret)| object(Kind::Secret, &format!("{prefix}{}", local_name(secret)))));
    all
}

/// The division of a project into a stack and the rest.
pub(super) struct Boundary<'a> {
    pub state: &'a ClusterState,
    actor: &'a Actor,
    stack: &'a Name,
    pub members: BTreeSet<ObjectRef>,
    pub used_by_others: BTreeSet<Use>,
}

impl<'a> Boundary<'a> {
    pub fn new(state: &'a ClusterState, actor: &'a Actor, stack: &'a Name) -> Self {
        let project = stack.project();
        let stored = state.metadata.values().filter(|one| project.owns(&one.name)).map(|one| ObjectRef::new(one.kind, &one.name));
        let derived = project.entries(&state.containers).map(|(name, _)| ObjectRef::new(ObjectKind::Container, name));
        let owner = |object: &ObjectRef| {
            state.metadata_of(object)?.owner.filter(|owner| state.metadata.get(&owner.path()).map(|now| now.uid) == owner.uid)
        };
        let (members, others): (BTreeSet<_>, BTreeSet<_>) = stored.chain(derived).partition(|object| {
            let mut owners = std::iter::successors(Some(object.clone()), owner).take(MAX_OWNERS);
            owners.any(|one| one.kind == ObjectKind::Stack && one.name == stack.as_str())
        });
        // The container of a `compose run` keeps its digest, and must not keep the stack from building its image again.
        let uses = |object: &ObjectRef| {
            let container = state.containers.get(object.name.as_str()).filter(|_| object.kind == ObjectKind::Container);
            let is_run = container.and_then(|spec| spec.template.stack.as_ref()).is_some_and(|scope| scope.name == *stack);
            of(state, object).into_iter().filter(move |one| !is_run || !matches!(one, Use::Image(_)))
        };
        Self { state, actor, stack, members, used_by_others: others.iter().flat_map(uses).collect() }
    }

    pub fn contains(&self, object: &ObjectRef) -> bool {
        self.members.contains(object)
    }

    /// Whether something outside the stack refers to an object.
    pub fn is_claimed(&self, object: &ObjectRef) -> bool {
        self.used_by_others.contains(&Use::Object(object.clone()))
    }

    /// Returns what the stack uses outside itself, and the digests that it runs or has run, which can lose their names.
    pub fn current(&self) -> BTreeSet<String> {
        let stored = self.members.iter().filter(|object| self.state.metadata.contains_key(&object.path()));
        let uses: BTreeSet<_> = stored.flat_map(|object| of(self.state, object)).collect();
        let digests = uses.iter().filter_map(|one| if let Use::Digest(_, digest) = one { Some(digest.clone()) } else { None });
        let jobs = self.members.iter().filter(|object| object.kind == ObjectKind::Job);
        let revisions = jobs.filter_map(|job| self.state.jobs.get(job.name.as_str())).flat_map(|job| &job.history);
        let earlier = revisions.flat_map(|one| one.template.images()).filter_map(|one| one.digest.clone());
        uses.iter().filter_map(|one| self.outside(one, self.state)).chain(digests).chain(earlier).collect()
    }

    /// Names what is used if it is outside the stack. `stored` lacks the stand-ins of the images that are still to be pulled.
    pub fn outside(&self, used: &Use, stored: &ClusterState) -> Option<String> {
        match used {
            Use::Object(object) => (!self.contains(object)).then(|| shown(object)),
            Use::Name(name) => self.used_by_others.contains(used).then(|| format!("name {}", local_name(name))),
            Use::Label(key, value) => self.is_selected(key, value).then(|| format!("traffic of the label {key}={value}")),
            Use::Image(name) => self.private_repository(crate::image::find(stored, name).ok()?),
            Use::Digest(name, digest) => {
                let image = ImageRef { name: name.clone(), digest: Some(digest.clone()) };
                match stored.pinned_image(&image) {
                    Some(record) => self.private_repository(record),
                    None => self.state.pinned_image(&image).is_none().then(|| format!("image {digest}")),
                }
            }
            Use::Other(what) => Some(what.clone()),
        }
    }

    /// Names an image's repository, unless the image is the token's own, or is available to everyone in the project.
    pub fn private_repository(&self, record: &ImageRecord) -> Option<String> {
        let name = repository(local_name(&record.name));
        let is_built_by_roost = name.starts_with("app/") || BootstrapRequest::for_image(&record.name).is_some();
        let is_open = record.shared || record.pulled.is_some() || is_built_by_roost || self.actor.owns(repository(&record.name));
        let is_open = is_open || name == api::stack::StackBuild::repository(self.stack);
        (!is_open && !self.actor.has_built(self.state, record)).then(|| format!("image {name}"))
    }

    /// Whether a label helps an instance to be selected by a virtual service or a policy.
    fn is_selected(&self, key: &str, value: &str) -> bool {
        let (records, project) = (&self.state.records, self.stack.project());
        let services = records.in_scope(Kind::Vservice, ProjectScope::One(project));
        let mut selectors: Vec<_> = services.filter_map(|record| Vservice::of(record)?.selector.as_ref()).collect();
        for (name, policy) in Policy::in_scope(records, ProjectScope::All) {
            let is_own = name.project() == project;
            let peers = policy.rules().flat_map(|rule| &rule.peers).filter(|peer| is_own || peer.projects.is_some());
            selectors.extend(peers.map(|peer| &peer.selector).chain(is_own.then_some(&policy.selector)));
        }
        selectors.iter().flat_map(|selector| &selector.0).any(|one| one.key == key && one.accepts(Some(value)))
    }
}
