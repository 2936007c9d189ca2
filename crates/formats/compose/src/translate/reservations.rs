//! Keeps projects and services apart whose names become equal when they are joined or converted to DNS labels.
//!
//! The first to be deployed gets the plain name, and the cluster reserves it. A later one gets a name that ends with a hash.

use super::{
    Translator,
    names::{label, plain, stack_name, suffix, unique, with_suffix},
};
use crate::{Project, yaml::Node};
use api::{
    Name, Result,
    object::{ObjectKind, ObjectRef},
    primitives::name::NAME_MAX,
    resource::Kind,
    stack::names::{StackNames, StackNamesView},
};
use std::{collections::BTreeMap, fmt::Display};

fn path(kind: impl Into<ObjectKind>, name: impl Display) -> String {
    ObjectRef::new(kind, name).path()
}

/// Returns the plain name of a project's stack, and the name that it gets if another project has that one.
pub fn stack_names(project: &str) -> Result<[Name; 2]> {
    Ok([stack_name(project)?, unique(project, NAME_MAX)?])
}

/// Whether a stack stands for another project than the one of this name. Without a record, only the names of its volumes tell.
pub fn is_other_project(view: &StackNamesView, name: &str, files: Option<&Project>) -> bool {
    if !view.own.source.is_empty() {
        return view.own.source != name;
    }
    let declared = || files.and_then(|project| project.node(&["volumes"])).into_iter().flat_map(Node::entries);
    let undeclared = view.volumes.iter().filter(|own| declared().all(|(_, entry)| entry.get_text("name") != Some(own.as_str())));
    let mut spellings = undeclared.filter_map(|volume| volume.get(..=name.len())?.strip_suffix('_'));
    spellings.any(|other| plain(other) == plain(name)) && !view.volumes.iter().any(|own| own.starts_with(&format!("{name}_")))
}

/// The hash that tells a key of one stack apart from every key of every other.
fn own_suffix(stack: &Name, key: &str) -> String {
    suffix(&format!("{stack}/{key}"))
}

impl Project {
    /// Whether [`Self::assign_stack`] has been called.
    pub const fn has_stack(&self) -> bool {
        self.stack.is_some()
    }

    /// Makes the project use a stack of a cluster, and the names that are free for it there.
    pub fn assign_stack(&mut self, stack: Name, names: StackNamesView) {
        for (key, volume) in self.model.volumes.iter_mut().filter(|(_, volume)| !volume.external) {
            let (usual, separate) =
                (path(ObjectKind::Volume, &volume.name), format!("{}-{}", volume.name, own_suffix(&stack, key)));
            if volume.name != format!("{}_{key}", self.model.name) || names.own.keys.contains_key(&usual) {
                // Projects that give a volume the same name share it.
                volume.external = names.foreign.contains(&usual);
            } else if names.reserved.contains_key(&usual) || names.own.keys.contains_key(&path(ObjectKind::Volume, &separate)) {
                volume.name = separate;
            }
        }
        (self.stack, self.names) = (Some(stack), names);
    }

    /// Returns the name that is reserved for a key, or else a hashed one if `usual` stands for something else.
    fn reserved_name(&self, kind: ObjectKind, key: &str, usual: Name, most: usize) -> Result<Name> {
        let Some(stack) = &self.stack else { return Ok(usual) };
        let (text, StackNamesView { own, reserved, foreign, .. }) = (format!("{stack}-{key}"), &self.names);
        let separate = with_suffix(&text, &own_suffix(stack, key), most)?;
        let mut possible = [usual.clone(), label(&text, most)?, unique(&text, most)?, separate.clone()].into_iter();
        let known = possible.find(|name| own.keys.get(&path(kind, name)).is_some_and(|known| known == key));
        let wanted = path(kind, &usual);
        let is_taken = own.keys.contains_key(&wanted) || reserved.contains_key(&wanted) || foreign.contains(&wanted);
        Ok(known.unwrap_or(if is_taken { separate } else { usual }))
    }

    /// Returns the hash that ends the name of a service's job because its usual name was taken.
    pub(super) fn job_suffix(&self, service: &str) -> Option<String> {
        let (stack, most) = (self.stack.as_ref()?, api::spec::JobSpec::NAME_MAX);
        let name = self.reserved_name(ObjectKind::Job, service, label(&format!("{stack}-{service}"), most).ok()?, most).ok()?;
        Some(own_suffix(stack, service)).filter(|hash| name.as_str().ends_with(hash.as_str()))
    }
}

impl<'a> Translator<'a> {
    /// Names each key `<stack>-<key>`, in at most the given number of characters. If new keys such as `a_b` and `a-b` would get
    /// the same name, those that had to be changed end with a hash.
    pub(super) fn scoped<'k>(&mut self, kind: ObjectKind, keys: &[(&'k str, usize)]) -> Result<BTreeMap<&'k str, Name>> {
        let (mut counts, mut names) = (BTreeMap::<String, usize>::new(), BTreeMap::new());
        keys.iter().for_each(|(key, _)| *counts.entry(plain(&format!("{}-{key}", self.stack))).or_default() += 1);
        for &(key, most) in keys {
            let text = format!("{}-{key}", self.stack);
            let collides = plain(&text) != text && counts.get(&plain(&text)).is_some_and(|count| *count > 1);
            let usual = if collides { unique(&text, most)? } else { label(&text, most)? };
            let name = self.project.reserved_name(kind, key, usual.clone(), most)?;
            if kind == ObjectKind::Other(Kind::Db) && name.as_str().ends_with(&own_suffix(&self.stack, key)) {
                let at = self.project.position(&["x-roost", "databases", key]);
                self.report.refuse(at, format!("the host name {usual} belongs to another database; give this one another key"));
            }
            self.reservations.insert(path(kind, &name), key.to_owned());
            names.insert(key, name);
        }
        Ok(names)
    }

    /// Names the entries of the top-level sections. An entry that is external or has its own `name` gets no prefix.
    pub(super) fn name_resources(&mut self) -> Result<()> {
        let project = self.project;
        for (section, kind) in [("networks", Kind::Network), ("secrets", Kind::Secret), ("configs", Kind::Config)] {
            let entries = || project.node(&[section]).into_iter().flat_map(Node::entries);
            let keys: Vec<(&'a str, usize)> = entries().map(|(key, _)| (key.as_str(), NAME_MAX)).collect();
            let mut names = self.scoped(kind.into(), &keys)?;
            for (key, entry) in entries() {
                if let Some(own) = entry.get_text("name").filter(|name| *name != format!("{}_{key}", project.model.name)) {
                    names.insert(key, if kind == Kind::Network { self.shared_network(own)? } else { label(own, NAME_MAX)? });
                }
            }
            self.resource_names.insert(section, names);
        }
        for (key, volume) in project.model.volumes.iter().filter(|(_, volume)| !volume.external) {
            let (usual, object) = (format!("{}_{key}", project.model.name), path(ObjectKind::Volume, &volume.name));
            let is_derived = volume.name == usual || volume.name == format!("{usual}-{}", own_suffix(&self.stack, key));
            if is_derived && !project.names.foreign.contains(&object) {
                self.reservations.insert(object, key.clone());
            }
        }
        Ok(())
    }

    /// Returns the reservations that the cluster lacks, if the caller may make them.
    pub(super) fn new_names(&self) -> Option<StackNames> {
        let (known, mut keys) = (&self.project.names, self.reservations.clone());
        keys.retain(|object, _| !known.own.keys.contains_key(object));
        let is_new = known.own.source.is_empty() || !keys.is_empty();
        (known.may_reserve && is_new).then(|| StackNames { source: self.project.model.name.clone(), keys })
    }

    /// Returns the name of a network that every project can name. Its key in a reservation is `=` and that name.
    fn shared_network(&mut self, text: &str) -> Result<Name> {
        let (names, key) = (&self.project.names, format!("={text}"));
        let holder = |name: &Name| {
            let object = path(Kind::Network, name);
            names.own.keys.get(&object).or(names.reserved.get(&object)).or(self.reservations.get(&object)).cloned()
        };
        let (usual, separate) = (label(text, NAME_MAX)?, unique(text, NAME_MAX)?);
        // An external network may also be named as the cluster lists it.
        let is_declared = self.project.model.networks.values().any(|own| own.name == text && !own.external);
        let is_taken = is_declared && holder(&usual).is_some_and(|other| other.starts_with('=') && other != key);
        let name = if is_taken || holder(&separate).is_some() { separate } else { usual };
        if is_declared && holder(&name).is_none_or(|other| other == key) {
            self.reservations.insert(path(Kind::Network, &name), key);
        }
        Ok(name)
    }
}
