//! The kinds of resources and their names.

use crate::primitives::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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

macro_rules! define {
    ($($word:ident: $noun:ident, $many:literal, $about:literal;)*) => {
        /// The kind of a resource.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
        #[schemars(rename = "NounKind")]
        #[serde(rename_all = "snake_case")]
        pub enum Kind {
            $(#[doc = concat!("A ", stringify!($word), ": ", $about, ".")] $noun,)*
        }

        impl Kind {
            /// Every resource kind.
            pub const ALL: &[Self] = &[$(Self::$noun),*];

            /// Returns the singular name, such as `config`.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$noun => stringify!($word)),* }
            }

            /// Returns the plural name, which is also the kind's API path, as in `/v1/configs`.
            pub const fn plural(self) -> &'static str {
                match self { $(Self::$noun => $many),* }
            }
        }
    };
}
crate::resources!(define);

impl Kind {
    /// The kinds that are managed services. Their names must be unique among all these kinds, containers and jobs.
    pub const MANAGED: [Self; 4] = [Self::Db, Self::Lb, Self::Vip, Self::Webserver];

    /// The kinds that hold shared volumes. A share and a pool cannot have the same name.
    pub const SHARED: [Self; 2] = [Self::Pool, Self::Share];
    /// The kinds that belong to the whole cluster, and that no other project than `default` can have.
    pub const CLUSTER_WIDE: [Self; 4] = [Self::Fleet, Self::Pool, Self::Share, Self::Vip];

    /// Kinds whose earlier versions are kept.
    pub const VERSIONED: [Self; 2] = [Self::Config, Self::Secret];

    /// Returns the name with its indefinite article, such as `a config` or `an endpoint`.
    pub fn with_article(self) -> String {
        let article = if self == Self::Lb || self.as_str().starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
        format!("{article} {}", self.as_str())
    }

    /// Returns the name of the command that manages this kind.
    pub const fn command_name(self) -> &'static str {
        if matches!(self, Self::Autoscaler) { "autoscale" } else { self.as_str() }
    }

    /// Returns the command line that applies `verb` to a resource of this kind, such as `roost config add nginx`.
    pub fn command(self, verb: &str, name: &Name) -> String {
        ["roost", self.command_name(), verb, name.as_str()].join(" ")
    }
}
