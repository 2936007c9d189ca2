//! Containers that are made from a backup. They begin stopped, so that they can be given their files.

use api::{
    Name, Span, Timestamp,
    backup::{PROOF_LABEL, contents},
    spec::{ContainerSpec, ContainerTemplate, NetworkMode, PodTemplate, Power, Restart},
};
use std::{collections::BTreeSet, sync::Arc};

/// A stopped container on a server, with no address, host name or service of its original.
pub fn stopped_spec(name: Name, template: PodTemplate, server: &Name, now: Timestamp) -> ContainerSpec {
    ContainerSpec {
        name,
        template: Arc::new(template),
        server: Some(server.clone()),
        address: None,
        avoid: Vec::new(),
        hosts: Vec::new(),
        offers: Default::default(),
        power: Power::Off,
        restarts: 0,
        grace: None,
        remove_on_exit: false,
        created: now,
    }
}

/// The template of a proof. It reaches no network and no live data. Its volumes are those that were restored into `directory`.
pub fn isolated_template(original: &PodTemplate, backup: &Name, volumes: &BTreeSet<String>, directory: &str) -> PodTemplate {
    let mut copy = original.clone();
    (copy.publish, copy.after, copy.attachments, copy.allow, copy.shared, copy.naming.aliases) = Default::default();
    (copy.network, copy.stop_grace) = (NetworkMode::None, Span(0));
    copy.labels = [(PROOF_LABEL.to_owned(), backup.to_string())].into();
    for member in &mut copy.containers {
        member.mounts.retain(|mount| volumes.contains(&mount.source));
        member.mounts.iter_mut().for_each(|mount| mount.source = format!("{directory}/{}", contents::volume(&mount.source)));
        strip_checks_and_privileges(member);
    }
    copy
}

fn strip_checks_and_privileges(member: &mut ContainerTemplate) {
    (member.health, member.image_health, member.probes, member.foreground, member.restarts_max) = Default::default();
    member.restart = Restart::No;
    if !member.rights.dangerous_flags().is_empty() {
        member.rights = Default::default();
    }
}

/// The name of a volume in a copy that is restored beside its original.
pub fn copy_volume_name(container: &Name, volume: &str) -> String {
    format!("{container}-{volume}")
}

/// The template of such a copy: it has volumes of its own, and takes no port or address from the original.
pub fn copy_template(original: &PodTemplate, name: &Name) -> PodTemplate {
    let mut copy = original.clone();
    (copy.publish, copy.naming.aliases) = Default::default();
    copy.attachments.iter_mut().for_each(|own| (own.address, own.aliases) = Default::default());
    let mounts = copy.containers.iter_mut().flat_map(|member| &mut member.mounts);
    mounts.filter(|mount| !mount.source.starts_with('/')).for_each(|mount| mount.source = copy_volume_name(name, &mount.source));
    copy
}
