//! The tokens of Docker's clients, whose secret is the private key of a TLS certificate.

use super::{Tokens, usage::Bearer};
use admit::{Actor, Verb};
use api::{Error, Name, Result, Timestamp, project::ProjectId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use wire::{digest::Sha256, identity::DockerClient};

/// The key of a Docker client, and the only project that it can use.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DockerKey {
    /// The project's name.
    pub project: Name,
    /// The SHA-256 of the public key (SPKI), in lower-case hex.
    pub fingerprint: String,
}

/// Returns the hash under which a key's token is stored. Its input is not UTF-8, so no bearer token has this hash in any release.
fn hash(project: ProjectId, fingerprint: &str) -> String {
    let mut hash = Sha256::default();
    hash.update(&[0xff]);
    hash.update(format!("{project} {fingerprint}").as_bytes());
    hash.finish()
}

impl Tokens {
    /// Authenticates a client that has proved the possession of its key.
    pub fn authenticate_docker(&self, client: &DockerClient) -> Result<Bearer> {
        let cached = self.cluster.cached();
        let hash = cached.state.projects.id_of(client.project.as_str()).map(|id| hash(id, &client.fingerprint));
        self.usage.authenticate_hash(&cached, hash.unwrap_or_default(), self.cluster.changed())
    }

    /// Returns the hash for a new token, whose credential must be able to use the key's project.
    pub(super) fn docker_hash(&self, key: &DockerKey, credential: &Actor) -> Result<String> {
        let cached = self.cluster.cached();
        let actor = credential.select(&cached.state, Some(key.project.as_str()), Timestamp(base::env::now_millis()))?;
        actor.may(Verb::List)?;
        let hash = hash(actor.scope.project(), &key.fingerprint);
        if cached.api_tokens.contains_key(&hash) { Err(Error::conflict("this key has a token already")) } else { Ok(hash) }
    }
}
