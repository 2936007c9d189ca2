//! Keeps the state cache in sync with the store.

use super::CachedState;
use crate::{Cluster, OpenError, clock, feed};
use std::sync::atomic::Ordering;
use store::{Entry, Event, Watch};

/// Loads the whole store into the state cache, then starts a task that applies later changes.
pub async fn start(cluster: &Cluster) -> Result<(), OpenError> {
    let mut watch = cluster.0.store.watch("", 0).await?;
    apply_next_event(cluster, &mut watch).await?;
    clock::advance_past_stored(&cluster.state());
    let own = cluster.clone();
    cluster.0.scope.component("announcer of reports", async move { own.cache().announce_reports().await });
    let own = cluster.clone();
    cluster.0.scope.component("mirror of the store", async move {
        loop {
            apply_next_event(&own, &mut watch).await.map_err(|error| error.to_string())?;
        }
    });
    Ok(())
}

async fn apply_next_event(cluster: &Cluster, watch: &mut Watch) -> Result<(), OpenError> {
    let event = watch.next().await?;
    if touches_only_uncached(&event) {
        return Ok(());
    }
    if matches!(event, Event::StartOver { .. }) {
        cluster.0.loads.fetch_add(1, Ordering::Relaxed);
    }
    // The feed is updated before the new state is visible, so that a watch can start from the revision of any list.
    cluster.cache().update(|cached| {
        let (before, touched) = (cached.state.clone(), feed::Touched::by(&event));
        apply_event(cached, event).map(|()| cluster.feed().record(touched, &before, cached))
    })?;
    cluster.changed().wake();
    Ok(())
}

/// Whether a key is left out of the state cache. Service discovery, webhook deliveries and lease renewals may write thousands of
/// times a second, and must not wake the reconcilers. No reconciler depends on alerts or on the findings about updates.
pub fn is_uncached(key: &str) -> bool {
    use api::cluster::store_key::{
        ALERT_RULES, ALERTS, AUDIT, DISCOVERY, EVENTS, LEADER_HEARTBEAT, PROJECT_DISCOVERY, RENEWALS, SHARED_KEYS, WEBHOOKS,
    };
    [ALERTS, ALERT_RULES, AUDIT, DISCOVERY, PROJECT_DISCOVERY, WEBHOOKS, RENEWALS, EVENTS, LEADER_HEARTBEAT, SHARED_KEYS]
        .iter()
        .chain(&[api::updates::KEY_PREFIX])
        .any(|prefix| key.starts_with(prefix))
}

fn touches_only_uncached(event: &Event) -> bool {
    let Event::Changed { puts, deletes, .. } = event else { return false };
    let mut keys = puts.iter().map(|entry| &entry.key).chain(deletes);
    keys.all(|key| is_uncached(key))
}

/// Whether a key can be part of a commit that changes only manifests.
fn is_manifest_write(key: &str) -> bool {
    use api::cluster::store_key::{AUDIT, LAST_CHANGE, METADATA, RESOURCES};
    let path = key.strip_prefix(RESOURCES).or_else(|| key.strip_prefix(METADATA));
    key == LAST_CHANGE || key.starts_with(AUDIT) || path.is_some_and(|path| path.starts_with("manifest/"))
}

fn as_change(entry: &Entry) -> (&str, Option<(&[u8], u64)>) {
    (&entry.key, Some((&entry.value, entry.revision)))
}

/// Applies one store event to the cached state. A full reload preserves the soft state, which the store does not hold.
fn apply_event(cached: &mut CachedState, event: Event) -> Result<(), OpenError> {
    match event {
        Event::StartOver { revision, entries } => {
            let mut fresh = CachedState::default();
            fresh.apply_changes(entries.iter().filter(|entry| !is_uncached(&entry.key)).map(as_change))?;
            fresh.state.revision = revision;
            fresh.state.reports = std::mem::take(&mut cached.state.reports);
            fresh.state.presumed_ready = std::mem::take(&mut cached.state.presumed_ready);
            fresh.state.liveness = std::mem::take(&mut cached.state.liveness);
            fresh.state.set_site_health(std::mem::take(&mut cached.state.site_health));
            fresh.state.unwritable_databases = std::mem::take(&mut cached.state.unwritable_databases);
            fresh.state.strays = std::mem::take(&mut cached.state.strays);
            fresh.state.registered = std::mem::take(&mut cached.state.registered);
            (fresh.sequence, fresh.manifest_changes) = (cached.sequence, cached.manifest_changes);
            *cached = fresh;
        }
        Event::Changed { revision, puts, deletes } => {
            cached.manifest_changes +=
                u64::from(puts.iter().map(|entry| &entry.key).chain(&deletes).all(|key| is_manifest_write(key)));
            let puts = puts.iter().filter(|entry| !entry.key.starts_with(api::cluster::store_key::AUDIT));
            cached.apply_changes(puts.map(as_change).chain(deletes.iter().map(|key| (key.as_str(), None))))?;
            for key in deletes {
                if let Some(server) = key.strip_prefix(api::cluster::store_key::SERVERS) {
                    cached.state.reports.remove(server);
                    cached.state.liveness.remove(server);
                    cached.state.strays.remove(server);
                }
            }
            cached.state.revision = revision;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Name, cluster::server::Liveness};

    #[test]
    #[allow(clippy::field_reassign_with_default, reason = "not all fields can be named here")]
    fn a_full_reload_preserves_soft_state() {
        let server = Name::parse("server", "s1").unwrap();
        let mut cached = CachedState::default();
        cached.sequence = 7;
        cached.state.liveness.insert(server.clone(), Liveness::Alive);
        cached.state.strays.insert(server.clone());
        apply_event(&mut cached, Event::StartOver { revision: 9, entries: Vec::new() }).unwrap();
        assert_eq!((cached.state.revision, cached.sequence), (9, 7));
        assert_eq!(cached.state.liveness(&server), Liveness::Alive);
        assert!(cached.state.strays.contains(&server));
    }
}
