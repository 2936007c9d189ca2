//! The database resource: an instance of MariaDB or PostgreSQL, with its users and an optional replica.

pub(crate) mod client;
mod extension;
mod failover;
pub mod settings;
mod tls;
mod upgrade;

pub use extension::{Extension, Extensions};
pub use failover::{Failover, Standby, StandbyState};
pub use settings::{Limits, Settings};
pub use tls::{DbTls, TlsMode};
pub use upgrade::{Previous, Upgrade, UpgradeAction, UpgradePhase, Upgrades};

pub use model::path::DATABASE_DIR as DATA;

use super::{Resource, Secret};
use crate::{
    Name, Timestamp,
    reader::content,
    spec::{ImageRef, PublishedPort},
};
use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

/// The maximum length of a user or database name, which is MySQL's limit for user names.
const NAME_MAX: usize = 32;
/// The user and database names that the engines reserve.
const RESERVED: [&str; 10] =
    ["root", "mysql", "sys", "information_schema", "performance_schema", "postgres", "template0", "template1", "public", "none"];
/// The maximum number of users, of allowed ranges and of named clients per instance.
const ENTRIES_MAX: usize = 256;

/// An instance of a database engine. Its data is in a volume on its server. The volume is named after the instance, and is kept
/// when the instance is deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Db {
    /// The engine.
    pub engine: Engine,
    /// The server of the primary. It can be changed only to the replica's server, which promotes the replica.
    pub server: Name,
    /// The server of a read-only replica.
    #[serde(default)]
    pub replica: Option<Name>,
    /// Whether the replica is synchronous, and takes over when the primary is lost. Default: `manual`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failover: Failover,
    /// The engine's image, based on Debian, Ubuntu or Alpine. Setting another image starts an upgrade, and this field shows the
    /// old image until the upgrade is done. Default: built from Debian's packages.
    #[serde(default)]
    pub image: ImageRef,
    /// Addresses that clients may connect from. Default: the container subnets of its servers.
    #[serde(default)]
    pub allow: Vec<Ipv4Net>,
    /// Additional clients: `job:NAME`, `container:NAME`, `network:NAME`, `server:NAME` or `cluster`. If any is set, `allow` has
    /// no default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<String>")]
    pub clients: Vec<super::DbClient>,
    /// The instance's databases. Removing one from this list does not delete its data.
    #[serde(default)]
    pub databases: BTreeSet<String>,
    /// The PostgreSQL extensions that each of `databases` gets. Adding one to an image that Roost has built starts an upgrade to
    /// an image with its package. Removing one from this list drops nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub extensions: Extensions,
    /// The instance's users, by name.
    #[serde(default)]
    pub users: BTreeMap<String, Account>,
    /// The secret from which the replication password is derived. Default: generated.
    #[serde(default)]
    pub replication: Secret,
    /// The ports that are published on the primary's server.
    #[serde(default)]
    pub publish: Vec<PublishedPort>,
    /// Whether the primary is shut down.
    #[serde(default)]
    pub stopped: bool,
    /// Engine settings by their lower-case names. The engine checks them before they are used.
    #[serde(default, skip_serializing_if = "is_default", serialize_with = "content::settings")]
    pub settings: Settings,
    /// The memory and CPU limits of the primary, and of the replica.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limits: Limits,
    /// The TLS settings for connections. Default: on with `POST /v1/dbs`, and otherwise off.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls: DbTls,
    /// The state of the instance's upgrades.
    #[serde(default, skip_serializing_if = "is_default")]
    pub upgrades: Upgrades,
    /// Placement times and restart counters. The manager maintains them.
    #[serde(default)]
    pub history: History,
}

/// The placement times and restart counters of a database instance's containers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DbHistory")]
pub struct History {
    /// When the primary was placed on its current server.
    pub primary: Timestamp,
    /// When the replica was placed on its current server. Any data on that server from before this time is moved aside.
    pub replica: Timestamp,
    /// The number of image changes.
    pub upgrades: u32,
    /// The number of restarts for settings that the engine cannot reload.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restarts: u32,
    /// The number of times that only the primary was restarted, to move an upgrade to its next phase.
    #[serde(default, skip_serializing_if = "is_default")]
    pub primary_restarts: u32,
    /// The number of times that only the replica was restarted, to start or undo an upgrade that ends with a switch.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replica_restarts: u32,
    /// The state of the replica, with automatic fail-over.
    #[serde(default, skip_serializing_if = "is_default")]
    pub standby: Standby,
    /// The virtual address that leads to the primary, with automatic fail-over.
    #[serde(default, skip_serializing_if = "is_default")]
    pub address: Option<Ipv4Addr>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A database user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Account {
    /// The databases in which the user has all privileges.
    pub databases: BTreeSet<String>,
    /// The user's password. If an update omits it, the current one is kept. Default: generated.
    #[serde(default)]
    pub password: Secret,
    /// Whether the password was generated and has not been shown yet. It can be shown once.
    #[serde(default)]
    pub unseen: bool,
}

/// A database engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DbEngine")]
pub enum Engine {
    /// MariaDB.
    Mysql,
    /// PostgreSQL.
    Postgresql,
}

impl Engine {
    /// Returns the name that users type.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Mysql => "mysql",
            Self::Postgresql => "postgresql",
        }
    }

    /// Returns the engine's listening port.
    pub const fn port(self) -> u16 {
        match self {
            Self::Mysql => 3306,
            Self::Postgresql => 5432,
        }
    }
}

impl Db {
    /// Returns the allowed ranges and clients, as users type them.
    pub fn allowed(&self) -> Vec<String> {
        self.allow.iter().map(ToString::to_string).chain(self.clients.iter().map(ToString::to_string)).collect()
    }
}

/// Validates a user or database name. Names appear in SQL and file names, so only characters that are safe in both are allowed.
fn validate_name(what: &str, name: &str) -> Option<String> {
    let is_plain = name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b"_-".contains(&b));
    if !is_plain || name.len() > NAME_MAX || !name.starts_with(|first: char| first.is_ascii_alphanumeric()) {
        return Some(format!("{name:?} is not a name for a {what}: use up to {NAME_MAX} of a-z, 0-9, _ and -"));
    }
    let is_taken = RESERVED.contains(&name) || name.starts_with("pg_") || name.starts_with("roost_");
    is_taken.then(|| format!("{name} is reserved for the engine or for Roost: choose another {what}"))
}

impl Resource for Db {
    fn validate(&self) -> Vec<String> {
        let users = self.users.keys().filter_map(|user| validate_name("user", user));
        let mut out: Vec<String> =
            users.chain(self.databases.iter().filter_map(|name| validate_name("database", name))).collect();
        let unknown = self.users.values().flat_map(|account| account.databases.difference(&self.databases));
        out.extend(unknown.map(|name| format!("a user has rights in {name:?}, which is not among the databases")));
        out.extend((self.clients.len() > ENTRIES_MAX).then(|| format!("an instance has at most {ENTRIES_MAX} named clients")));
        let uneven = self.allow.iter().filter(|range| range.trunc() != **range);
        out.extend(uneven.map(|range| format!("{range} is an address and not a range: did you mean {}?", range.trunc())));
        if self.users.len().max(self.allow.len()) > ENTRIES_MAX {
            out.push(format!("an instance has at most {ENTRIES_MAX} users and {ENTRIES_MAX} allowed ranges"));
        }
        if self.replica.as_ref() == Some(&self.server) {
            out.push(format!("the primary is on {}: put the replica on another server", self.server));
        }
        out.extend(extension::validate(self));
        out.extend(settings::validate(self));
        out.extend(failover::validate(self));
        out.extend(self.tls.validate());
        out
    }

    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        let users = self.users.iter_mut().map(|(user, account)| (format!("the password of {user}"), &mut account.password));
        users.chain([("the replication password".to_owned(), &mut self.replication)]).chain(self.tls.secrets()).collect()
    }

    fn ports(&mut self) -> Option<&mut Vec<PublishedPort>> {
        Some(&mut self.publish)
    }

    fn images(&mut self) -> Vec<&mut ImageRef> {
        vec![&mut self.image]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_are_hidden_among_the_settings() {
        let settings = serde_json::json!({"archive_command": "copy --key hunter2", "work_mem": "8MB"});
        let spec = serde_json::json!({"engine": "mysql", "server": "s1", "image": {"name": "a"}, "settings": settings});
        let shown = crate::reader::Reader::RESTRICTED.to_value(&crate::json::from_value::<Db>(spec).unwrap()).unwrap();
        assert_eq!(shown["settings"], serde_json::json!({"archive_command": "(hidden)", "work_mem": "8MB"}));
    }

    #[test]
    fn names_with_sql_metacharacters_are_rejected() {
        for name in ["wordpress", "my_app-2", "select"] {
            assert_eq!(validate_name("user", name), None);
        }
        for name in
            ["", "a'b", "a\"b", "a`b", "a;drop", "a b", "-a", "../a", "a%", "root", "pg_x", "roost_replica", &"a".repeat(33)]
        {
            assert!(validate_name("user", name).is_some(), "{name}");
        }
    }
}
