//! Templates: what a pod and its containers are.

use super::{
    Attachment, CheckTiming, ContainerKind, DnsOptions, HealthCheck, HostNamespaces, Limits, Logging, NetworkMode, OnChange,
    Privileges, Probe, Probes, ProjectedFile, PublishedPort, StartDependency, Tuning, is_default,
};
use crate::{
    primitives::{
        name::Name,
        quantity::{Bytes, Cpu, Span},
    },
    spec::system::SystemRules,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The pod that is placed: 1..n containers that share network, IPC and volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PodTemplate {
    /// At least one; the first gives the pod its default health and logs.
    pub containers: Vec<ContainerTemplate>,
    /// Ports of the server (single container) or of every server (job) that lead to the pod.
    #[serde(default)]
    pub publish: Vec<PublishedPort>,
    /// How long a stop may take before the kill.
    #[serde(default = "default_grace")]
    pub stop_grace: Span,
    /// How long an instance that is out of names and routes waits for its last connections before it is stopped.
    #[serde(default = "default_drain")]
    pub drain_timeout: Span,
    /// How long a new instance may take to become healthy.
    #[serde(default = "default_healthy")]
    pub healthy_deadline: Span,
    /// Free labels, for `--filter label=`.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// What has to come first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub after: Vec<StartDependency>,
    /// The network it is in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub network: NetworkMode,
    /// Further networks that it is in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attachments: Vec<Attachment>,
    /// Addresses that may open TCP connections to its IPv4 address in the cluster's own network. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<ipnet::Ipv4Net>,
    /// Its names, and how it finds out about others'.
    #[serde(default, skip_serializing_if = "is_default")]
    pub naming: DnsOptions,
    /// Namespaces of the server that it is in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shared: HostNamespaces,
}

/// Docker's default of ten seconds, which users expect.
pub const fn default_grace() -> Span {
    Span::seconds(10)
}
/// Longest wait for connections of a drained instance.
pub const fn default_drain() -> Span {
    Span::seconds(10)
}
/// Longest wait for a new instance to become healthy.
pub const fn default_healthy() -> Span {
    Span::seconds(30)
}

impl PodTemplate {
    /// A pod of this one container, with every default.
    pub fn new(container: ContainerTemplate) -> Self {
        Self {
            containers: vec![container],
            publish: Vec::new(),
            stop_grace: default_grace(),
            drain_timeout: default_drain(),
            healthy_deadline: default_healthy(),
            labels: BTreeMap::new(),
            after: Vec::new(),
            network: NetworkMode::default(),
            attachments: Vec::new(),
            allow: Vec::new(),
            naming: DnsOptions::default(),
            shared: HostNamespaces::default(),
        }
    }
    /// Memory that the pod reserves: the sum over its containers, or what an init container needs by itself if that is more.
    pub fn memory(&self) -> Bytes {
        Bytes(self.effective_reservation(|limits| limits.reserved_memory().0))
    }
    fn effective_reservation<N: Ord + Default + std::iter::Sum>(&self, amount: impl Fn(&Limits) -> N) -> N {
        let (first, others): (Vec<_>, Vec<_>) = self.containers.iter().partition(|container| container.init_container);
        let alone = first.iter().map(|container| amount(&container.limits)).max().unwrap_or_default();
        others.iter().map(|container| amount(&container.limits)).sum::<N>().max(alone)
    }
    /// Names of the volumes that its containers mount.
    pub fn volumes(&self) -> impl Iterator<Item = &str> {
        let mounts = self.containers.iter().flat_map(|container| &container.mounts);
        mounts.map(|mount| mount.source.as_str()).filter(|source| !source.starts_with('/'))
    }
    /// Processor time that the pod reserves, as with memory.
    pub fn cpu(&self) -> Cpu {
        Cpu(self.effective_reservation(|limits| limits.reserved_cpu().0))
    }
    /// Whether the pod goes on when this container has ended with 0, since others wait for that.
    pub fn ends_early(&self, container: &ContainerTemplate) -> bool {
        container.init_container
            || self.containers.iter().flat_map(|other| &other.after).any(|after| after.awaits_completion_of(&container.name))
    }
    /// How long its checks let it take to start before anything that fails counts: containers that wait for each other one after the other.
    pub fn start_allowance(&self) -> Span {
        let own = |container: &ContainerTemplate| container.start_allowance().0;
        let mut all: BTreeMap<&Name, u64> = self.containers.iter().map(|container| (&container.name, own(container))).collect();
        // As many rounds as the longest order has steps.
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
    /// Unique in the pod. `main` for a pod of one.
    pub name: Name,
    /// Image, resolved to a digest by admission.
    pub image: ImageRef,
    /// Application or system container.
    #[serde(default)]
    pub kind: ContainerKind,
    /// Replaces the image's entrypoint, when given.
    #[serde(default)]
    pub entrypoint: Option<Vec<String>>,
    /// Replaces the image's command, when given.
    #[serde(default)]
    pub command: Option<Vec<String>>,
    /// Added to the image's environment.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// `uid`, `name` or `uid:gid` as in the image; replaces the image's user.
    #[serde(default)]
    pub user: Option<String>,
    /// Replaces the image's working directory.
    #[serde(default)]
    pub workdir: Option<String>,
    /// Host directories or named volumes mounted into the container.
    #[serde(default)]
    pub mounts: Vec<Mount>,
    /// Paths of anonymous volumes. They are writable in a read-only root. A lone container's are removed with it; a job's are kept.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volumes: Vec<String>,
    /// Anonymous volumes of other containers on its server, from `--volumes-from`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copied_volumes: Vec<CopiedVolume>,
    /// Files that it is given, whatever its image has there.
    #[serde(default, skip_serializing_if = "is_default")]
    pub files: Vec<ProjectedFile>,
    /// Directories that hold nothing but such files, which may come and go while it runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub folders: Vec<String>,
    /// What it is told when one of them has changed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_change: OnChange,
    /// What the container may use, and what it reserves for placement.
    #[serde(default)]
    pub limits: Limits,
    /// How its health is found out. None: healthy when running.
    #[serde(default)]
    pub health: Option<HealthCheck>,
    /// What the image says about that, which counts when `health` is absent. Filled in by admission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_health: Option<HealthCheck>,
    /// When the image's check is tried, if not as the image says.
    #[serde(default, skip_serializing_if = "is_default")]
    pub image_pace: CheckTiming,
    /// Probes that each do one thing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub probes: Probes,
    /// An init container: it runs to its end before the next one and, after the last of them, all others start. A pod whose init container
    /// fails has failed. Never the first of the pod.
    #[serde(default, skip_serializing_if = "is_default")]
    pub init_container: bool,
    /// Containers of the same pod that have to be there before it begins. When one ends with 0 whose end another waits for, the pod goes on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub after: Vec<StartDependency>,
    /// What happens when its program ends.
    #[serde(default)]
    pub restart: Restart,
    /// With [`Restart::OnFailure`], of a lone container: starts after the first, at most. Default: as many as it needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarts_max: Option<u32>,
    /// Root in the container is an unprivileged user outside.
    #[serde(default)]
    pub user_namespace: bool,
    /// Root file system is read-only.
    #[serde(default)]
    pub read_only: bool,
    /// A terminal instead of three pipes.
    #[serde(default)]
    pub terminal: bool,
    /// Keep standard input open.
    #[serde(default)]
    pub stdin: bool,
    /// Somebody waits for it: its first output is kept for them.
    #[serde(default)]
    pub foreground: Option<Foreground>,
    /// What it may do beyond its own walls.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rights: Privileges,
    /// How the kernel treats its programs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tuning: Tuning,
    /// What is kept of what it says.
    #[serde(default, skip_serializing_if = "is_default")]
    pub logging: Logging,
    /// For system containers. Left out when nothing was said, so that older templates keep their digests.
    #[serde(default, skip_serializing_if = "SystemRules::is_default")]
    pub system: SystemRules,
}

impl PodTemplate {
    /// What gives it power over its server or others on it, as the flags that ask for it. Whoever may not be root of a server may not ask for these.
    pub fn dangerous_flags(&self) -> Vec<&'static str> {
        let inside = self.containers.iter().flat_map(|container| {
            let host =
                container.mounts.iter().any(|mount| mount.source.starts_with('/')).then_some("--volume of the server's files");
            let system = container.system.privileged.then_some("--privileged");
            container.rights.dangerous_flags().into_iter().chain(host).chain(system)
        });
        let around = [
            (self.network == NetworkMode::Host, "--network host"),
            (self.shared.pid, "--pid host"),
            (self.shared.ipc, "--ipc host"),
        ];
        let mut all: Vec<_> = inside.chain(around.into_iter().filter(|(given, _)| *given).map(|(_, flag)| flag)).collect();
        all.sort_unstable();
        all.dedup();
        all
    }
}

impl ContainerTemplate {
    /// What this image says, with every default.
    pub fn new(name: Name, image: ImageRef) -> Self {
        Self {
            name,
            image,
            kind: ContainerKind::App,
            entrypoint: None,
            command: None,
            env: BTreeMap::new(),
            user: None,
            workdir: None,
            mounts: Vec::new(),
            volumes: Vec::new(),
            copied_volumes: Vec::new(),
            files: Vec::new(),
            folders: Vec::new(),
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
            terminal: false,
            stdin: false,
            foreground: None,
            rights: Privileges::default(),
            tuning: Tuning::default(),
            logging: Logging::default(),
            system: SystemRules::default(),
        }
    }
    /// Each check and probe that there is.
    pub fn checks(&self) -> impl Iterator<Item = &HealthCheck> {
        self.check().into_iter().chain(self.probes.all().map(|(_, probe)| probe))
    }
    /// How long its checks let it take to start before anything that fails counts.
    pub fn start_allowance(&self) -> Span {
        let startup = self.probes.startup.as_ref();
        let startup =
            startup.map_or(Span(0), |probe| Span(probe.start_period.0.saturating_add(probe.failure_detection_time().0)));
        let others = self.check().into_iter().chain(&self.probes.readiness).map(|check| check.start_period).max();
        Span(startup.0.saturating_add(others.unwrap_or_default().0))
    }
    /// The check that counts, if there is one. An init container ends, and its image's check says nothing of that.
    pub fn check(&self) -> Option<&HealthCheck> {
        let given = self.health.as_ref().or(self.image_health.as_ref());
        given.filter(|check| check.probe != Probe::Off && !self.init_container)
    }
}

/// Who makes a container in the foreground connects to its program as soon as it runs, and gets all it says from the first byte on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Foreground {
    /// Columns and rows of their terminal, if it is to be the program's.
    #[serde(default)]
    pub size: Option<(u16, u16)>,
}

/// An image by the name a person typed and, once admitted, the digest of its manifest.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct ImageRef {
    /// As typed: `web`, `debian/bookworm`, `127.0.0.1:5000/nginx:1.29`.
    pub name: String,
    /// `sha256:<64 hex digits>` of the manifest. Admission always fills it in.
    #[serde(default)]
    pub digest: Option<String>,
}

/// A directory or volume inside the container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Mount {
    /// Absolute path on the server, or a volume's name: letters, digits and `._-`.
    pub source: String,
    /// Absolute path in the container.
    pub target: String,
    /// Cannot be written.
    #[serde(default)]
    pub read_only: bool,
    /// A path on the server that is not there is made a directory, as docker's `-v` does it; else the container does not start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub create: bool,
    /// Mount only this path of the volume. It is created as a directory if it is missing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subpath: Option<String>,
    /// Do not fill a new volume with what the image has at the target.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_copy: bool,
}

/// An anonymous volume of another container. It is copied at each start and mounted read-only. Admission replaces it by a mount if
/// the other container is an instance of a job, which keeps the path in a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopiedVolume {
    /// The other container: `db`, or `db/2`.
    pub from: String,
    /// Absolute path in both containers.
    pub path: String,
    /// A mount that replaces the copy is read-only too.
    #[serde(default)]
    pub read_only: bool,
}

/// What happens when a container's program ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Restart {
    /// Nothing: it stays ended.
    #[default]
    No,
    /// Started again after a non-zero exit, with back-off.
    OnFailure,
    /// Started again always, with back-off, unless somebody has stopped it. Only a whole system that was shut down from inside stays down.
    Always,
}
