//! The parts of resources that servers need: the list of kinds, secrets, certificates, shares and pools.

pub mod https;
mod kind;
pub mod pool;
mod secret;
pub mod share;

pub use kind::Kind;
pub use pool::Pool;
pub use secret::Secret;
pub use share::Share;

use crate::{
    collections::CollectMap as _,
    primitives::quantity::Bytes,
    spec::{ImageRef, PublishedPort},
};
use std::collections::BTreeMap;

/// The list of resource kinds. Invokes the macro `$then` with one entry per kind: its name (also its module's name), its spec
/// type in `api::resource`, its plural and a description.
#[macro_export]
macro_rules! resources {
    ($then:ident) => {
        $then! {
            autoscaler: Autoscaler, "autoscalers", "a rule that sets a job's number of instances from its load";
            backup: Backup, "backups", "data saved on a schedule, and proven by restoring it";
            channel: Channel, "channels", "a mailbox, chat or monitoring service that alerts are sent to";
            config: Config, "configs", "a text that containers see as a file";
            db: Db, "dbs", "a MariaDB or PostgreSQL with its users and databases";
            endpoint: Endpoint, "endpoints", "service discovery through DNS and a Consul-compatible API";
            fleet: Fleet, "fleets", "a group of servers that are added and removed on demand";
            lb: Lb, "lbs", "a load balancer: HAProxy, Nginx or the kernel";
            manifest: Manifest, "manifests", "a Kubernetes object, which Roost runs as objects of its own";
            network: Network, "networks", "an isolated network whose containers can reach each other";
            policy: Policy, "policies", "limits the connections of instances that are selected by label";
            pool: Pool, "pools", "a replicated file system for volumes: GlusterFS or MooseFS";
            rule: Rule, "rules", "allows or denies connections from one network to another";
            secret: Secret, "secrets", "a value that only chosen containers can read";
            share: Share, "shares", "a directory of one server that others mount over NFS";
            vip: Vip, "vips", "a floating IP, which moves to another server when its holder fails";
            vservice: Vservice, "vservices", "a virtual service: one address for instances selected by label";
            webhook: Webhook, "webhooks", "a URL that the cluster's events are sent to, signed";
            webserver: Webserver, "webservers", "an Nginx that serves many sites at one address";
        }
    };
}

/// A function that encrypts a value for the store.
pub type Seal<'a> = &'a dyn Fn(&[u8]) -> String;

/// The behaviour that all resource specs share. These methods depend only on the spec itself. Logic that involves other objects
/// is in the `plan` crate.
pub trait Resource: Clone {
    /// Returns all validation errors, one message each.
    fn validate(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the spec's secrets, each under a key that is stable across versions of the spec.
    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        Vec::new()
    }

    /// Returns the spec with its secrets encrypted, ready to be stored.
    #[must_use]
    fn sealed(mut self, seal: Seal<'_>) -> Self {
        self.secrets().into_iter().for_each(|(_, secret)| *secret = secret.clone().sealed(seal));
        self
    }

    /// Returns a copy without secrets, which is safe to show to users.
    #[must_use]
    fn redacted(&self) -> Self {
        let mut shown = self.clone();
        shown.secrets().into_iter().for_each(|(_, secret)| *secret = Secret::default());
        shown
    }

    /// Copies each secret that this spec omits from `before`, the previous version of the spec.
    #[must_use]
    fn inherit_secrets(mut self, before: &Self) -> Self {
        let mut before = before.clone();
        let known: BTreeMap<_, _> = before.secrets().into_iter().collect_map();
        for (key, secret) in self.secrets().into_iter().filter(|(_, secret)| secret.sealed.is_none()) {
            secret.sealed = known.get(&key).and_then(|known| known.sealed.clone());
        }
        self
    }

    /// Returns the published ports, if `roost publish` can change them.
    fn ports(&mut self) -> Option<&mut Vec<PublishedPort>> {
        None
    }

    /// Returns the images that the resource uses. The manager fills in their digests.
    fn images(&mut self) -> Vec<&mut ImageRef> {
        Vec::new()
    }

    /// Returns the size of the resource's content, for kinds where that is meaningful.
    fn size(&self) -> Option<Bytes> {
        None
    }
}
