//! Reconcilers. Each takes no input: it looks at the world and makes one thing true.

mod apps;
mod certificates;
mod commits;
mod copies;
mod databases;
mod follow;
mod keyring;
mod keys;
mod placements;
mod registered;
mod services;
mod snapshots;
mod tokens;
mod transfers;
mod volumes;
mod withdrawals;

use crate::Control;

/// Starts them all.
pub fn start(control: &Control) {
    placements::start(control);
    withdrawals::start(control);
    apps::start(control);
    commits::start(control);
    copies::start(control);
    databases::start(control);
    transfers::start(control);
    volumes::start(control);
    snapshots::start(control);
    follow::start(control);
    keys::start(control);
    tokens::start(control);
    keyring::start(control);
    services::start(control);
    registered::start(control);
    certificates::start(control);
}
