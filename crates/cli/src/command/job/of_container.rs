//! Flags of `job add` when the base is a container: they change its template for the job. Pure.

use api::{
    Error, Result,
    spec::{ContainerTemplate, PodTemplate},
};
use std::mem::{replace, take};

/// The base's template with the flags applied. `given` is what the flags come to, and `plain` what no flags come to.
pub fn changed(mut base: PodTemplate, mut given: PodTemplate, plain: &PodTemplate) -> Result<PodTemplate> {
    if (&given.network, &given.attachments) != (&plain.network, &plain.attachments) {
        (base.network, base.attachments) = (take(&mut given.network), take(&mut given.attachments));
    }
    base.labels.append(&mut given.labels);
    adopt(&mut base.publish, &mut given.publish, &plain.publish);
    adopt(&mut base.stop_grace, &mut given.stop_grace, &plain.stop_grace);
    adopt(&mut base.drain_timeout, &mut given.drain_timeout, &plain.drain_timeout);
    adopt(&mut base.healthy_deadline, &mut given.healthy_deadline, &plain.healthy_deadline);
    if let ([base, ..], [given], [plain]) = (&mut base.containers[..], &mut given.containers[..], &plain.containers[..]) {
        container(base, given, plain);
    }
    if given != *plain {
        let text = "a job of a container can change only its networks, ports, variables, labels, mounts, memory, CPUs, health check, \
                    restart policy, timeouts and command";
        return Err(Error::usage(text).hint("for other flags, make an image of the container first: roost commit"));
    }
    Ok(base)
}

fn container(base: &mut ContainerTemplate, given: &mut ContainerTemplate, plain: &ContainerTemplate) {
    base.env.append(&mut given.env);
    base.mounts.retain(|own| given.mounts.iter().all(|mount| mount.target != own.target));
    base.mounts.append(&mut given.mounts);
    adopt(&mut base.limits.memory, &mut given.limits.memory, &plain.limits.memory);
    adopt(&mut base.limits.cpu, &mut given.limits.cpu, &plain.limits.cpu);
    adopt(&mut base.health, &mut given.health, &plain.health);
    adopt(&mut base.image_pace, &mut given.image_pace, &plain.image_pace);
    adopt(&mut base.restart, &mut given.restart, &plain.restart);
    adopt(&mut base.command, &mut given.command, &plain.command);
}

/// Moves a value that a flag has set into the base. What stays behind in `given` was not applied.
fn adopt<T: Clone + PartialEq>(base: &mut T, given: &mut T, plain: &T) {
    if given != plain {
        *base = replace(given, plain.clone());
    }
}
