//! Keys of the store. The layout is part of the stored format ([`crate::FORMAT_VERSION`]).
//!
//! Values are JSON of the type named beside each key. A prefix ends in `/` so that no key is a prefix of another kind.

use crate::{primitives::name::Name, resource::Kind};

/// [`crate::spec::ClusterSpec`]; its existence is what "there is a cluster" means.
pub const CLUSTER: &str = "cluster";
/// `u32`: the [`crate::FORMAT_VERSION`] this store was written by.
pub const FORMAT: &str = "format";
/// `u64`: the next [`crate::InstanceId`]. Guarded by every commit that makes placements.
pub const NEXT_INSTANCE: &str = "next/instance";
/// `u16`: the next server number.
pub const NEXT_SERVER: &str = "next/server";
/// `Leader`: who may commit plans. Its revision guards every commit of the leader (fencing).
pub const LEADER: &str = "leader";
/// [`crate::server::ServerSpec`] by name.
pub const SERVERS: &str = "server/";
/// [`crate::spec::JobSpec`] by name.
pub const JOBS: &str = "job/";
/// [`crate::plan::DeletedJob`] by job name.
pub const DELETED_JOBS: &str = "deleted/job/";
/// [`crate::spec::ContainerSpec`] by name.
pub const CONTAINERS: &str = "container/";
/// [`crate::plan::JobPlan`] by job name.
pub const JOB_PLANS: &str = "plan/job/";
/// [`crate::plan::ContainerPlan`] by container name.
pub const CONTAINER_PLANS: &str = "plan/container/";
/// [`crate::image::ImageRecord`] by normalised name.
pub const IMAGES: &str = "image/";
/// [`crate::app::AppRecord`] by name.
pub const APPS: &str = "app/";
/// [`crate::volume::Volume`] by name.
pub const VOLUMES: &str = "volume/";
/// Written with every renewal of a server's volume leases, by server. Only its revision counts.
pub const RENEWALS: &str = "renewal/";
/// [`crate::volume::request::ContainerSchedule`] by container.
pub const SCHEDULES: &str = "schedule/";
/// [`crate::transfer::Transfer`] by id: the transfers under way.
pub const TRANSFERS: &str = "transfer/open/";
/// [`crate::transfer::TransferView`] by id: the last transfers that have ended.
pub const ENDED_TRANSFERS: &str = "transfer/ended/";
/// [`crate::noun::Record`] by kind and name: `noun/config/nginx`.
pub const RESOURCES: &str = "noun/";
/// [`crate::noun::https::Issued`] by host name.
pub const ISSUED: &str = "acme/issued/";
/// How far the events have been sent to each webhook, by name.
pub const WEBHOOKS: &str = "webhook/";
/// [`crate::keyring::Keyring`].
pub const KEYRING: &str = "keyring";
/// Sealed credentials of ACME accounts, by a digest of directory and e-mail address.
pub const ACME_ACCOUNTS: &str = "acme/account/";
/// Join tokens by the SHA-256 of their secret.
pub const TOKENS: &str = "token/";
/// API tokens by the SHA-256 of their text.
pub const API_TOKENS: &str = "access/token/";
/// [`crate::registry::ManifestRecord`] by `repository@digest`.
pub const REGISTRY_MANIFESTS: &str = "registry/manifest/";
/// Tokens of the registry by the SHA-256 of their text.
pub const REGISTRY_TOKENS: &str = "registry/token/";
/// [`crate::registry::RegistrySettings`].
pub const REGISTRY_SETTINGS: &str = "registry/settings";
/// `discovery::Change` by what it is about: what was registered with service discovery, keys, sessions.
pub const DISCOVERY: &str = "discovery/";
/// The cluster's certificate authority: certificate and key, sealed in the manager's state directory.
pub const AUTHORITY: &str = "authority";

/// The key of a named thing below a prefix.
pub fn for_name(prefix: &str, name: &Name) -> String {
    format!("{prefix}{name}")
}

/// The key of a noun.
pub fn for_resource(kind: Kind, name: &Name) -> String {
    format!("{RESOURCES}{}/{name}", kind.as_str())
}
