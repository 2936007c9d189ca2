//! The settings of the built-in registry and of external registries.

use super::{Registry, repositories::repositories};
use crate::{images::egress, infrastructure::agents::with_server_name};
use admit::Actor;
use api::{
    Error, Result,
    cluster::store_key,
    image::registry::{
        RegistrySettings, RegistryView,
        external::{self, ExternalRegistry},
    },
    path,
    project::ProjectId,
    view::{ChangeSummary, LoginRequest},
};
use schemars::JsonSchema;
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
};

/// A change to the registry settings. Absent fields are unchanged.
#[derive(Deserialize, JsonSchema)]
pub struct RegistryChange {
    /// Whether pulls need no token.
    #[serde(default)]
    anonymous_pull: Option<bool>,
    /// The connection settings of external registries, by name. `null` resets a registry to the defaults.
    #[serde(default)]
    outside: BTreeMap<String, Option<ExternalRegistry>>,
}

impl Registry {
    /// The address at which the registry is served without TLS.
    pub const LOOPBACK: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), path::REGISTRY_PORT);

    /// Returns the address at which other machines reach the registry.
    pub fn address(&self) -> Result<SocketAddr> {
        self.servers.advertised_address().map(|api| SocketAddr::new(api.ip(), path::REGISTRY_PORT))
    }

    /// Returns the registry's addresses and settings.
    pub fn show(&self) -> Result<RegistryView> {
        let cached = self.cluster.cached();
        Ok(RegistryView {
            address: self.address()?.to_string(),
            loopback: Self::LOOPBACK.to_string(),
            authority: self.authority.trusted(),
            settings: cached.registry.clone(),
            repositories: repositories(&cached, ProjectId::DEFAULT).len(),
        })
    }

    /// Changes the settings.
    pub async fn set(&self, actor: &Actor, change: &RegistryChange, dry_run: bool) -> Result<ChangeSummary> {
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let before = txn.cached().registry;
            let fresh = apply_change(&before, change)?;
            if fresh == before {
                txn.note("registries need no change");
                return Ok(());
            }
            txn.note("change how registries are used");
            txn.put_at(store_key::REGISTRY_SETTINGS, &fresh)
        });
        changed.await
    }

    /// Tests whether an external registry accepts a login.
    pub async fn login(&self, actor: &Actor, mut request: LoginRequest) -> Result<()> {
        let (cached, server) = (self.cluster.cached(), self.cluster.server());
        let name = external::canonical_name(&request.registry)?.to_owned();
        let way = cached.registry.outside.get(&name).cloned().unwrap_or_default();
        request.insecure |= way.insecure;
        request.connection = way.connection(egress::limits_for(&cached, actor));
        request.registry = name;
        let agent = self.agents.of(&cached.state, server)?;
        agent.post(&format!("{}:login", path::IMAGES), &request).await.map_err(|error| with_server_name(server, error))
    }
}

/// Validates a change and returns the settings with it applied.
fn apply_change(before: &RegistrySettings, request: &RegistryChange) -> Result<RegistrySettings> {
    let mut fresh = before.clone();
    fresh.anonymous_pull = request.anonymous_pull.unwrap_or(before.anonymous_pull);
    for (registry, way) in &request.outside {
        let name = external::canonical_name(registry)?;
        match way {
            Some(way) => {
                way.validate()?;
                fresh.outside.insert(name.to_owned(), way.clone());
            }
            None if fresh.outside.remove(name).is_none() => {
                return Err(Error::not_found(format!("nothing is set for registry {name}")));
            }
            None => {}
        }
    }
    Ok(fresh)
}
