//! Applies the flags of `roost job add` to the pod template of the container that the job copies. Performs no I/O.

use api::{
    Error, Result,
    spec::{ContainerTemplate, PodTemplate},
};
use std::mem::{replace, take};

/// Returns `base`, the template of the copied container, with the flags applied. `from_flags` is a template built from the flags
/// and `plain` is one built without any, so their differences show which flags were given.
pub fn apply_flags(mut base: PodTemplate, mut from_flags: PodTemplate, plain: &PodTemplate) -> Result<PodTemplate> {
    if (&from_flags.network, &from_flags.attachments) != (&plain.network, &plain.attachments) {
        (base.network, base.attachments) = (take(&mut from_flags.network), take(&mut from_flags.attachments));
    }
    base.labels.append(&mut from_flags.labels);
    adopt(&mut base.publish, &mut from_flags.publish, &plain.publish);
    adopt(&mut base.stop_grace, &mut from_flags.stop_grace, &plain.stop_grace);
    adopt(&mut base.drain_timeout, &mut from_flags.drain_timeout, &plain.drain_timeout);
    adopt(&mut base.healthy_deadline, &mut from_flags.healthy_deadline, &plain.healthy_deadline);
    if let ([base, ..], [given], [plain]) = (&mut base.containers[..], &mut from_flags.containers[..], &plain.containers[..]) {
        apply_container_flags(base, given, plain);
    }
    if from_flags != *plain {
        let text = "a job of a container can change only its networks, ports, variables, labels, mounts, memory, CPUs, health check, \
                    restart policy, timeouts and command";
        return Err(Error::usage(text).hint("for other flags, create an image of the container first: roost commit"));
    }
    Ok(base)
}

fn apply_container_flags(base: &mut ContainerTemplate, from_flags: &mut ContainerTemplate, plain: &ContainerTemplate) {
    base.env.append(&mut from_flags.env);
    base.mounts.retain(|own| from_flags.mounts.iter().all(|mount| mount.target != own.target));
    base.mounts.append(&mut from_flags.mounts);
    adopt(&mut base.limits.memory, &mut from_flags.limits.memory, &plain.limits.memory);
    adopt(&mut base.limits.cpu, &mut from_flags.limits.cpu, &plain.limits.cpu);
    adopt(&mut base.health, &mut from_flags.health, &plain.health);
    adopt(&mut base.image_pace, &mut from_flags.image_pace, &plain.image_pace);
    adopt(&mut base.restart, &mut from_flags.restart, &plain.restart);
    adopt(&mut base.command, &mut from_flags.command, &plain.command);
}

/// If a flag has changed a field from its default, `plain`, moves the value from `from_flags` to `base` and leaves the default
/// behind. Any non-default field that remains in the flags' template is therefore a flag that was not applied.
fn adopt<T: Clone + PartialEq>(base: &mut T, from_flags: &mut T, plain: &T) {
    if from_flags != plain {
        *base = replace(from_flags, plain.clone());
    }
}
