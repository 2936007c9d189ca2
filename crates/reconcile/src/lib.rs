//! The reconcilers. Each takes no input: it reads the cached state and brings one aspect of the cluster in line with it.

mod apps;
mod certificates;
mod committed_images;
mod databases;
mod draining;
mod image_replication;
mod image_updates;
mod keyring;
mod placements;
mod service_backends;
mod services;
mod snapshots;
mod tokens;
mod transfers;
mod volumes;
mod wireguard_keys;

use crate::Control;

pub fn start(control: &Control) {
    placements::start(control);
    draining::start(control);
    apps::start(control);
    committed_images::start(control);
    image_replication::start(control);
    databases::start(control);
    transfers::start(control);
    volumes::start(control);
    snapshots::start(control);
    image_updates::start(control);
    wireguard_keys::start(control);
    tokens::start(control);
    keyring::start(control);
    services::start(control);
    service_backends::start(control);
    certificates::start(control);
}
