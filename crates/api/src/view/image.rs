//! What is asked for of images: pulls and pushes, logins, base systems, and what is made of containers.

use crate::{
    image::registry::external::RegistryConnection,
    primitives::{name::Name, quantity::Bytes},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A pull from a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PullRequest {
    /// Reference as typed.
    pub image: String,
    /// On which server; the manager's own when absent.
    #[serde(default)]
    pub server: Option<Name>,
    /// The registry's certificate is not verified, and plain HTTP is used if it does not speak TLS.
    #[serde(default)]
    pub insecure: bool,
    /// Who asks there; nobody when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<Login>,
    /// Registries that are asked first ([`crate::registry::outside::Outside::mirrors`]). The manager fills it in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mirrors: Vec<String>,
    /// The trusted certificates and the proxy that are set for the registry. The manager fills it in.
    #[serde(default, skip_serializing_if = "RegistryConnection::is_default")]
    pub connection: RegistryConnection,
}

impl PullRequest {
    /// Of this image, by nobody in particular.
    pub fn new(image: &str) -> Self {
        Self { image: image.to_owned(), ..Self::default() }
    }
}

/// Whether a registry takes a login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoginRequest {
    /// The registry, as in names of images.
    pub registry: String,
    /// The registry's certificate is not verified, and plain HTTP is used if it does not speak TLS.
    #[serde(default)]
    pub insecure: bool,
    /// Who asks.
    pub login: Login,
    /// The trusted certificates and the proxy that are set for the registry. The manager fills it in.
    #[serde(default, skip_serializing_if = "RegistryConnection::is_default")]
    pub connection: RegistryConnection,
}

/// A push of an image of the cluster to a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PushRequest {
    /// Name in the cluster; its digest when it goes to an agent.
    pub image: String,
    /// Reference in the registry.
    pub to: String,
    /// The registry's certificate is not verified, and plain HTTP is used if it does not speak TLS.
    #[serde(default)]
    pub insecure: bool,
    /// Who asks there; nobody when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<Login>,
    /// The trusted certificates and the proxy that are set for the registry. The manager fills it in.
    #[serde(default, skip_serializing_if = "RegistryConnection::is_default")]
    pub connection: RegistryConnection,
}

/// Name and password at a registry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Login {
    /// Name, or `<token>` if the password is an identity token.
    pub user: String,
    /// Password or token.
    pub password: String,
}

impl Login {
    /// The user name that marks an identity token, as in the protocol of Docker's credential helpers.
    pub const IDENTITY_TOKEN_USER: &str = "<token>";

    /// The OAuth 2 refresh token, if this login is one.
    pub fn identity_token(&self) -> Option<&str> {
        (self.user == Self::IDENTITY_TOKEN_USER).then_some(self.password.as_str())
    }
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

/// How an image leaves as an archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ArchiveFormat {
    /// An OCI image layout.
    #[default]
    Oci,
    /// As `docker save` writes it.
    DockerArchive,
}

/// What is to go from, or went from, content stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pruned {
    /// Names.
    pub names: usize,
    /// Bytes on all servers' disks.
    pub freed: Bytes,
}

/// A base system from the distribution's packages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootstrapRequest {
    /// `debian` or `ubuntu`.
    pub distribution: String,
    /// `bookworm`.
    pub release: String,
    /// Further packages.
    #[serde(default)]
    pub include: Vec<String>,
    /// Name of the image; `<distribution>/<release>` when absent.
    #[serde(default)]
    pub name: Option<String>,
    /// Program to run. A whole system when absent: systemd as its init unless another is among the packages.
    #[serde(default)]
    pub command: Vec<String>,
    /// On which server.
    #[serde(default)]
    pub server: Option<Name>,
}

/// Make an image of a container as it stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CommitRequest {
    /// Name of the image.
    pub image: String,
    /// What it is, for its history.
    #[serde(default)]
    pub comment: String,
    /// Hold the container still while it is read.
    #[serde(default = "yes")]
    pub pause: bool,
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// Make a container out of another as it stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CloneRequest {
    /// Name of the new one.
    pub name: Name,
    /// Where it goes; chosen when absent.
    #[serde(default)]
    pub server: Option<Name>,
    /// Start it.
    #[serde(default)]
    pub start: bool,
    /// Hold the container still while it is read.
    #[serde(default = "yes")]
    pub pause: bool,
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// Keep a container's files as they are now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotRequest {
    /// Also take a snapshot of its volumes, at the same moment.
    #[serde(default)]
    pub volumes: bool,
    /// How long it is kept. Default: until it is deleted.
    #[serde(default)]
    pub expire: Option<crate::Span>,
    /// Name of the snapshot; `snap0`, `snap1`… when absent.
    #[serde(default)]
    pub name: Option<String>,
    /// Hold the container still while it is read.
    #[serde(default = "yes")]
    pub pause: bool,
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// To an agent: make an image of a container of one of its instances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitOrder {
    /// Which container; the first when absent.
    #[serde(default)]
    pub container: Option<Name>,
    /// Hold the whole instance still meanwhile.
    pub pause: bool,
    /// What the image says otherwise than the one the container was made of.
    pub change: crate::image::ConfigChange,
}

const fn yes() -> bool {
    true
}
