//! Keeps a floating IP that has a provider routed to the server that [`plan::address_route`] chooses.
//!
//! Nothing is stored. A call is idempotent, and each new leader makes it again.

use super::ManagedServices;
use admit::Actor;
use api::{
    Name,
    cluster::{event::EventReason, server::Liveness},
    object::ObjectRef,
    resource::Kind,
};
use base::{backoff::Backoff, sync::IgnorePoison as _};
use cluster::{CachedState, clock};
use plan::AddressRoute;
use std::time::Duration;

static ACTOR: Actor = Actor::system("floating-ips");
/// The first and the longest pause after a failed call.
const RETRY_PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(15));
/// The longest pause that a provider can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);
/// The first and the longest pause after a call that succeeded. The next one undoes a move by an earlier call that has arrived late.
const REPEAT_PAUSE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(300));

impl ManagedServices {
    /// Routes the floating IP of a resource to a server that is ready, until the future is dropped. A call in progress ends as soon
    /// as another server is chosen.
    pub async fn route_address(&self, kind: Kind, name: &Name) {
        self.wait_for_candidates(kind, name).await;
        let route = |cached: &CachedState| plan::address_route(&cached.state, cached.state.records.get(kind, name)?);
        loop {
            let wanted = self.cluster.wait_for(route).await;
            tokio::select! {
                biased;
                () = self.cluster.wait_for(|cached| (route(cached).as_ref() != Some(&wanted)).then_some(())) => {}
                () = self.keep_assigned(kind, name, &wanted) => {}
            }
        }
    }

    /// Forgets what the provider of a resource's floating IP has answered.
    pub fn forget_address(&self, name: &Name) {
        self.routes.lock().ignore_poison().remove(name);
    }

    /// Waits until a new leader knows the state of a floating IP's servers. It would otherwise move the address to the first one
    /// that reports.
    async fn wait_for_candidates(&self, kind: Kind, name: &Name) {
        let are_known = |cached: &CachedState| {
            let state = &cached.state;
            let is_known = |server: &Name| {
                state.reports.contains_key(server) || state.liveness(server) == Liveness::Lost || self.cluster.was_silent(server)
            };
            state.records.get(kind, name)?.spec.floating_ip()?.servers.iter().all(is_known).then_some(())
        };
        tokio::select! {
            biased;
            () = self.cluster.wait_for(are_known) => {}
            () = self.cluster.wait_for_reports() => {}
        }
    }

    async fn keep_assigned(&self, kind: Kind, name: &Name, route: &AddressRoute) {
        let (mut retry, mut repeat) = (Backoff::new(RETRY_PAUSE.0, RETRY_PAUSE.1), Backoff::new(REPEAT_PAUSE.0, REPEAT_PAUSE.1));
        loop {
            let failure = self.programs.assign(route).await.err();
            if let Some((reason, message)) =
                self.record_answer(name, route, failure.as_ref().map(|failure| failure.message.clone()))
            {
                self.cluster.record(&ACTOR, ObjectRef::new(kind, name), reason, message);
            }
            let pause = match failure {
                Some(failure) => retry.next_delay().max(failure.retry_after.unwrap_or_default().duration().min(RETRY_AFTER_MAX)),
                None => {
                    retry.reset();
                    repeat.next_delay()
                }
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Remembers the result of a call. Returns an event for a new holder, and for the first of a series of failures.
    fn record_answer(&self, name: &Name, route: &AddressRoute, error: Option<String>) -> Option<(EventReason, String)> {
        let AddressRoute { provider, address, server, .. } = route;
        let mut all = self.routes.lock().ignore_poison();
        let status = all.entry(name.clone()).or_default();
        let had_failed = std::mem::replace(&mut status.error, error).is_some();
        if let Some(error) = &status.error {
            let message = format!("the provider {provider} cannot route {address} to {server}: {error}");
            return (!had_failed).then_some((EventReason::Failed, message));
        }
        if status.holder.as_ref().is_some_and(|(holder, _)| holder == server) {
            return None;
        }
        status.holder = Some((server.clone(), clock::now()));
        Some((EventReason::Moved, format!("the provider {provider} routes {address} to {server}")))
    }
}
