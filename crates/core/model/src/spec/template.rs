//! Pod and container templates.

use super::{
    Attachment, BundleMount, CheckTiming, ContainerKind, CopiedVolume, DnsOptions, Foreground, HealthCheck, HostNamespaces,
    ImageRef, InstanceName, Limits, Logging, Mount, NetworkMode, OnChange, Privileges, Probe, Probes, ProjectedFile,
    PublishedPort, Restart, SERVICE_LABEL, StackScope, StackService, StartDependency, Tuning, Variable, is_default,
};
use crate::{
    collections::CollectMap as _,
    primitives::{
        name::Name,
        quantity::{Bytes, Cpu, Span},
    },
    reader::content,
    spec::system::SystemRules,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The template of a pod, which is the unit of placement: one or more containers that share network, IPC and volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PodTemplate {
    /// The containers, at least one. The first provides the pod's default health and logs.
    pub containers: Vec<ContainerTemplate>,
    /// The server ports that are forwarded to the pod. A standalone container publishes them on its own server, and a job on
    /// every server.
    #[serde(default)]
    pub publish: Vec<PublishedPort>,
    /// Forwards a job's published ports only to the instances on the server that gets the connection.
    #[serde(default, skip_serializing_if = "is_default")]
    pub publish_locally: bool,
    /// The instance whose network the pod uses instead of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs_beside: Option<super::HostInstance>,
    /// The account with which the pod calls the Kubernetes API. Its containers also get the `KUBERNETES_` variables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account: Option<super::service_account::ServiceAccount>,
    /// The grace period between the stop signal and the kill.
    #[serde(default = "default_grace")]
    pub stop_grace: Span,
    /// How long an instance waits for its last connections, after it is removed from DNS and routes, before it is stopped.
    #[serde(default = "default_drain")]
    pub drain_timeout: Span,
    /// How long a new instance may take to become healthy.
    #[serde(default = "default_healthy")]
    pub healthy_deadline: Span,
    /// Keeps a job's instance that is unhealthy or keeps crashing, instead of replacing it. Its restart policy applies without limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart_in_place: bool,
    /// Keeps a job's instance with its files when its program exits or the job is stopped, as for a Compose service.
    #[serde(default, skip_serializing_if = "is_default")]
    pub persistent: bool,
    /// User-defined labels, for `--filter label=`.
    #[serde(default, serialize_with = "content::labels")]
    pub labels: BTreeMap<String, String>,
    /// The containers and jobs that must meet a condition before the pod is placed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub after: Vec<StartDependency>,
    /// The network mode.
    #[serde(default, skip_serializing_if = "is_default")]
    pub network: NetworkMode,
    /// The additional networks that the pod joins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attachments: Vec<Attachment>,
    /// The addresses that may open TCP connections to the pod's IPv4 address in the default network. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<ipnet::Ipv4Net>,
    /// The host name, aliases and DNS resolver settings.
    #[serde(default, skip_serializing_if = "is_default")]
    pub naming: DnsOptions,
    /// The rule for the instances' own names, which are their default host names.
    #[serde(default, skip_serializing_if = "Option::is_none", serialize_with = "content::user_text")]
    pub instance_name: Option<InstanceName>,
    /// The server's namespaces that the pod uses.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shared: HostNamespaces,
    /// The stack whose short names the pod resolves, and the pod's own names in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<StackScope>,
    /// Separates the pod from those of other isolation groups in the default network. Pods without a group reach all groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<super::Isolation>,
    /// The ports that virtual services and policies can refer to by name.
    #[serde(default, rename = "named_ports", skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<super::NamedPort>,
    /// The scratch directories, by name. Containers mount them with `scratch_mounts`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scratch: BTreeMap<String, super::ScratchDirectory>,
    /// The group that gets write access to the writable volumes and scratch directories. Every container is a member.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volume_group: Option<u32>,
    /// Keeps the pod running until all containers but sidecars have exited with 0, or any has failed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wait_for_all: bool,
    /// Applies the restart policy to each container by itself, so that the others keep running. The containers share `/dev/shm`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub independent_containers: bool,
    /// The pause before the first restart in place. It doubles with each further one, up to five minutes. In a task, these restarts
    /// then count against `total_retries`. Default: from 0.1 up to 30 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_pause: Option<Span>,
}

/// Returns the default stop grace period. It is ten seconds, as in Docker.
pub const fn default_grace() -> Span {
    Span::seconds(10)
}
/// Returns the default time that a draining instance waits for its connections.
pub const fn default_drain() -> Span {
    Span::seconds(10)
}
/// Returns the default deadline for a new instance to become healthy.
pub const fn default_healthy() -> Span {
    Span::seconds(30)
}

impl PodTemplate {
    /// Creates a pod of one container, with default settings.
    pub fn new(container: ContainerTemplate) -> Self {
        Self {
            containers: vec![container],
            publish: Vec::new(),
            publish_locally: false,
            runs_beside: None,
            service_account: None,
            stop_grace: default_grace(),
            drain_timeout: default_drain(),
            healthy_deadline: default_healthy(),
            restart_in_place: false,
            persistent: false,
            labels: BTreeMap::new(),
            after: Vec::new(),
            network: NetworkMode::default(),
            attachments: Vec::new(),
            allow: Vec::new(),
            naming: DnsOptions::default(),
            instance_name: None,
            shared: HostNamespaces::default(),
            stack: None,
            isolation: None,
            ports: Vec::new(),
            scratch: BTreeMap::new(),
            volume_group: None,
            wait_for_all: false,
            independent_containers: false,
            restart_pause: None,
        }
    }
    /// Returns the pod's memory reservation: the sum over its regular containers, or the largest of any init container if that is
    /// more.
    pub fn memory(&self) -> Bytes {
        Bytes(self.effective_reservation(|limits| limits.reserved_memory().0))
    }
    fn effective_reservation<N: Ord + Default + std::iter::Sum>(&self, amount: impl Fn(&Limits) -> N) -> N {
        let (first, others): (Vec<_>, Vec<_>) = self.containers.iter().partition(|container| container.init_container);
        let sidecars = others.iter().filter(|container| container.sidecar).map(|container| amount(&container.limits));
        let alone = first.iter().map(|container| amount(&container.limits)).max().unwrap_or_default();
        others.iter().map(|container| amount(&container.limits)).sum::<N>().max(sidecars.chain([alone]).sum())
    }
    /// Returns the service of a stack that the pod runs, if any.
    ///
    /// The setting is stored as [`SERVICE_LABEL`]. A field of its own would change every stored template of a Compose project,
    /// and so replace its instances. Release 0.2.0 would also reject or drop that field.
    pub fn service(&self) -> Option<StackService<'_>> {
        Some(StackService { stack: &self.stack.as_ref()?.name, name: self.labels.get(SERVICE_LABEL)?.as_str() })
    }
    /// Names of the volumes that its containers mount.
    pub fn volumes(&self) -> impl Iterator<Item = &str> {
        let mounts = self.containers.iter().flat_map(|container| &container.mounts);
        mounts.map(|mount| mount.source.as_str()).filter(|source| !source.starts_with('/'))
    }
    /// Returns the pod's CPU reservation, which is computed like [`Self::memory`].
    pub fn cpu(&self) -> Cpu {
        Cpu(self.effective_reservation(|limits| limits.reserved_cpu().0))
    }
    /// Whether the pod keeps running after this container exits with 0. This is true for init containers, and for containers that
    /// another one waits for to complete.
    pub fn ends_early(&self, container: &ContainerTemplate) -> bool {
        container.init_container
            || self.containers.iter().flat_map(|other| &other.after).any(|after| after.awaits_completion_of(&container.name))
    }
    /// Returns how long the pod may take to start before failed checks count. The times of containers that wait for each other
    /// add up.
    pub fn start_allowance(&self) -> Span {
        let own = |container: &ContainerTemplate| container.start_allowance().0;
        let mut all: BTreeMap<&Name, u64> =
            self.containers.iter().map(|container| (&container.name, own(container))).collect_map();
        // One pass per container is enough for the longest dependency chain.
        for container in self.containers.iter().flat_map(|_| &self.containers).filter(|container| !container.after.is_empty()) {
            let before = container.after.iter().filter_map(|after| all.get(&after.name)).max().copied().unwrap_or_default();
            all.insert(&container.name, own(container).saturating_add(before));
        }
        Span(all.into_values().max().unwrap_or_default())
    }
}

/// One container of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContainerTemplate {
    /// The name, which is unique in the pod. It is `main` in a pod of one container.
    pub name: Name,
    /// The image. The manager resolves it to a digest when it accepts the spec.
    pub image: ImageRef,
    /// Application or system container.
    #[serde(default)]
    pub kind: ContainerKind,
    /// Replaces the image's entrypoint, when given.
    #[serde(default, serialize_with = "content::sensitive")]
    pub entrypoint: Option<Vec<String>>,
    /// Replaces the image's command, when given.
    #[serde(default, serialize_with = "content::sensitive")]
    pub command: Option<Vec<String>>,
    /// Added to the image's environment.
    #[serde(default, serialize_with = "content::sensitive")]
    pub env: BTreeMap<String, String>,
    /// Variables in which `${NAME}` stands for the value of the secret NAME, which the container must also mount. They are filled
    /// in when the container starts. An entry of `env` with the same name wins.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", serialize_with = "content::sensitive_with_names")]
    pub secret_env: BTreeMap<String, String>,
    /// Makes the program's user the owner of each named volume that is empty and belongs to root when the container starts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub owns_volumes: bool,
    /// Variables that are resolved in this order at each start. Each replaces an earlier one, or one of `env`, with its name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub variables: Vec<Variable>,
    /// Whether `$(NAME)` in `entrypoint` and `command` stands for one of `variables` or `env`, and `$$` for `$`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expand_command: bool,
    /// `uid`, `name` or `uid:gid` as in the image; replaces the image's user.
    #[serde(default)]
    pub user: Option<String>,
    /// Replaces the image's working directory.
    #[serde(default, serialize_with = "content::user_text")]
    pub workdir: Option<String>,
    /// Host directories or named volumes mounted into the container.
    #[serde(default)]
    pub mounts: Vec<Mount>,
    /// The paths of anonymous volumes. They are writable even with a read-only root. They are removed together with a standalone
    /// container, but kept for a job.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volumes: Vec<String>,
    /// The anonymous volumes of other containers on the same server that this container receives, from `--volumes-from`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copied_volumes: Vec<CopiedVolume>,
    /// The projected files. They hide any files that the image has at their paths.
    #[serde(default, skip_serializing_if = "is_default")]
    pub files: Vec<ProjectedFile>,
    /// Directories that hold only projected files. Their files can be added and removed while the container runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub folders: Vec<String>,
    /// Directories and files that are made from bundles. `on_change` does not apply to them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bundle_mounts: Vec<BundleMount>,
    /// How the container is notified when a projected file changes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_change: OnChange,
    /// The resource limits and reservations.
    #[serde(default)]
    pub limits: Limits,
    /// The health check. Without any check, the container is healthy while it runs.
    #[serde(default)]
    pub health: Option<HealthCheck>,
    /// The image's health check, which applies if `health` is absent. The manager fills it in when it accepts the spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_health: Option<HealthCheck>,
    /// Overrides for the timing of the image's health check.
    #[serde(default, skip_serializing_if = "is_default")]
    pub image_pace: CheckTiming,
    /// The startup, readiness and liveness probes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub probes: Probes,
    /// Whether this is an init container. Init containers run to completion one by one before the other containers start. If one
    /// fails, the pod fails. The pod's first container cannot be one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub init_container: bool,
    /// The containers of the same pod that must meet a condition before this one starts. A container whose completion is awaited
    /// can exit with 0 without ending the pod.
    #[serde(default, skip_serializing_if = "is_default")]
    pub after: Vec<StartDependency>,
    /// The restart policy.
    #[serde(default)]
    pub restart: Restart,
    /// The maximum number of restarts of a standalone container with [`Restart::OnFailure`]. Default: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarts_max: Option<u32>,
    /// Maps root in the container to an unprivileged user on the server.
    #[serde(default)]
    pub user_namespace: bool,
    /// Root file system is read-only.
    #[serde(default)]
    pub read_only: bool,
    /// Gives the container a socket on which it gets signed tokens, and calls the API with the role of its job.
    #[serde(default, skip_serializing_if = "is_default")]
    pub identity: bool,
    /// Gives the program a terminal instead of three pipes.
    #[serde(default)]
    pub terminal: bool,
    /// Keep standard input open.
    #[serde(default)]
    pub stdin: bool,
    /// Set if a client is about to attach. The program's first output is then buffered for that client.
    #[serde(default)]
    pub foreground: Option<Foreground>,
    /// The capabilities, devices and security options.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rights: Privileges,
    /// Process and kernel settings, such as ulimits and sysctls.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tuning: Tuning,
    /// The log settings.
    #[serde(default, skip_serializing_if = "is_default")]
    pub logging: Logging,
    /// The settings for system containers. They are omitted from JSON when default, so that the digests of existing templates do
    /// not change.
    #[serde(default, skip_serializing_if = "SystemRules::is_default")]
    pub system: SystemRules,
    /// The actions after the start and before the stop.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hooks: super::ContainerHooks,
    /// Mounts whose sources are names of the pod's scratch directories.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scratch_mounts: Vec<Mount>,
    /// Read-only mounts of files that are too large for configs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub image_mounts: Vec<super::ImageMount>,
    /// Mounts of volumes of which each slot of the job has its own. They start empty, and are kept when the job is deleted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub slot_mounts: Vec<Mount>,
    /// The initial sizes of a slot's volumes under a quota for storage, by path or by source in `slot_mounts`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volume_sizes: BTreeMap<String, Bytes>,
    /// Removes the anonymous volumes together with a job's instance, so that they do not tie it to a server.
    #[serde(default, skip_serializing_if = "is_default")]
    pub temporary_volumes: bool,
    /// Discards an application container's changes to its root file system at each start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub temporary_root: bool,
    /// Replaces the user's primary group.
    #[serde(default, skip_serializing_if = "is_default")]
    pub group: Option<u32>,
    /// Refuses to start the container if its user is root.
    #[serde(default, skip_serializing_if = "is_default")]
    pub non_root: bool,
    /// Starts the container in order with the init containers, and stops it after the other containers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sidecar: bool,
    /// The path of a file in which the program can say why it exits. Its text is reported with the exit code.
    #[serde(default, skip_serializing_if = "is_default", serialize_with = "content::user_text")]
    pub termination_log: Option<String>,
}

impl ContainerTemplate {
    /// Creates a container template for this image, with default settings.
    pub fn new(name: Name, image: ImageRef) -> Self {
        Self {
            name,
            image,
            kind: ContainerKind::App,
            entrypoint: None,
            command: None,
            env: BTreeMap::new(),
            secret_env: BTreeMap::new(),
            owns_volumes: false,
            variables: Vec::new(),
            expand_command: false,
            user: None,
            workdir: None,
            mounts: Vec::new(),
            volumes: Vec::new(),
            copied_volumes: Vec::new(),
            files: Vec::new(),
            folders: Vec::new(),
            bundle_mounts: Vec::new(),
            on_change: OnChange::default(),
            limits: Limits::default(),
            health: None,
            image_health: None,
            image_pace: CheckTiming::default(),
            probes: Probes::default(),
            init_container: false,
            after: Vec::new(),
            restart: Restart::default(),
            restarts_max: None,
            user_namespace: false,
            read_only: false,
            identity: false,
            terminal: false,
            stdin: false,
            foreground: None,
            rights: Privileges::default(),
            tuning: Tuning::default(),
            logging: Logging::default(),
            system: SystemRules::default(),
            hooks: super::ContainerHooks::default(),
            scratch_mounts: Vec::new(),
            image_mounts: Vec::new(),
            slot_mounts: Vec::new(),
            volume_sizes: BTreeMap::new(),
            temporary_volumes: false,
            temporary_root: false,
            group: None,
            non_root: false,
            sidecar: false,
            termination_log: None,
        }
    }
    /// Returns the effective health check and all probes.
    pub fn checks(&self) -> impl Iterator<Item = &HealthCheck> {
        self.check().into_iter().chain(self.probes.all().map(|(_, probe)| probe))
    }
    /// Returns how long the container may take to start before failed checks count.
    pub fn start_allowance(&self) -> Span {
        let startup = self.probes.startup.as_ref();
        let startup =
            startup.map_or(Span(0), |probe| Span(probe.uncounted_time().0.saturating_add(probe.failure_detection_time().0)));
        let others = self.check().into_iter().chain(&self.probes.readiness).map(HealthCheck::uncounted_time).max();
        Span(startup.0.saturating_add(others.unwrap_or_default().0))
    }
    /// Returns the effective health check, if any. An init container has none, because it runs to completion.
    pub fn check(&self) -> Option<&HealthCheck> {
        let given = self.health.as_ref().or(self.image_health.as_ref());
        given.filter(|check| check.probe != Probe::Off && !self.init_container)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_template_is_a_service_only_with_its_stack_and_its_label() {
        let service = |rest: &str| {
            let text = format!(r#"{{"containers": [{{"name": "main", "image": {{"name": "web"}}}}], {rest}}}"#);
            let template: PodTemplate = crate::json::from_str(&text).unwrap();
            template.service().map(|service| format!("{} {}", service.stack, service.name))
        };
        let (stack, label) = (r#""stack": {"name": "shop"}"#, r#""labels": {"com.docker.compose.service": "my_web"}"#);
        assert_eq!(service(&format!("{stack}, {label}")).as_deref(), Some("shop my_web"));
        assert_eq!([service(stack), service(label)], [None, None]);
    }
}
