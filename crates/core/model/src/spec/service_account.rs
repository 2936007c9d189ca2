//! The Kubernetes service account of a pod, its tokens, and the address at which pods reach the Kubernetes API.

use crate::{InstanceId, spec::is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::Ipv4Addr};

/// The directory in which containers find their token, the CA and their namespace.
pub const DIRECTORY: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// The ConfigMap with the cluster's CA, which every namespace has.
pub const AUTHORITY_CONFIG: &str = "kube-root-ca.crt";
/// The only key of [`AUTHORITY_CONFIG`].
pub const AUTHORITY_KEY: &str = "ca.crt";
/// The name of the API's Service in the namespace `default`.
pub const API_SERVICE: &str = "kubernetes";
/// The full DNS name of [`API_SERVICE`].
pub const API_HOST: &str = "kubernetes.default.svc.cluster.local";
/// The port of [`API_SERVICE`].
pub const API_PORT: u16 = 443;
/// The port on each server's bridge at which the agent accepts the connections to [`API_SERVICE`].
pub const RELAY_PORT: u16 = 7448;
/// The manager's route that signs the tokens of an instance.
pub const AGENT_TOKENS_PATH: &str = "/v1/agent/identity/account";

/// Returns the address of [`API_SERVICE`]. It is the first of the cluster's range, which is never allocated.
pub fn api_address(range: ipnet::Ipv4Net) -> Ipv4Addr {
    range.network()
}

/// The identity with which a pod calls the Kubernetes API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceAccount {
    /// The name of a Kubernetes ServiceAccount in the pod's project.
    pub name: String,
    /// Whether every container gets a token in `/var/run/secrets/kubernetes.io/serviceaccount`. Default: as the account says.
    #[serde(default, skip_serializing_if = "is_default")]
    pub automount: Option<bool>,
}

/// A file with a token of the pod's service account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenFile {
    /// The relative path in the mount.
    pub path: String,
    /// The intended recipient. Default: the Kubernetes API.
    #[serde(default, skip_serializing_if = "is_default")]
    pub audience: String,
    /// The token's lifetime in seconds.
    pub seconds: u64,
}

impl TokenFile {
    /// The shortest lifetime in seconds, which limits how often a server asks for new tokens.
    pub const SECONDS_MIN: u64 = 600;
    /// The longest lifetime in seconds.
    pub const SECONDS_MAX: u64 = 1 << 32;
    /// The longest audience in bytes.
    pub const AUDIENCE_MAX: usize = 1024;
    /// The maximum number of tokens in one container.
    pub const COUNT_MAX: usize = 32;

    /// Returns the token in [`DIRECTORY`]. It lasts for a year, because many clients read it only once.
    pub fn automatic() -> Self {
        Self { path: "token".to_owned(), audience: String::new(), seconds: 365 * 86_400 }
    }

    /// Returns the token's key in [`AccountTokens::tokens`].
    pub fn key(&self) -> String {
        format!("{}/{}", self.seconds, self.audience)
    }

    /// Returns why no token with this audience and lifetime can be issued.
    pub fn problem(&self) -> Option<String> {
        let (least, most, longest) = (Self::SECONDS_MIN, Self::SECONDS_MAX, Self::AUDIENCE_MAX);
        (!(least..=most).contains(&self.seconds) || self.audience.len() > longest)
            .then(|| format!("a token lasts from {least} to {most} seconds, and its audience has at most {longest} bytes"))
    }
}

/// An agent's request for the service account tokens of one of its instances.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AccountTokensRequest {
    /// The instance.
    pub instance: InstanceId,
}

/// The service account tokens of an instance.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct AccountTokens {
    /// Whether the account's pods get a token unless they say otherwise.
    pub automount: bool,
    /// The tokens. Each key is a lifetime in seconds, a slash and an audience.
    pub tokens: BTreeMap<String, String>,
}
