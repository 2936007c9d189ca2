//! Nouns: things that people make by name, see, change and delete, and that are one file on each floor.
//!
//! From the list in [`nouns!`](crate::nouns) follow their keys in the store, their place in the snapshot, the paths of the API and its
//! description, events, and what their commands have in common.

pub mod backup;
mod config;
pub mod db;
pub mod endpoint;
pub mod frontend;
mod kind;
pub mod lb;
pub mod network;
pub mod pool;
pub mod rule;
mod secret;
pub mod share;
mod vip;
pub mod webhook;
pub mod webserver;

pub use backup::Backup;
pub use config::Config;
pub use db::Db;
pub use db::client::DbClient;
pub use endpoint::{Endpoint, ROOST_IMAGE};
pub use frontend::backend::Backend;
pub use frontend::https::{Acme, Tls};
pub use kind::Kind;
pub use lb::Lb;
pub use network::{Network, NetworkType};
pub use pool::Pool;
pub use rule::Rule;
pub use secret::Secret;
pub use share::Share;
pub use vip::Vip;
pub use webhook::Webhook;
pub use webserver::{Site, Webserver};

use crate::{
    primitives::{
        name::Name,
        quantity::{Bytes, Timestamp},
    },
    spec::{ImageRef, PublishedPort},
};
use imbl::OrdMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::Ipv4Addr, sync::Arc};

/// The list of nouns: calls a macro with the word for each, which is also what its module is called, its spec in this module, the word for
/// several, and what it is.
#[macro_export]
macro_rules! resources {
    ($then:ident) => {
        $then! {
            backup: Backup, "backups", "data saved on a schedule, and proven by restoring it";
            config: Config, "configs", "a text that containers see as a file";
            db: Db, "dbs", "a MariaDB or PostgreSQL with its users and databases";
            endpoint: Endpoint, "endpoints", "where services are found, by DNS and as a Consul is asked";
            lb: Lb, "lbs", "a load balancer: HAProxy, Nginx or the kernel";
            network: Network, "networks", "containers in it reach each other, and nobody else does";
            pool: Pool, "pools", "a replicated file system for volumes: GlusterFS or MooseFS";
            rule: Rule, "rules", "who reaches whom from one network to another";
            secret: Secret, "secrets", "a value that only chosen containers can read";
            share: Share, "shares", "a directory of one server that others mount over NFS";
            vip: Vip, "vips", "a floating IP, which moves to another server when its holder fails";
            webhook: Webhook, "webhooks", "a URL that the cluster's events are sent to, signed";
            webserver: Webserver, "webservers", "an Nginx that serves many sites at one address";
        }
    };
}

/// Encrypts a value for the store.
pub type Seal<'a> = &'a dyn Fn(&[u8]) -> String;

/// What every noun says of itself. Functions of the value alone: what others have to do with it is decided in `plan`.
pub trait Resource: Clone {
    /// Everything that is wrong with it, a sentence each.
    fn validate(&self) -> Vec<String> {
        Vec::new()
    }

    /// Its secrets, each under a key that stays the same from version to version.
    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        Vec::new()
    }

    /// As it is stored: its secrets encrypted.
    #[must_use]
    fn sealed(mut self, seal: Seal<'_>) -> Self {
        self.secrets().into_iter().for_each(|(_, secret)| *secret = secret.clone().sealed(seal));
        self
    }

    /// As people may see it: without its secrets.
    #[must_use]
    fn redacted(&self) -> Self {
        let mut shown = self.clone();
        shown.secrets().into_iter().for_each(|(_, secret)| *secret = Secret::default());
        shown
    }

    /// In the place of an earlier version: secrets that are left out here stay as they were.
    #[must_use]
    fn inherit_secrets(mut self, before: &Self) -> Self {
        let mut before = before.clone();
        let known: BTreeMap<_, _> = before.secrets().into_iter().collect();
        for (key, secret) in self.secrets().into_iter().filter(|(_, secret)| secret.sealed.is_none()) {
            secret.sealed = known.get(&key).and_then(|known| known.sealed.clone());
        }
        self
    }

    /// Its published ports, if `roost publish` can change them.
    fn ports(&mut self) -> Option<&mut Vec<PublishedPort>> {
        None
    }

    /// Images that it is made from. The manager fills in their digests.
    fn images(&mut self) -> Vec<&mut ImageRef> {
        Vec::new()
    }

    /// Its size, if that says something about it.
    fn size(&self) -> Option<Bytes> {
        None
    }
}

macro_rules! define {
    ($($word:ident: $noun:ident, $many:literal, $about:literal;)*) => {
        /// A noun as somebody asked for it, with its kind.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        #[serde(tag = "kind", content = "spec", rename_all = "snake_case")]
        #[allow(clippy::large_enum_variant, reason = "records are few, and shared")]
        pub enum Spec {
            $(#[doc = concat!("A ", stringify!($word), ".")] $noun($noun),)*
        }

        impl Spec {
            /// Its kind.
            pub const fn kind(&self) -> Kind {
                match self { $(Self::$noun(_) => Kind::$noun),* }
            }

            /// Everything that is wrong with it, a sentence each.
            pub fn validate(&self) -> Vec<String> {
                match self { $(Self::$noun(spec) => spec.validate()),* }
            }

            /// As it is stored: what is secret in it encrypted.
            #[must_use]
            pub fn sealed(self, seal: Seal<'_>) -> Self {
                match self { $(Self::$noun(spec) => Self::$noun(spec.sealed(seal))),* }
            }

            /// As people may see it: without what is secret.
            #[must_use]
            pub fn redacted(&self) -> Self {
                match self { $(Self::$noun(spec) => Self::$noun(spec.redacted())),* }
            }

            /// In the place of another of its kind: what is secret in that, and left out here, stays.
            #[must_use]
            pub fn inherit_secrets(self, before: &Self) -> Self {
                match (self, before) {
                    $((Self::$noun(spec), Self::$noun(before)) => Self::$noun(spec.inherit_secrets(before)),)*
                    (spec, _) => spec,
                }
            }

            /// Its secrets, each with what it is.
            pub fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
                match self { $(Self::$noun(spec) => spec.secrets()),* }
            }

            /// Its published ports, if `roost publish` can change them.
            pub fn ports(&mut self) -> Option<&mut Vec<PublishedPort>> {
                match self { $(Self::$noun(spec) => spec.ports()),* }
            }

            /// Images that it is made from.
            pub fn images(&mut self) -> Vec<&mut ImageRef> {
                match self { $(Self::$noun(spec) => spec.images()),* }
            }

            /// Its size, if that says something about it.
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
resources!(define);

impl Spec {
    /// The host names that it serves.
    pub fn fronts(&self) -> Vec<frontend::https::Frontend<'_>> {
        match self {
            Self::Lb(lb) => vec![lb.front()],
            Self::Webserver(webserver) => webserver.sites.iter().map(|(host, site)| site.front(host)).collect(),
            _ => Vec::new(),
        }
    }

    /// The floating IP that it is, or has.
    pub const fn floating_ip(&self) -> Option<&Vip> {
        match self {
            Self::Vip(vip) => Some(vip),
            Self::Lb(lb) => lb.vip.as_ref(),
            Self::Webserver(webserver) => webserver.vip.as_ref(),
            _ => None,
        }
    }
}

/// A noun as it is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Record {
    /// Unique among those of its kind.
    pub name: Name,
    /// Counts its versions, from 1.
    pub generation: u64,
    /// When it was made.
    pub created: Timestamp,
    /// When this version was made.
    pub changed: Timestamp,
    /// What was asked for.
    #[serde(flatten)]
    pub spec: Spec,
    /// Earlier versions of a config or secret, oldest first. Answers leave them out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(skip)]
    pub history: Vec<Self>,
}

impl Record {
    /// This version without the earlier ones.
    #[must_use]
    pub fn without_history(&self) -> Self {
        Self { name: self.name.clone(), spec: self.spec.clone(), history: Vec::new(), ..*self }
    }

    /// As people may see it.
    #[must_use]
    pub fn redacted(&self) -> Self {
        Self { spec: self.spec.redacted(), ..self.without_history() }
    }

    /// Every encrypted value in it, those of earlier versions too.
    pub fn sealed_values(&mut self) -> Vec<&mut Arc<str>> {
        let own = match &mut self.spec {
            Spec::Secret(secret) => vec![secret],
            other => other.secrets().into_iter().map(|(_, secret)| secret).collect(),
        };
        let own = own.into_iter().filter_map(|secret| secret.sealed.as_mut());
        own.chain(self.history.iter_mut().flat_map(Self::sealed_values)).collect()
    }
}

/// A noun as people see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordView {
    /// Itself, without what is secret.
    #[serde(flatten)]
    pub record: Record,
    /// Containers and jobs that use it.
    #[serde(default)]
    pub used_by: Vec<Name>,
    /// Containers that it comes to.
    #[serde(default)]
    pub runs: Vec<ResourceContainer>,
    /// Of a config or secret: the instances that could not be given its text or told of it, each with the reason.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub undelivered: std::collections::BTreeMap<String, String>,
    /// The health of a share or pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<crate::volume::shared_health::StorageHealth>,
}

/// A container that a noun comes to, in short.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Runs")]
pub struct ResourceContainer {
    /// Its name.
    pub name: Name,
    /// Where it is.
    #[serde(default)]
    pub server: Option<Name>,
    /// Its address in the cluster.
    #[serde(default)]
    pub address: Option<Ipv4Addr>,
    /// How it is, in one word, as in lists of containers.
    pub state: crate::view::InstanceState,
    /// It runs, and its checks pass.
    #[serde(default)]
    pub serves: bool,
    /// What is wrong with it.
    #[serde(default)]
    pub message: Option<String>,
}

/// Every record, by kind and name. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Records(OrdMap<Kind, OrdMap<Name, Arc<Record>>>);

impl Records {
    /// Those of one kind, by name.
    pub fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Arc<Record>> {
        self.0.get(&kind).into_iter().flat_map(OrdMap::values)
    }

    /// All of them, by kind and name.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.0.values().flat_map(OrdMap::values)
    }

    /// Whether nothing was changed since the other was taken from this, or this from it.
    pub fn is_same(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }

    /// One of them.
    pub fn get(&self, kind: Kind, name: &Name) -> Option<&Arc<Record>> {
        self.0.get(&kind)?.get(name)
    }

    /// The managed service of this name, whatever its kind.
    pub fn managed(&self, name: &Name) -> Option<&Arc<Record>> {
        Kind::MANAGED.iter().find_map(|kind| self.get(*kind, name))
    }

    /// Puts one in, in the place of the one of its kind and name.
    pub fn insert(&mut self, record: Arc<Record>) {
        self.0.entry(record.spec.kind()).or_default().insert(record.name.clone(), record);
    }

    /// Takes one out.
    pub fn remove(&mut self, kind: Kind, name: &Name) {
        if let Some(all) = self.0.get_mut(&kind) {
            all.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(spec: impl Into<Spec>) -> Record {
        let name = Name::parse("test", "nginx").unwrap();
        Record { name, generation: 1, created: Timestamp(1), changed: Timestamp(2), spec: spec.into(), history: Vec::new() }
    }

    #[test]
    fn a_record_serialises_as_a_flat_object_with_its_kind() {
        let record = record(Config { text: "a\n".into() });
        let json = serde_json::to_value(&record).unwrap();
        assert_eq!((&json["kind"], &json["spec"]["text"], &json["name"]), (&"config".into(), &"a\n".into(), &"nginx".into()));
        assert_eq!(serde_json::from_value::<Record>(json).unwrap(), record);
        let other = serde_json::json!({"kind": "config", "spec": {"txt": ""}});
        assert!(serde_json::from_value::<Spec>(other).is_err());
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
