//! What differs for a pod with a system container: its time to stop, and the identity of its clones.

use crate::{
    primitives::quantity::{Span, Timestamp},
    spec::{ContainerKind, PodTemplate, default_grace, system::is_init_program},
};

/// The default time that a whole system gets to shut down. It exceeds the 90 s after which systemd kills a service, and is shorter
/// than the times for which commands and the manager wait for a stop.
pub const SHUTDOWN_GRACE: Span = Span::seconds(150);

impl PodTemplate {
    /// Whether the pod has a system container that boots: one that names an init system, or no program of its own.
    pub fn boots_system(&self) -> bool {
        self.containers.iter().filter(|one| one.kind == ContainerKind::System).any(|one| {
            let mut words = one.entrypoint.iter().chain(&one.command).flatten();
            words.find(|word| !word.is_empty()).is_none_or(|program| is_init_program(program))
        })
    }

    /// Returns the time between the stop request and the kill. A system that has the default of application containers gets
    /// [`SHUTDOWN_GRACE`]. That value is not stored, because a changed template would replace the pod.
    pub fn grace(&self) -> Span {
        if self.stop_grace == default_grace() && self.boots_system() { SHUTDOWN_GRACE } else { self.stop_grace }
    }

    /// Marks the system containers as clones that were made at `now`, so that they do not keep their original's identity.
    pub fn mark_as_clone(&mut self, now: Timestamp) {
        for container in self.containers.iter_mut().filter(|one| one.kind == ContainerKind::System) {
            // The number differs from the original's even if the clock has gone back.
            let least = container.system.clone_id.map_or(0, |earlier| earlier.wrapping_add(1));
            container.system.clone_id = Some(now.0.max(least));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{ContainerTemplate, ImageRef};

    fn pod_of(kind: ContainerKind) -> PodTemplate {
        let image = ImageRef { name: "debian".to_owned(), digest: None };
        PodTemplate::new(ContainerTemplate {
            kind,
            ..ContainerTemplate::new(crate::Name::parse("container", "main").unwrap(), image)
        })
    }

    #[test]
    fn only_a_system_that_boots_gets_the_longer_default_to_stop() {
        let grace = |kind, program: Option<&str>| {
            let mut pod = pod_of(kind);
            pod.containers[0].command = program.map(|program| vec![program.to_owned()]);
            pod.grace()
        };
        assert_eq!([None, Some("/sbin/init")].map(|program| grace(ContainerKind::System, program)), [SHUTDOWN_GRACE; 2]);
        assert_eq!([grace(ContainerKind::System, Some("/bin/sleep")), grace(ContainerKind::App, None)], [default_grace(); 2]);
        for own in [Span(0), Span::seconds(11), Span::seconds(900)] {
            assert_eq!(PodTemplate { stop_grace: own, ..pod_of(ContainerKind::System) }.grace(), own);
        }
    }

    #[test]
    fn each_clone_of_a_system_has_another_number_than_its_original() {
        let (mut system, mut app) = (pod_of(ContainerKind::System), pod_of(ContainerKind::App));
        let numbers = [50, 50, 7, 90].map(|now| {
            system.mark_as_clone(Timestamp(now));
            system.containers[0].system.clone_id
        });
        assert_eq!(numbers, [50, 51, 52, 90].map(Some));
        app.mark_as_clone(Timestamp(50));
        assert_eq!(app, pod_of(ContainerKind::App));
    }
}
