//! Keeps the state cache in sync with the store.

use crate::{Control, ControlError, clock, state_cache::CachedState};
use store::{Event, Watch};

/// Loads the whole store into the state cache, then starts a task that applies later changes.
pub async fn start(control: &Control) -> Result<(), ControlError> {
    let mut watch = control.store.watch("", 0).await?;
    apply_next_event(control, &mut watch).await?;
    clock::advance_past_stored(&control.cache.current().state);
    let control_task = control.clone();
    control.scope.component("mirror of the store", async move {
        loop {
            apply_next_event(&control_task, &mut watch).await.map_err(|error| error.to_string())?;
        }
    });
    Ok(())
}

async fn apply_next_event(control: &Control, watch: &mut Watch) -> Result<(), ControlError> {
    let event = watch.next().await?;
    if touches_only_uncached(&event) {
        return Ok(());
    }
    control.cache.update(|cached| apply_event(cached, event))?;
    control.wake_planner.wake();
    Ok(())
}

/// Whether a key is left out of the state cache. Service discovery, webhook deliveries and lease renewals may write thousands of
/// times a second, and must not wake the reconcilers.
fn is_uncached(key: &str) -> bool {
    key.starts_with(api::cluster::store_key::DISCOVERY)
        || key.starts_with(api::cluster::store_key::WEBHOOKS)
        || key.starts_with(api::cluster::store_key::RENEWALS)
}

fn touches_only_uncached(event: &Event) -> bool {
    let Event::Changed { puts, deletes, .. } = event else { return false };
    let mut keys = puts.iter().map(|entry| &entry.key).chain(deletes);
    keys.all(|key| is_uncached(key))
}

/// Applies one store event to the cached state. A full reload preserves the soft state, which the store does not hold.
fn apply_event(cached: &mut CachedState, event: Event) -> Result<(), ControlError> {
    match event {
        Event::StartOver { revision, entries } => {
            let mut fresh = CachedState::default();
            for entry in entries.iter().filter(|entry| !is_uncached(&entry.key)) {
                fresh.apply_change(&entry.key, Some((&entry.value, entry.revision)))?;
            }
            fresh.state.revision = revision;
            fresh.state.reports = std::mem::take(&mut cached.state.reports);
            fresh.state.liveness = std::mem::take(&mut cached.state.liveness);
            fresh.state.strays = std::mem::take(&mut cached.state.strays);
            fresh.state.registered = std::mem::take(&mut cached.state.registered);
            fresh.sequence = cached.sequence;
            *cached = fresh;
        }
        Event::Changed { revision, puts, deletes } => {
            for entry in puts {
                cached.apply_change(&entry.key, Some((&entry.value, entry.revision)))?;
            }
            for key in deletes {
                cached.apply_change(&key, None)?;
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
