//! Keys of the store. The layout is part of the stored format ([`crate::FORMAT_VERSION`]).
//!
//! Values are JSON of the type named beside each key. A prefix ends in `/` so that no key is a prefix of another kind.

use crate::{primitives::name::Name, resource_kind::Kind};

/// The key of the [`crate::spec::ClusterSpec`]. A cluster exists exactly when this key does.
pub const CLUSTER: &str = "cluster";
/// The key of the [`crate::FORMAT_VERSION`] that wrote this store (`u32`).
pub const FORMAT: &str = "format";
/// The key of the next [`crate::InstanceId`] (`u64`). Every commit that creates placements is conditional on it.
pub const NEXT_INSTANCE: &str = "next/instance";
/// The key of the [`crate::report::strays::LostIds`]. It exists only after a recovery or a restore.
pub const LOST_IDS: &str = "lost-ids";
/// The key of the store's latest [`crate::cluster::generations::Term`]s, oldest first.
pub const TERMS: &str = "terms";
/// [`crate::cluster::generations::DiskRecord`] by server name.
pub const DISKS: &str = "disk/";
/// The list of [`crate::cluster::generations::DataConflict`]s by the name of the recorded server, which may have been deleted.
pub const DATA_CONFLICTS: &str = "data-conflict/";
/// The key of the next server number (`u16`).
pub const NEXT_SERVER: &str = "next/server";
/// The key of the `Leader` record, which names the manager that may commit plans. Every commit by the leader is conditional on
/// this key's revision (fencing).
pub const LEADER: &str = "leader";
/// The key that the leader of a replicated store keeps rewriting, to show the other managers that it works.
pub const LEADER_HEARTBEAT: &str = "leader-heartbeat";
/// The key of the [`crate::cluster::managers::Membership`].
pub const MEMBERSHIP: &str = "membership";
/// In a replicated store, the key of the keys of secrets. They are encrypted with a key that only managers have.
pub const SHARED_KEYS: &str = "shared-keys";
/// The key of the [`crate::cluster::upgrade::ClusterUpgrade`].
pub const UPGRADE: &str = "upgrade";
/// In a replicated store, batches of the latest events.
pub const EVENTS: &str = "event/";
/// [`crate::cluster::audit::AuditEntry`] by chain and number, and the head of each chain.
pub const AUDIT: &str = "audit/";
/// Each [`crate::cluster::audit::AuditRecord`] that was committed with its change and is not in a chain yet.
pub const AUDIT_PENDING: &str = "audit/pending/";
/// [`crate::cluster::server::ServerSpec`] by name.
pub const SERVERS: &str = "server/";
/// [`crate::spec::JobSpec`] by name.
pub const JOBS: &str = "job/";
/// [`crate::plan::DeletedJob`] by job name.
pub const DELETED_JOBS: &str = "deleted/job/";
/// [`crate::spec::ContainerSpec`] by name.
pub const CONTAINERS: &str = "container/";
/// The header of a [`crate::plan::JobPlan`] by job name. It is written with every change to the plan.
pub const JOB_PLANS: &str = "plan/job/";
/// [`crate::plan::PlanPiece`] by job name and number: `plan/piece/web/0`.
pub const JOB_PLAN_PIECES: &str = "plan/piece/";
/// [`crate::plan::ContainerPlan`] by container name.
pub const CONTAINER_PLANS: &str = "plan/container/";
/// [`crate::image::ImageRecord`] by normalised name.
pub const IMAGES: &str = "image/";
/// [`crate::cluster::app::AppRecord`] by name.
pub const APPS: &str = "app/";
/// [`crate::volume::Volume`] by name.
pub const VOLUMES: &str = "volume/";
/// The prefix of one key per server, written whenever the server's write leases on replicated volumes are renewed. Only the key's
/// revision is used.
pub const RENEWALS: &str = "renewal/";
/// The key of the longest extension that a running lease may have, as a [`crate::Span`]. It is absent while no lease is extended.
pub const LEASE_EXTENSION: &str = "renewal/_extension";
/// [`crate::volume::request::ContainerSchedule`] by container.
pub const SCHEDULES: &str = "schedule/";
/// [`crate::cluster::transfer::Transfer`] by id: the transfers in progress.
pub const TRANSFERS: &str = "transfer/open/";
/// [`crate::cluster::transfer::TransferView`] by id: the last transfers that have ended.
pub const ENDED_TRANSFERS: &str = "transfer/ended/";
/// [`crate::resource::Record`] by kind and name: `noun/config/nginx`.
pub const RESOURCES: &str = "noun/";
/// [`crate::resource::https::Issued`] by host name.
pub const ISSUED: &str = "acme/issued/";
/// The position in the event log that delivery has reached, by webhook name.
pub const WEBHOOKS: &str = "webhook/";
/// Alerts by id: those that fire, and those that resolved recently.
pub const ALERTS: &str = "alert/";
/// The thresholds and silences of alerts, by project id.
pub const ALERT_RULES: &str = "alert-rules/";
/// The key of the [`crate::cluster::keyring::Keyring`].
pub const KEYRING: &str = "keyring";
/// Encrypted credentials of ACME accounts, by a digest of the directory URL and e-mail address.
pub const ACME_ACCOUNTS: &str = "acme/account/";
/// The encrypted key that signs the tokens of instances.
pub const IDENTITY_KEY: &str = "identity/key";
/// Join tokens by the SHA-256 of their secret.
pub const TOKENS: &str = "token/";
/// [`crate::project::Project`] by name.
pub const PROJECTS: &str = "project/";
/// [`crate::user::User`] by name.
pub const USERS: &str = "access/user/";
/// The key of the encrypted settings of single sign-on.
pub const SSO: &str = "access/sso";
/// [`crate::cluster::console::ConsoleSettings`].
pub const CONSOLE: &str = "access/console";
/// The common prefix of users, API tokens, and the settings of single sign-on and the console.
pub const ACCESS: &str = "access/";
/// API tokens by the SHA-256 of their text.
pub const API_TOKENS: &str = "access/token/";
/// [`crate::image::registry::ManifestRecord`] by `repository@digest`.
pub const REGISTRY_MANIFESTS: &str = "registry/manifest/";
/// Registry tokens by the SHA-256 of their text.
pub const REGISTRY_TOKENS: &str = "registry/token/";
/// The key of the [`crate::image::registry::RegistrySettings`].
pub const REGISTRY_SETTINGS: &str = "registry/settings";
/// `discovery::Change` by the entry that it changes: the registrations, keys and sessions of service discovery.
pub const DISCOVERY: &str = "discovery/";
/// Like [`DISCOVERY`], for the projects other than the default one: `project-discovery/0p3fa91c--kv/leader`.
pub const PROJECT_DISCOVERY: &str = "project-discovery/";
/// [`crate::object::ObjectMeta`] by kind and name: `meta/job/web`.
pub const METADATA: &str = "meta/";
/// Operations by id: those in progress, and the last ones that have ended.
pub const OPERATIONS: &str = "operation/";
/// [`crate::resource::fleet::FleetState`] by name.
pub const FLEETS: &str = "fleet/";
/// [`crate::resource::fleet::ReleasedMachine`] by name.
pub const RELEASED_MACHINES: &str = "released-machine/";
/// [`crate::stack::Stack`] by name.
pub const STACKS: &str = "stack/";
/// The encrypted objects of a stack's revision, by stack and number: `stack-revision/shop/3`.
pub const STACK_REVISIONS: &str = "stack-revision/";
/// The key of the actors that last changed objects (`cluster::feed::Actors`). Every commit of transactions writes this key and is
/// conditional on it, so no two are made from the same state.
pub const LAST_CHANGE: &str = "last-change";
/// The key of the cluster's certificate authority. Its certificate and private key are sealed in the manager's state directory.
pub const AUTHORITY: &str = "authority";

/// Returns the store key of the named object under `prefix`.
pub fn for_name(prefix: &str, name: &Name) -> String {
    format!("{prefix}{name}")
}

/// Returns the store key of a resource.
pub fn for_resource(kind: Kind, name: &Name) -> String {
    format!("{RESOURCES}{}/{name}", kind.as_str())
}
