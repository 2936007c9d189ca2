//! Calls the programs that route floating IPs and write DNS challenges. Only a manager that is sure to lead starts a call that
//! changes something.

use super::{Failure, Providers, cluster_label, within};
use api::{
    Error, Result, Span,
    resource::{
        Spec,
        fleet::protocol::{AssignRequest, DNS_CHALLENGE, FLOATING_IP, VERSION},
    },
};
use cluster::Cluster;
use futures_util::future::BoxFuture;
use plan::AddressRoute;
use serde_json::{Value, json};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use wire::{certificates::acme::DnsZone, identity::ClusterAuthority};

/// The deadline of `describe`, for which a user waits.
const DESCRIBE_TIMEOUT: Span = Span::seconds(20);
const ASSIGN: Verb = Verb { name: "assign", limit: Span::seconds(30) };
/// This verb waits until the zone's name servers have the record.
const ADD_RECORD: Verb = Verb { name: "add-txt", limit: Span::seconds(5 * 60) };
const REMOVE_RECORD: Verb = Verb { name: "remove-txt", limit: Span::seconds(60) };
/// The time without proof of the leadership after which a running program is killed. It leaves room for slow commits.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(3);
/// How often the leadership is examined while a program runs.
const LEADERSHIP_INTERVAL: Duration = Duration::from_millis(100);

/// A verb that changes something at a provider, with its deadline.
#[derive(Clone, Copy)]
struct Verb {
    name: &'static str,
    limit: Span,
}

/// The handle on the programs of providers. Cheap to clone.
#[derive(Clone)]
pub struct ProviderPrograms {
    cluster: Cluster,
    authority: Arc<ClusterAuthority>,
    providers: Arc<dyn Providers>,
}

/// Returns the providers that a resource names, each with the capability that it needs.
fn needs(spec: &Spec) -> BTreeSet<(&str, &'static str)> {
    let address = spec.floating_ip().and_then(|vip| vip.provider.as_deref()).map(|provider| (provider, FLOATING_IP));
    let zones = spec.frontends().into_iter().filter_map(|front| front.acme?.dns_provider.as_deref());
    zones.map(|provider| (provider, DNS_CHALLENGE)).chain(address).collect()
}

impl ProviderPrograms {
    pub fn new(cluster: &Cluster, authority: &Arc<ClusterAuthority>, providers: &Arc<dyn Providers>) -> Self {
        Self { cluster: cluster.clone(), authority: Arc::clone(authority), providers: Arc::clone(providers) }
    }

    /// Checks that the providers which a change adds to a resource can do their work. The others are not asked, so a resource can
    /// be changed while its provider fails.
    pub async fn check(&self, spec: &Spec, before: Option<&Spec>) -> Result<()> {
        let known = before.map(needs).unwrap_or_default();
        for (provider, capability) in needs(spec) {
            if known.contains(&(provider, capability)) {
                continue;
            }
            let answer = self.providers.run(provider, "describe", json!({ "protocol": VERSION, "need": capability }));
            let unusable =
                |failure: Failure| Error::failed(format!("the provider {provider} cannot be used: {}", failure.message));
            let offer = within(DESCRIBE_TIMEOUT, "describe", answer).await.map_err(unusable)?;
            if !offer["can"].as_array().is_some_and(|all| all.contains(&json!(capability))) {
                return Err(Error::usage(format!("the provider {provider} lacks the capability {capability}")));
            }
        }
        Ok(())
    }

    /// Routes a floating IP to a server. Dropping the future kills the program.
    pub async fn assign(&self, route: &AddressRoute) -> Result<(), Failure> {
        let request = AssignRequest {
            cluster: cluster_label(&self.cluster.state(), &self.authority.first_fingerprint()),
            epoch: self.cluster.leader().epoch(),
            address: route.address,
            server: route.server.clone(),
            server_address: route.server_address,
        };
        self.change(&route.provider, ASSIGN, json!(request)).await
    }

    /// Returns the DNS zones that a provider writes.
    pub fn zone(&self, provider: &str) -> ChallengeZone {
        ChallengeZone { programs: self.clone(), provider: provider.to_owned() }
    }

    /// Runs a verb with its deadline, for as long as this manager leads.
    async fn change(&self, provider: &str, Verb { name: verb, limit }: Verb, input: Value) -> Result<(), Failure> {
        let deposed = || Failure::new(format!("{verb}: this manager may no longer be the leader"));
        if self.cluster.is_read_only() || self.cluster.confirm_leadership().await.is_err() {
            return Err(deposed());
        }
        let doubt = async {
            while self.cluster.unconfirmed_for() < UNCONFIRMED_MAX {
                tokio::time::sleep(LEADERSHIP_INTERVAL).await;
            }
        };
        let call = async { within(limit, verb, self.providers.run(provider, verb, input)).await };
        tokio::select! {
            biased;
            () = doubt => Err(deposed()),
            answer = call => answer.map(drop),
        }
    }
}

/// The DNS zones that one provider writes.
pub struct ChallengeZone {
    programs: ProviderPrograms,
    provider: String,
}

impl ChallengeZone {
    fn change(&self, verb: Verb, name: &str, value: &str) -> BoxFuture<'_, Result<()>> {
        let input = json!({ "name": name, "value": value });
        Box::pin(async move {
            let changed = self.programs.change(&self.provider, verb, input).await;
            changed.map_err(|failure| Error::failed(format!("the provider {} fails: {}", self.provider, failure.message)))
        })
    }
}

impl DnsZone for ChallengeZone {
    fn add(&self, name: &str, value: &str) -> BoxFuture<'_, Result<()>> {
        self.change(ADD_RECORD, name, value)
    }

    fn remove(&self, name: &str, value: &str) -> BoxFuture<'_, Result<()>> {
        self.change(REMOVE_RECORD, name, value)
    }
}
