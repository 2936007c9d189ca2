//! Brings registered services into the world, as far as backends name them. Other registrations wake nobody.

use crate::Control;
use api::{Name, noun::Records};
use discovery::{Origin, State};
use imbl::OrdMap;
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddrV4},
    time::Duration,
};

/// Registrations may come by the thousand a second. Balancers follow them this often.
const PAUSE: Duration = Duration::from_millis(50);

/// Starts the reconciler.
pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("registered backends", async move { run(&own).await });
}

async fn run(control: &Control) -> Result<(), String> {
    let feed = control.discovery.feed();
    let (mut worlds, mut states) = (control.world.listen(), feed.listen());
    let (mut records, mut names) = (Records::default(), BTreeSet::new());
    loop {
        let snapshot = worlds.borrow_and_update().snapshot.clone();
        if !records.is_same(&snapshot.records) {
            (records, names) = (snapshot.records.clone(), plan::followed_services(&snapshot));
        }
        states.mark_unchanged();
        let found = instances(&feed.now(), &names);
        if found != snapshot.registered {
            control.world.change(|world| world.snapshot.registered = found);
            tokio::time::sleep(PAUSE).await;
        }
        let changed = tokio::select! {
            changed = worlds.changed() => changed,
            changed = states.changed(), if !names.is_empty() => changed,
        };
        changed.map_err(|error| error.to_string())?;
    }
}

/// Anybody may register. A loopback address would lead a balancer's clients to its own administration port.
fn instances(state: &State, names: &BTreeSet<Name>) -> OrdMap<Name, Vec<SocketAddrV4>> {
    let of = |name: &Name| {
        let registered = state.group(name.as_str())?.serving().iter().filter(|one| one.service.origin != Origin::Cluster);
        let addresses = registered.filter_map(|one| match one.ip? {
            IpAddr::V4(ip) if !ip.is_loopback() && !ip.is_unspecified() => Some(SocketAddrV4::new(ip, one.service.port)),
            _ => None,
        });
        Some((name.clone(), addresses.collect::<Vec<_>>()))
    };
    names.iter().filter_map(of).collect()
}
