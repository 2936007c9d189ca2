//! Object metadata: the identity, labels and owner that every object has, whatever its kind.
//!
//! The metadata of an object is stored under a key of its own, in the same commit as the object. Objects that are never stored,
//! such as a job's instances, derive theirs from their owner.

mod kind;
mod label_selector;
mod selector;
mod uid;

pub use kind::ObjectKind;
pub use label_selector::{LabelOperator, LabelRequirement, LabelSelector};
pub use selector::Selector;
pub use uid::Uid;

use crate::{Name, Timestamp, cluster::store_key, project, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, ops::Deref};

/// The number of leading characters of a token's hash that form its public id, which is also its name.
pub const TOKEN_ID_LENGTH: usize = 12;

/// A reference to an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct ObjectRef {
    /// The object's kind.
    pub kind: ObjectKind,
    /// The object's name, which is unique within its kind.
    pub name: String,
    /// The object's UID, if it existed when the reference was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<Uid>,
}

impl ObjectRef {
    /// Returns a reference by name alone.
    pub fn new(kind: impl Into<ObjectKind>, name: impl fmt::Display) -> Self {
        Self { kind: kind.into(), name: name.to_string(), uid: None }
    }

    /// Returns the reference to the cluster itself.
    pub fn cluster() -> Self {
        Self::new(ObjectKind::Cluster, store_key::CLUSTER)
    }

    /// Returns the object that is stored under a key, or `None` if the key holds something else, such as a plan.
    pub fn of_store_key(key: &str) -> Option<Self> {
        const NAMED: [(&str, ObjectKind); 10] = [
            (store_key::SERVERS, ObjectKind::Server),
            (store_key::JOBS, ObjectKind::Job),
            (store_key::CONTAINERS, ObjectKind::Container),
            (store_key::IMAGES, ObjectKind::Image),
            (store_key::VOLUMES, ObjectKind::Volume),
            (store_key::APPS, ObjectKind::App),
            (store_key::OPERATIONS, ObjectKind::Operation),
            (store_key::STACKS, ObjectKind::Stack),
            (store_key::PROJECTS, ObjectKind::Project),
            (store_key::USERS, ObjectKind::User),
        ];
        const TOKENS: [&str; 3] = [store_key::TOKENS, store_key::API_TOKENS, store_key::REGISTRY_TOKENS];
        if key == store_key::CLUSTER {
            return Some(Self::cluster());
        }
        if let Some(place) = key.strip_prefix(store_key::RESOURCES) {
            return Self::of_path(place);
        }
        if let Some(hash) = TOKENS.iter().find_map(|prefix| key.strip_prefix(prefix)) {
            return Some(Self::new(ObjectKind::Token, hash.get(..TOKEN_ID_LENGTH)?));
        }
        NAMED.iter().find_map(|(prefix, kind)| Some(Self::new(*kind, key.strip_prefix(prefix)?)))
    }

    /// Parses the result of [`Self::path`].
    pub fn of_path(path: &str) -> Option<Self> {
        let (kind, name) = path.split_once('/')?;
        Some(Self::new(kind.parse::<ObjectKind>().ok()?, name))
    }

    /// Returns `kind/name`, which identifies the object among those of all kinds.
    pub fn path(&self) -> String {
        format!("{}/{}", self.kind, self.name)
    }

    /// Returns the store key of the object's metadata.
    pub fn metadata_key(&self) -> String {
        format!("{}{}", store_key::METADATA, self.path())
    }

    /// Returns the name as a [`Name`], or `None` if it is not a valid one, as with most images.
    pub fn parsed_name(&self) -> Option<Name> {
        self.name.parse().ok()
    }
}

impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

/// The metadata of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectMeta {
    /// The object's kind.
    pub kind: ObjectKind,
    /// The project that the object belongs to. It is `default` for servers and other objects of the whole cluster.
    pub project: String,
    /// The object's name, which is unique within its kind.
    pub name: String,
    /// The identity of the object. An object that is deleted and created again has a new UID.
    pub uid: Uid,
    /// Short values by which objects are selected. They include the labels of a server, a volume or a pod template.
    #[serde(default, serialize_with = "content::user_text")]
    pub labels: BTreeMap<String, String>,
    /// Notes for users and programs, which Roost does not interpret.
    #[serde(default, serialize_with = "content::user_text")]
    pub annotations: BTreeMap<String, String>,
    /// The object that this one was created for, such as an instance's job or a container's app.
    #[serde(default)]
    pub owner: Option<ObjectRef>,
    /// The version of the object, counted from 1. A change to the metadata alone does not raise it.
    pub generation: u64,
    /// When the object was created.
    pub created: Timestamp,
    /// The store revision at which the object or its metadata last changed.
    #[serde(default)]
    pub revision: u64,
}

impl ObjectMeta {
    /// Returns the metadata of a new object.
    pub fn new(object: &ObjectRef, uid: Uid, created: Timestamp) -> Self {
        Self {
            kind: object.kind,
            project: project::DEFAULT.to_owned(),
            name: object.name.clone(),
            uid,
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            owner: None,
            generation: 1,
            created,
            revision: 0,
        }
    }

    /// Returns a reference to this object that includes its UID.
    pub fn reference(&self) -> ObjectRef {
        ObjectRef { kind: self.kind, name: self.name.clone(), uid: Some(self.uid) }
    }

    /// Returns the metadata of an object that this one owns and that is not stored. `incarnation` tells apart objects that have the
    /// same name one after the other.
    #[must_use]
    pub fn child(&self, object: &ObjectRef, created: Timestamp, incarnation: u64) -> Self {
        let uid = self.uid.derive(&object.path(), incarnation);
        Self {
            owner: Some(self.reference()),
            revision: self.revision,
            project: self.project.clone(),
            ..Self::new(object, uid, created)
        }
    }
}

/// An object's own fields, followed by its metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}WithMetadata")]
pub struct WithMetadata<T> {
    /// The object's own fields.
    #[serde(flatten)]
    pub object: T,
    /// The object's UID, labels, annotations and owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<ObjectMeta>,
}

impl<T> Deref for WithMetadata<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.object
    }
}

/// What a commit did to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeType {
    /// The object was created.
    Created,
    /// The object or its metadata was changed.
    Updated,
    /// The object was deleted.
    Deleted,
}

/// The change that one commit made to one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectChange {
    /// What the commit did.
    #[serde(rename = "type")]
    pub change: ChangeType,
    /// The object's metadata after the commit, or before it if the object was deleted.
    pub metadata: ObjectMeta,
    /// The caller or component that made this change. It is present only if the line has the changes of several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
}

/// One line of the change feed: everything that one commit changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeSet {
    /// The commit's revision. A watch that resumes from it continues with the next commit.
    pub revision: u64,
    /// The caller or component that made the changes, if there are any. Several are separated by a comma and a space.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
    /// The changed objects. A line without any only tells the watcher how far it has got.
    pub changes: Vec<ObjectChange>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource::Kind;

    #[test]
    fn store_keys_name_their_objects() {
        let path = |key: &str| ObjectRef::of_store_key(key).map(|object| object.path());
        assert_eq!(path("job/web").as_deref(), Some("job/web"));
        assert_eq!(path("image/example.org/a/b:1").as_deref(), Some("image/example.org/a/b:1"));
        assert_eq!(path("noun/secret/key").as_deref(), Some("secret/key"));
        assert_eq!(path("access/token/0123456789abcdef").as_deref(), Some("token/0123456789ab"));
        assert_eq!(path("cluster").as_deref(), Some("cluster/cluster"));
        for other in ["plan/job/web", "deleted/job/web", "meta/job/web", "leader", "noun/unknown/x"] {
            assert_eq!(path(other), None, "{other}");
        }
    }

    #[test]
    fn a_path_parses_again() {
        for kind in ObjectKind::all() {
            let object = ObjectRef::new(kind, "a/b:1");
            assert_eq!(ObjectRef::of_path(&object.path()), Some(object));
        }
    }

    #[test]
    fn a_child_has_a_stable_uid_for_each_incarnation() {
        let owner = |byte| ObjectMeta::new(&ObjectRef::new(Kind::Lb, "edge"), Uid::random([byte; 16]), Timestamp(1));
        let child =
            |byte, incarnation| owner(byte).child(&ObjectRef::new(ObjectKind::Container, "edge"), Timestamp(2), incarnation);
        assert_eq!(child(1, 7), child(1, 7));
        assert_eq!(child(1, 7).owner, Some(owner(1).reference()));
        assert_ne!(child(1, 7).uid, child(1, 8).uid);
        assert_ne!(child(1, 7).uid, child(2, 7).uid);
    }
}
