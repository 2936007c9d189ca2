//! The cached objects of one kind, with the log of their changes.
//!
//! All projects share the kind's counter, so one version is a position in the changes of any set of namespaces. Objects that are
//! loaded together share a version, and every later change has its own.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use api::{collections::Order as _, project::ProjectId};
use kubemap::{
    names::VERSION_SHIFT,
    status::{Item, Terminating},
};
use kubeobject::{Failure, Kind, Reason, Result};
use service::kubernetes::namespace_view::{CustomSource, KnownProjects, NamespaceView, Namespaces};
use tokio::time::Instant;

use super::entry::Entry;

/// The memory that a kind's log may keep, in bytes. The latest refresh is kept in addition, so that open watches can read it.
const MAX_LOG_BYTES: usize = 4 << 20;
/// The approximate memory of a change without its JSON text, in bytes.
const CHANGE_BYTES: usize = 512;
/// How long a view of an unchanged state is current. Some conditions depend on the time.
const MAX_AGE: Duration = Duration::from_secs(1);
/// How long an unused view is kept.
pub const MAX_IDLE: Duration = Duration::from_secs(300);

/// The creation, modification or deletion of an object.
pub struct Change {
    pub project: ProjectId,
    pub version: u64,
    pub old: Option<Arc<Entry>>,
    pub new: Option<Arc<Entry>>,
}

impl Change {
    /// The new entry does not count, because it is either current or the old entry of a later change.
    fn bytes(&self) -> usize {
        CHANGE_BYTES + self.old.as_ref().map_or(0, |old| old.json.len())
    }
}

struct Slot {
    fingerprint: u64,
    /// Whether the refresh in progress has found the object.
    is_listed: bool,
    entry: Arc<Entry>,
    /// Set for the pod of a deleted workload, which only this cache still has.
    terminating: Option<Terminating>,
}

/// The objects of one project.
struct View {
    slots: BTreeMap<String, Slot>,
    /// The log has all changes after this version.
    oldest: u64,
    /// The [`NamespaceView::sequence`] of the last refresh.
    sequence: u64,
    refreshed: Instant,
    custom_source: Option<CustomSource>,
}

pub struct Collection {
    kind: Kind,
    /// The latest version.
    pub version: u64,
    /// The version at which a project was last found to be deleted.
    pub project_deleted: u64,
    /// Whether a task will call [`Self::drop_unused`].
    pub is_swept: bool,
    /// The version at which the last refresh began.
    began: u64,
    projects: KnownProjects,
    views: BTreeMap<ProjectId, View>,
    log: VecDeque<Change>,
    log_bytes: usize,
}

impl Collection {
    pub fn new(kind: Kind) -> Self {
        Self {
            kind,
            version: 0,
            project_deleted: 0,
            is_swept: false,
            began: 0,
            projects: KnownProjects::default(),
            views: BTreeMap::new(),
            log: VecDeque::new(),
            log_bytes: 0,
        }
    }

    pub fn is_current(&self, namespace: NamespaceView<'_>) -> bool {
        self.views
            .get(&namespace.project())
            .is_some_and(|view| view.sequence == namespace.sequence() && view.refreshed.elapsed() < MAX_AGE)
    }

    /// Begins a refresh of these views. The state must not be older than that of the previous refresh.
    pub fn begin(&mut self, namespaces: &Namespaces, mut projects: impl Iterator<Item = ProjectId>) {
        self.version = self.version.max(namespaces.revision() << VERSION_SHIFT);
        // No watch may resume from a version that was issued before its view was loaded.
        self.version += u64::from(projects.any(|project| !self.views.contains_key(&project)));
        self.began = self.version;
        if namespaces.detect_deletion(&mut self.projects) {
            self.project_deleted = self.version;
        }
    }

    /// Replaces the objects of a view, and renders only those whose fingerprint has changed.
    pub fn update(&mut self, namespace: NamespaceView<'_>, items: Vec<Item<'_>>) {
        let project = namespace.project();
        let (slots, oldest) = match self.views.remove(&project) {
            Some(View { mut slots, oldest, .. }) => {
                for item in items {
                    self.update_object(namespace, &mut slots, item);
                }
                slots.retain(|_, slot| {
                    let stays = std::mem::take(&mut slot.is_listed) || self.keep_terminating(namespace, slot);
                    if !stays {
                        self.record(project, Some(Arc::clone(&slot.entry)), None);
                    }
                    stays
                });
                (slots, oldest)
            }
            None => {
                let slots = items.into_iter().map(|item| {
                    let entry = Arc::new(Entry::new(self.kind, &mut (item.render)(), self.began));
                    (item.name, Slot { fingerprint: item.fingerprint, is_listed: false, entry, terminating: None })
                });
                (slots.collect(), self.began)
            }
        };
        self.finish_update(namespace, slots, oldest);
    }

    /// Updates a loaded view of a custom kind without visiting its unchanged objects. Returns whether that was possible.
    pub fn update_changed(&mut self, namespace: NamespaceView<'_>) -> bool {
        let project = namespace.project();
        let since = self.views.get(&project).and_then(|view| view.custom_source.as_ref());
        let Some(changes) = since.and_then(|since| namespace.custom_changes(since)) else { return false };
        let Some(View { mut slots, oldest, .. }) = self.views.remove(&project) else { return false };
        for slot in changes.deleted.iter().filter_map(|name| slots.remove(name)) {
            self.record(project, Some(slot.entry), None);
        }
        for item in changes.written {
            let name = item.name.clone();
            self.update_object(namespace, &mut slots, item);
            slots.entry(name).and_modify(|slot| slot.is_listed = false);
        }
        self.finish_update(namespace, slots, oldest);
        true
    }

    fn finish_update(&mut self, namespace: NamespaceView<'_>, slots: BTreeMap<String, Slot>, oldest: u64) {
        let (sequence, custom_source) = (namespace.sequence(), namespace.custom_source());
        self.views.insert(namespace.project(), View { slots, oldest, sequence, refreshed: base::env::timer(), custom_source });
        if self.version > self.began {
            self.trim_log(self.began);
        }
    }

    /// Shows a pod that is no longer listed as terminating, and returns whether its instance is still stopping.
    fn keep_terminating(&mut self, namespace: NamespaceView<'_>, slot: &mut Slot) -> bool {
        if self.kind != Kind::Pod || !namespace.exists() {
            return false;
        }
        if let Some(terminating) = &slot.terminating {
            return namespace.is_stopping(terminating);
        }
        let mut pod = slot.entry.object();
        let Some(terminating) = namespace.begin_terminating(&mut pod) else { return false };
        (slot.terminating, slot.fingerprint) = (Some(terminating), 0);
        let old = std::mem::replace(&mut slot.entry, Arc::new(Entry::new(self.kind, &mut pod, self.version + 1)));
        self.record(namespace.project(), Some(old), Some(Arc::clone(&slot.entry)));
        true
    }

    /// Removes the pod of a deleted workload without waiting until it has stopped.
    pub fn forget_terminating(&mut self, project: ProjectId, name: &str) {
        let view =
            self.views.get_mut(&project).filter(|view| view.slots.get(name).is_some_and(|slot| slot.terminating.is_some()));
        if let Some(slot) = view.and_then(|view| view.slots.remove(name)) {
            self.record(project, Some(slot.entry), None);
        }
    }

    fn update_object(&mut self, namespace: NamespaceView<'_>, slots: &mut BTreeMap<String, Slot>, item: Item<'_>) {
        let (project, mut old) = (namespace.project(), None);
        if let Some(slot) = slots.get_mut(&item.name) {
            let is_repeated = std::mem::replace(&mut slot.is_listed, true);
            if is_repeated || std::mem::replace(&mut slot.fingerprint, item.fingerprint) == item.fingerprint {
                return;
            }
            old = Some(Arc::clone(&slot.entry));
        }
        let mut object = (item.render)();
        // A rewritten manifest needs a new version even if it looks the same: the old one fails as a precondition, and a
        // Secret's data may have changed.
        if let Some(old) = &old
            && Entry::new(self.kind, &mut object, old.version).json == old.json
            && namespace.stored_revision(&item.name) <= Some(old.version >> VERSION_SHIFT)
        {
            return;
        }
        if let Some(replaced) = old.take_if(|old| *old.uid != *object["metadata"]["uid"].as_str().unwrap_or_default()) {
            self.record(project, Some(replaced), None);
        }
        let entry = Arc::new(Entry::new(self.kind, &mut object, self.version + 1));
        self.record(project, old, Some(Arc::clone(&entry)));
        slots.insert(item.name, Slot { fingerprint: item.fingerprint, is_listed: true, entry, terminating: None });
    }

    fn record(&mut self, project: ProjectId, old: Option<Arc<Entry>>, new: Option<Arc<Entry>>) {
        self.version += 1;
        let change = Change { project, version: self.version, old, new };
        self.log_bytes += change.bytes();
        self.log.push_back(change);
    }

    /// Shortens the log to its limit, but keeps the changes after `version`.
    fn trim_log(&mut self, version: u64) {
        while let Some(first) = self.log.front().filter(|first| self.log_bytes > MAX_LOG_BYTES && first.version <= version) {
            self.log_bytes -= first.bytes();
            if let Some(view) = self.views.get_mut(&first.project) {
                view.oldest = view.oldest.max(first.version);
            }
            self.log.pop_front();
        }
    }

    /// Drops the unused views with their changes, and returns whether any view remains.
    pub fn drop_unused(&mut self) -> bool {
        self.views.retain(|_, view| view.refreshed.elapsed() < MAX_IDLE);
        self.log.retain(|change| self.views.contains_key(&change.project));
        self.log_bytes = self.log.iter().map(Change::bytes).sum();
        self.trim_log(self.began);
        self.log.shrink_to_fit();
        self.is_swept = !self.views.is_empty();
        self.is_swept
    }

    pub fn get(&self, project: ProjectId, name: &str) -> Option<&Arc<Entry>> {
        Some(&self.views.get(&project)?.slots.get(name)?.entry)
    }

    /// Checks that the log has all of a view's changes after a version.
    pub fn check_version(&self, project: ProjectId, version: u64) -> Result<()> {
        let is_known = self.views.get(&project).is_some_and(|view| (view.oldest..=self.version).contains(&version));
        if is_known { Ok(()) } else { Err(expired(version)) }
    }

    pub fn changes_after(&self, version: u64) -> impl Iterator<Item = &Change> {
        self.log.range(self.log.partition_point(|change| change.version <= version)..)
    }

    /// Returns the objects that a view had at a checked version, in order of name, from the first name after `after`.
    pub fn entries_at<'a>(&'a self, project: ProjectId, version: u64, after: &'a str) -> impl Iterator<Item = &'a Arc<Entry>> {
        let replaced =
            self.changes_after(version).filter(|change| change.project == project).filter_map(|change| change.old.as_ref());
        let mut replaced: Vec<_> = replaced.filter(|old| old.version <= version && &*old.name > after).collect();
        replaced.order_by(|a, b| b.name.cmp(&a.name));
        let slots = self.views.get(&project).map(|view| view.slots.range::<str, _>((Bound::Excluded(after), Bound::Unbounded)));
        let mut kept =
            slots.into_iter().flatten().map(|(_, slot)| &slot.entry).filter(move |one| one.version <= version).peekable();
        std::iter::from_fn(move || {
            kept.next_if(|one| replaced.last().is_none_or(|old| one.name < old.name)).or_else(|| replaced.pop())
        })
    }
}

pub fn expired(version: u64) -> Failure {
    Failure::new(Reason::Expired, format!("too old resource version: {version}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const PROJECT: ProjectId = ProjectId::DEFAULT;

    /// Refreshes from names, UIDs and sizes, always with new fingerprints, and returns the version.
    fn refresh(pods: &mut Collection, objects: &[(&'static str, &'static str, usize)]) -> u64 {
        let items = objects.iter().map(|&(name, uid, size)| Item {
            name: name.to_owned(),
            fingerprint: base::env::seed(),
            render: Box::new(move || json!({"metadata": {"name": name, "uid": uid}, "spec": "x".repeat(size)})),
        });
        let namespaces = Namespaces::default();
        pods.begin(&namespaces, [PROJECT].into_iter());
        pods.update(namespaces.view(&admit::Actor::ROOT, Kind::Pod), items.collect());
        pods.version
    }

    #[test]
    fn the_log_has_only_real_changes_and_restores_earlier_lists() {
        let mut pods = Collection::new(Kind::Pod);
        let first = refresh(&mut pods, &[("a", "1", 0), ("b", "2", 0), ("c", "3", 0), ("d", "4", 0)]);
        let second = refresh(&mut pods, &[("a", "1", 1), ("b", "2", 0), ("c", "5", 0)]);
        let changes: Vec<_> = pods.changes_after(first).map(|change| (change.old.is_some(), change.new.is_some())).collect();
        assert_eq!(changes, [(true, true), (true, false), (false, true), (true, false)]);
        let uids = |version, after| pods.entries_at(PROJECT, version, after).map(|entry| &*entry.uid).collect::<String>();
        assert_eq!([uids(first, ""), uids(first, "b"), uids(second, "")], ["1234", "34", "125"]);
    }

    #[test]
    fn a_full_log_keeps_the_latest_refresh() {
        let mut pods = Collection::new(Kind::Pod);
        let first = refresh(&mut pods, &[("a", "1", MAX_LOG_BYTES)]);
        let second = refresh(&mut pods, &[("a", "1", 0)]);
        assert_eq!(pods.check_version(PROJECT, first), Ok(()));
        let third = refresh(&mut pods, &[]);
        assert_eq!([first, second, third + 1].map(|version| pods.check_version(PROJECT, version).is_ok()), [false, true, false]);
    }
}
