//! Resources: named objects that users create, show, change and delete, such as configs and load balancers. Each kind has one
//! file in each layer of the workspace.
//!
//! The list in [`resources!`](crate::resources) generates their store keys, their entries in the cluster state, their API paths
//! and descriptions, their events and the common parts of their commands.

pub mod autoscaler;
pub mod backup;
pub mod channel;
mod config;
pub mod db;
pub mod endpoint;
pub mod fleet;
pub mod frontend;
pub mod lb;
pub mod manifest;
mod manifest_usage;
pub mod network;
pub mod policy;
pub mod rule;
mod secret_url;
mod vip;
pub mod vservice;
pub mod webhook;
pub mod webserver;

pub use autoscaler::Autoscaler;
pub use backup::Backup;
pub use channel::{Channel, ChannelType};
pub use config::Config;
pub use db::Db;
pub use db::client::DbClient;
pub use endpoint::{Endpoint, ROOST_IMAGE, is_roost_image};
pub use fleet::Fleet;
pub use frontend::backend::Backend;
pub use frontend::https::{Acme, Tls};
pub use lb::Lb;
pub use manifest::Manifest;
pub use manifest_usage::ManifestUsage;
pub use model::resource::{Kind, Pool, Resource, Seal, Secret, Share, pool, share};
pub use network::{Network, NetworkType};
pub use policy::Policy;
pub use rule::Rule;
pub use vip::Vip;
pub use vservice::Vservice;
pub use webhook::Webhook;
pub use webserver::{Site, Webserver};

use crate::{
    primitives::{
        name::Name,
        quantity::{Bytes, Timestamp},
    },
    project::ProjectScope,
    spec::{ImageRef, PublishedPort},
    volume::shared_storage::Source,
};
use imbl::OrdMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{net::Ipv4Addr, sync::Arc};

macro_rules! define {
    ($($word:ident: $noun:ident, $many:literal, $about:literal;)*) => {
        /// The spec of a resource, tagged with its kind.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        #[serde(tag = "kind", content = "spec", rename_all = "snake_case")]
        #[allow(clippy::large_enum_variant, reason = "records are few, and shared")]
        pub enum Spec {
            $(#[doc = concat!("A ", stringify!($word), ".")] $noun($noun),)*
        }

        impl Spec {
            pub const fn kind(&self) -> Kind {
                match self { $(Self::$noun(_) => Kind::$noun),* }
            }

            /// Returns all validation errors, one message each.
            pub fn validate(&self) -> Vec<String> {
                match self { $(Self::$noun(spec) => spec.validate()),* }
            }

            /// Returns the spec with its secrets encrypted, ready to be stored.
            #[must_use]
            pub fn sealed(self, seal: Seal<'_>) -> Self {
                match self { $(Self::$noun(spec) => Self::$noun(spec.sealed(seal))),* }
            }

            /// Returns a copy without secrets, which is safe to show to users.
            #[must_use]
            pub fn redacted(&self) -> Self {
                match self { $(Self::$noun(spec) => Self::$noun(spec.redacted())),* }
            }

            /// Copies each secret that this spec omits from its previous version `before`, if both are of the same kind.
            #[must_use]
            pub fn inherit_secrets(self, before: &Self) -> Self {
                match (self, before) {
                    $((Self::$noun(spec), Self::$noun(before)) => Self::$noun(spec.inherit_secrets(before)),)*
                    (spec, _) => spec,
                }
            }

            /// Returns the spec's secrets, each with a description.
            pub fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
                match self { $(Self::$noun(spec) => spec.secrets()),* }
            }

            /// Returns the published ports, if `roost publish` can change them.
            pub fn ports(&mut self) -> Option<&mut Vec<PublishedPort>> {
                match self { $(Self::$noun(spec) => spec.ports()),* }
            }

            /// Returns the images that the resource uses.
            pub fn images(&mut self) -> Vec<&mut ImageRef> {
                match self { $(Self::$noun(spec) => spec.images()),* }
            }

            /// Returns the size of the resource's content, for kinds where that is meaningful.
            pub fn size(&self) -> Option<Bytes> {
                match self { $(Self::$noun(spec) => spec.size()),* }
            }
        }

        $(impl From<$noun> for Spec {
            fn from(spec: $noun) -> Self {
                Self::$noun(spec)
            }
        })*
    };
}
model::resources!(define);

impl Spec {
    /// Returns the host names that a load balancer or web server serves, with their TLS settings.
    pub fn frontends(&self) -> Vec<frontend::https::Frontend<'_>> {
        match self {
            Self::Lb(lb) => vec![lb.frontend()],
            Self::Webserver(webserver) => webserver.sites.iter().map(|(host, site)| site.frontend(host)).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the floating IP of a `vip`, load balancer or web server.
    pub const fn floating_ip(&self) -> Option<&Vip> {
        match self {
            Self::Vip(vip) => Some(vip),
            Self::Lb(lb) => lb.vip.as_ref(),
            Self::Webserver(webserver) => webserver.vip.as_ref(),
            _ => None,
        }
    }

    /// Like [`Self::floating_ip`], for changing it.
    pub const fn floating_ip_mut(&mut self) -> Option<&mut Vip> {
        match self {
            Self::Vip(vip) => Some(vip),
            Self::Lb(lb) => lb.vip.as_mut(),
            Self::Webserver(webserver) => webserver.vip.as_mut(),
            _ => None,
        }
    }
}

/// A stored resource: its spec and metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Record {
    /// The name, which is unique within the kind.
    pub name: Name,
    /// The version number, counted from 1.
    pub generation: u64,
    /// When the resource was created.
    pub created: Timestamp,
    /// When this version was created.
    pub changed: Timestamp,
    /// When a web server or load balancer last got another image, which restarts its containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_changed: Option<Timestamp>,
    /// The resource's kind and spec.
    #[serde(flatten)]
    pub spec: Spec,
    /// Earlier versions of a config or secret, oldest first. API responses omit them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(skip)]
    pub history: Vec<Self>,
}

impl Record {
    /// Returns this version without the earlier ones.
    #[must_use]
    pub fn without_history(&self) -> Self {
        Self { name: self.name.clone(), spec: self.spec.clone(), history: Vec::new(), ..*self }
    }

    /// Returns a copy without secrets or history, which is safe to show to users.
    #[must_use]
    pub fn redacted(&self) -> Self {
        Self { spec: self.spec.redacted(), ..self.without_history() }
    }

    /// Returns every encrypted value in the record, including those of earlier versions.
    pub fn sealed_values(&mut self) -> Vec<&mut Arc<str>> {
        let own = match &mut self.spec {
            Spec::Secret(secret) => vec![secret],
            other => other.secrets().into_iter().map(|(_, secret)| secret).collect(),
        };
        let own = own.into_iter().filter_map(|secret| secret.sealed.as_mut());
        own.chain(self.history.iter_mut().flat_map(Self::sealed_values)).collect()
    }
}

/// A resource, as the API returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordView {
    /// The record, without secrets.
    #[serde(flatten)]
    pub record: Record,
    /// The containers and jobs that use the resource.
    #[serde(default)]
    pub used_by: Vec<Name>,
    /// The containers that Roost runs for the resource.
    #[serde(default)]
    pub runs: Vec<ResourceContainer>,
    /// For a config or secret: the instances that could not receive the content or be notified of a change, each with the reason.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub undelivered: std::collections::BTreeMap<String, String>,
    /// The health of a share or pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<crate::volume::shared_health::StorageHealth>,
    /// The object's UID, labels, annotations and owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<crate::object::ObjectMeta>,
}

/// A summary of one container that Roost runs for a resource, such as a load balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Runs")]
pub struct ResourceContainer {
    /// The container's name.
    pub name: Name,
    /// The container's server.
    #[serde(default)]
    pub server: Option<Name>,
    /// The container's address in the cluster network.
    #[serde(default)]
    pub address: Option<Ipv4Addr>,
    /// The container's state at this moment.
    pub state: crate::view::InstanceState,
    /// The state that lists show, and what is wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diagnosis: Option<crate::view::InstanceDiagnosis>,
    /// Whether the container is running and its checks pass.
    #[serde(default)]
    pub serves: bool,
    /// A description of the container's problem, if any.
    #[serde(default)]
    pub message: Option<String>,
}

/// All resource records, by kind and name. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Records {
    by_kind: OrdMap<Kind, OrdMap<Name, Arc<Record>>>,
    /// Its address changes with every record but the passive manifests.
    active_version: Arc<()>,
    manifest_usage: OrdMap<crate::project::ProjectId, ManifestUsage>,
}

impl Records {
    /// Returns the records of one kind, ordered by name.
    pub fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Arc<Record>> {
        self.by_kind.get(&kind).into_iter().flat_map(OrdMap::values)
    }

    /// Returns the records of a kind that are in a scope, ordered by name. It does not visit those of other projects.
    pub fn in_scope(&self, kind: Kind, scope: ProjectScope) -> impl Iterator<Item = &Arc<Record>> {
        self.by_kind.get(&kind).into_iter().flat_map(move |all| scope.entries(all)).map(|(_, record)| record)
    }

    /// Returns all records, ordered by kind and name.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.by_kind.values().flat_map(OrdMap::values)
    }

    /// Like [`Self::all`], but does not visit the manifests, of which there can be many thousands.
    pub fn without_manifests(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.by_kind.iter().filter(|(kind, _)| **kind != Kind::Manifest).flat_map(|(_, all)| all.values())
    }

    /// Returns the records of a kind whose stored names start with a prefix, ordered by name.
    pub fn starting_with(&self, kind: Kind, prefix: String) -> impl Iterator<Item = &Arc<Record>> {
        let bounds = (std::ops::Bound::Included(prefix.as_str()), std::ops::Bound::Unbounded);
        let rest = self.by_kind.get(&kind).map(|all| all.range::<_, str>(bounds)).into_iter().flatten();
        rest.take_while(move |(name, _)| name.as_str().starts_with(&prefix)).map(|(_, record)| record)
    }

    /// Returns all records of a kind as a map, which can be compared with an earlier one at the cost of their difference.
    pub fn map(&self, kind: Kind) -> OrdMap<Name, Arc<Record>> {
        self.by_kind.get(&kind).cloned().unwrap_or_default()
    }

    /// Whether `other` is a clone of this collection in which at most [passive manifests](Manifest::is_passive) have changed.
    /// This is a cheap pointer comparison.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.active_version, &other.active_version) || self.is_identical(other)
    }

    /// Whether `other` is an unmodified clone of this collection.
    pub fn is_identical(&self, other: &Self) -> bool {
        self.by_kind.ptr_eq(&other.by_kind)
    }

    pub fn manifest_usage(&self, project: crate::project::ProjectId) -> ManifestUsage {
        self.manifest_usage.get(&project).copied().unwrap_or_default()
    }

    /// Accounts for a record. `combine` adds for a new one, and subtracts for one that is gone.
    fn note_change(&mut self, record: &Record, combine: fn(u64, u64) -> u64) {
        if let Some(own) = ManifestUsage::of(record) {
            let project = record.name.project();
            match self.manifest_usage(project).combined(own, combine) {
                total if total == ManifestUsage::default() => self.manifest_usage.remove(&project),
                total => self.manifest_usage.insert(project, total),
            };
        }
        if !Manifest::of(record).is_some_and(Manifest::is_passive) {
            self.active_version = Arc::default();
        }
    }

    pub fn get(&self, kind: Kind, name: &Name) -> Option<&Arc<Record>> {
        self.by_kind.get(&kind)?.get(name)
    }

    /// Returns the database, load balancer, floating IP or web server with this name.
    pub fn managed(&self, name: &Name) -> Option<&Arc<Record>> {
        Kind::MANAGED.iter().find_map(|kind| self.get(*kind, name))
    }

    /// Inserts a record, replacing any with the same kind and name.
    pub fn insert(&mut self, record: Arc<Record>) {
        self.note_change(&record, u64::saturating_add);
        if let Some(replaced) = self.by_kind.entry(record.spec.kind()).or_default().insert(record.name.clone(), record) {
            self.note_change(&replaced, u64::saturating_sub);
        }
    }

    pub fn remove(&mut self, kind: Kind, name: &Name) {
        if let Some(removed) = self.by_kind.get_mut(&kind).and_then(|all| all.remove(name)) {
            self.note_change(&removed, u64::saturating_sub);
        }
    }
}

impl Spec {
    /// Returns the resource as a storage source, if it is a share or a pool.
    pub fn storage_source(&self) -> Option<Source> {
        match self {
            Self::Share(share) => Some(Source::Share(share.clone())),
            Self::Pool(pool) => Some(Source::Pool(pool.clone())),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(spec: impl Into<Spec>) -> Record {
        let name = Name::parse("test", "nginx").unwrap();
        Record {
            name,
            generation: 1,
            created: Timestamp(1),
            changed: Timestamp(2),
            spec: spec.into(),
            image_changed: None,
            history: Vec::new(),
        }
    }

    #[test]
    fn a_record_serialises_as_a_flat_object_with_its_kind() {
        let record = record(Config { text: "a\n".into() });
        let json = crate::json::to_value(&record).unwrap();
        assert_eq!((&json["kind"], &json["spec"]["text"], &json["name"]), (&"config".into(), &"a\n".into(), &"nginx".into()));
        assert_eq!(crate::json::from_value::<Record>(json).unwrap(), record);
        let other = serde_json::json!({"kind": "config", "spec": {"txt": ""}});
        assert!(crate::json::from_value::<Spec>(other).is_err());
    }

    #[test]
    fn records_are_found_by_kind_and_name() {
        let mut records = Records::default();
        records.insert(Arc::new(record(Config { text: "".into() })));
        let name = Name::parse("test", "nginx").unwrap();
        assert!(records.get(Kind::Config, &name).is_some() && records.get(Kind::Secret, &name).is_none());
        assert_eq!((records.of_kind(Kind::Config).count(), records.of_kind(Kind::Secret).count()), (1, 0));
        records.remove(Kind::Config, &name);
        records.remove(Kind::Secret, &name);
        assert_eq!(records.of_kind(Kind::Config).count(), 0);
    }
}
