//! Resolves a template, its images and the server's settings into a complete [`PodRun`], without side effects.
//!
//! Template and image settings are merged as in Docker (its `merge` of the image's and the user's configuration, and
//! `createEnv`). See [`argv`] and [`environment`].

use crate::{
    files::projected,
    network::dns_config,
    pod::{desired::is_unprivileged_system, stop_signal},
};
use driver::runtime::{ContainerRun, MountRun, PodRun, is_init};
use model::{
    assignment::{NetworkAssignment, PodAssignment},
    image::{ImageConfig, LocalImage},
    primitives::name::InstanceId,
    spec::{ContainerKind, ContainerTemplate, ImageMount, Limits, Mount, PodTemplate},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The `PATH` of a container whose image sets none. It is Docker's default for Unix.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The default command of a system container.
const DEFAULT_INIT: &str = "/sbin/init";

/// The images on this server, keyed by manifest digest.
pub type LocalImages = BTreeMap<String, Arc<LocalImage>>;

/// The server-specific inputs for resolving a pod.
pub struct PodContext<'a> {
    pub id: InstanceId,
    /// The pod's entry in the assignment.
    pub pod: &'a PodAssignment,
    /// The server's network.
    pub network: &'a NetworkAssignment,
    /// Host name of the server itself.
    pub machine: &'a str,
    /// The pod's network namespace.
    pub netns: PathBuf,
    /// The directory that contains the named volumes.
    pub volumes: &'a Path,
    /// The directory of the pod's projected files.
    pub projected_dir: &'a Path,
    /// Whether this is the pod's first start.
    pub is_first_run: bool,
}

/// Resolves a pod completely. An error is a message for the user, and a retry will not fix it.
pub fn pod_run(template: &PodTemplate, images: &LocalImages, place: &PodContext<'_>) -> Result<PodRun, String> {
    let own = template.instance_name.as_ref().map(|rule| rule.hostname(super::desired::slot(&place.pod.display), place.id));
    let hostname = dns_config::hostname(template, own.as_ref().unwrap_or(&place.pod.hostname), place.machine);
    let qualified = dns_config::qualified_host(template, &hostname, place.pod.address, place.network);
    let containers = template.containers.iter().map(|container| container_run(container, images, place, &hostname));
    Ok(PodRun {
        id: place.id,
        leases: Vec::new(),
        netns: place.netns.clone(),
        address: dns_config::address(template, place.pod.address, place.network),
        resolv_conf: dns_config::resolv_conf(&template.naming, place.network),
        hosts: qualified.into_iter().chain(dns_config::hosts(template, place.network)).collect(),
        shared: template.shared,
        containers: containers.collect::<Result<_, _>>()?,
        hostname,
    })
}

/// Returns the distinct digests of the images that a template needs.
pub fn digests(template: &PodTemplate) -> Vec<String> {
    let mut digests: Vec<String> = template.images().filter_map(|used| used.digest.clone()).collect();
    digests.sort();
    digests.dedup();
    digests
}

/// Returns each container's resource limits, in the pod's order.
pub fn limits(template: &PodTemplate) -> Vec<Limits> {
    template.containers.iter().map(|container| container.limits.clone()).collect()
}

fn container_run(
    template: &ContainerTemplate,
    images: &LocalImages,
    place: &PodContext<'_>,
    hostname: &str,
) -> Result<ContainerRun, String> {
    let image = image_of(template, images)?;
    let config = &image.config;
    Ok(ContainerRun {
        name: template.name.clone(),
        kind: template.kind,
        layers: image.layers.clone(),
        argv: argv(template, config)?,
        env: environment(template, config, hostname),
        user: template.user.clone().unwrap_or_else(|| config.user.clone()),
        workdir: workdir(template, config),
        mounts: {
            let own = template.mounts.iter().map(|mount| mount_run(mount, place.volumes));
            let own = own.chain(crate::files::bundles::mounts(template, place.projected_dir));
            let own = own.chain(image_mounts(template, images)?);
            let socket = template.identity.then(|| crate::identity::sockets::mount(place.projected_dir));
            own.chain(projected::mounts(template, place.projected_dir)).chain(socket).collect()
        },
        volumes: config.volumes.iter().chain(&template.volumes).cloned().collect(),
        user_volumes: user_volumes(template),
        mapped_volumes: mapped_volumes(template),
        limits: template.limits.clone(),
        stop_signal: stop_signal::stop_signal(template.tuning.stop_signal.as_ref().unwrap_or(&config.stop_signal))?,
        user_namespace: template.user_namespace || is_unprivileged_system(template),
        read_only: template.read_only,
        terminal: template.terminal,
        size: template.foreground.and_then(|foreground| foreground.size),
        stdin: template.stdin,
        awaited: template.foreground.is_some() && place.is_first_run,
        init_container: template.init_container,
        lifecycle: Default::default(),
        after: template.after.clone(),
        rights: template.rights.clone(),
        tuning: template.tuning.clone(),
        logging: template.logging.clone(),
        journal: if template.logging.journald { journal(template, place) } else { Vec::new() },
        system: template.system.clone(),
    })
}

/// Returns the fields of a container's journal entries: those of Docker's journald driver, plus `ROOST_CONTAINER` and, for a
/// job's instance, `ROOST_JOB`.
fn journal(template: &ContainerTemplate, place: &PodContext<'_>) -> Vec<(String, String)> {
    let (name, id, image) = (place.pod.display.as_str(), place.id.to_string(), template.image.name.as_str());
    let tag = template.logging.render_tag(name, &id, image);
    let fields = [
        ("CONTAINER_NAME", name),
        ("CONTAINER_ID", &id),
        ("CONTAINER_ID_FULL", &id),
        ("CONTAINER_TAG", &tag),
        ("SYSLOG_IDENTIFIER", &tag),
        ("IMAGE_NAME", image),
        ("ROOST_CONTAINER", template.name.as_str()),
    ];
    let job = name.split_once('/').map(|(job, _)| ("ROOST_JOB", job));
    fields.into_iter().chain(job).map(|(field, value)| (field.to_owned(), value.to_owned())).collect()
}

fn image_mounts(template: &ContainerTemplate, images: &LocalImages) -> Result<Vec<MountRun>, String> {
    let resolve = |ImageMount { image, target }: &ImageMount| -> Result<MountRun, String> {
        let layer = image.digest.as_ref().and_then(|digest| images.get(digest)?.layers.last());
        let source = layer.cloned().ok_or_else(|| format!("image {} has no files on this server", image.name))?;
        Ok(MountRun { source, subpath: Some(ImageMount::CONTENT.into()), target: target.clone(), read_only: true })
    };
    template.image_mounts.iter().map(resolve).collect()
}

fn image_of<'a>(template: &ContainerTemplate, images: &'a LocalImages) -> Result<&'a LocalImage, String> {
    let name = &template.image.name;
    let digest = template.image.digest.as_ref();
    let digest = digest.ok_or_else(|| {
        format!("image {name} of container {} has no digest, although the manager should have set one", template.name)
    })?;
    images.get(digest).map(Arc::as_ref).ok_or_else(|| format!("image {name} ({digest}) is not on this server"))
}

/// Combines the entrypoint and the command. An entrypoint in the template also discards the image's command, which was meant for
/// the image's own entrypoint. An empty entrypoint (no words, or one empty word) clears the image's entrypoint.
///
/// A system container ignores an image command that is only a shell, because distribution images set such a command for use as
/// application containers.
fn argv(template: &ContainerTemplate, config: &ImageConfig) -> Result<Vec<String>, String> {
    let (entrypoint, fallback) = match template.entrypoint.as_deref() {
        Some([only]) if only.is_empty() => (&[][..], &[][..]),
        Some(own) => (own, &[][..]),
        None if template.kind == ContainerKind::System && runs_only_a_shell(config) => (&[][..], &[][..]),
        None => (config.entrypoint.as_slice(), config.command.as_slice()),
    };
    let command = template.command.as_deref().unwrap_or(fallback);
    let argv: Vec<String> = entrypoint.iter().chain(command).cloned().collect();
    match (argv.is_empty(), template.kind) {
        (false, _) => Ok(argv),
        (true, ContainerKind::System) => Ok(vec![DEFAULT_INIT.to_owned()]),
        (true, ContainerKind::App) => Err(format!(
            "image {} has neither entrypoint nor command: give container {} a command",
            template.image.name, template.name
        )),
    }
}

/// Returns whether a container is a system container that runs an init system, judging by its command.
pub fn has_init(template: &ContainerTemplate, images: &LocalImages) -> bool {
    let argv = || argv(template, &image_of(template, images)?.config);
    template.kind == ContainerKind::System && argv().is_ok_and(|argv| is_init(&argv))
}

fn runs_only_a_shell(config: &ImageConfig) -> bool {
    const SHELLS: [&str; 4] = ["sh", "ash", "bash", "dash"];
    match (&config.entrypoint[..], &config.command[..]) {
        ([], [only]) | ([only], []) => SHELLS.contains(&only.rsplit('/').next().unwrap_or_default()),
        _ => false,
    }
}

/// Builds the environment from the defaults, then the image's entries, then the template's. A later value replaces an earlier one
/// with the same key and keeps its position.
fn environment(template: &ContainerTemplate, config: &ImageConfig, hostname: &str) -> Vec<String> {
    let mut entries: Vec<(String, String)> = Vec::with_capacity(config.env.len() + template.env.len() + 3);
    set(&mut entries, "PATH", DEFAULT_PATH);
    set(&mut entries, "HOSTNAME", hostname);
    if template.identity {
        set(&mut entries, "ROOST_SOCKET", &model::identity::socket_path());
    }
    if template.terminal {
        set(&mut entries, "TERM", "xterm");
    }
    for (key, value) in config.env.iter().filter_map(|entry| entry.split_once('=')) {
        set(&mut entries, key, value);
    }
    for (key, value) in &template.env {
        set(&mut entries, key, value);
    }
    entries.into_iter().map(|(key, value)| format!("{key}={value}")).collect()
}

fn set(entries: &mut Vec<(String, String)>, key: &str, value: &str) {
    match entries.iter_mut().find(|(known, _)| known == key) {
        Some((_, old)) => value.clone_into(old),
        None => entries.push((key.to_owned(), value.to_owned())),
    }
}

fn workdir(template: &ContainerTemplate, config: &ImageConfig) -> String {
    let wanted = template.workdir.as_deref().unwrap_or(&config.workdir);
    if wanted.starts_with('/') { wanted.to_owned() } else { format!("/{wanted}") }
}

/// Resolves a mount. A source that is not an absolute path names a volume, which is a directory in `volumes`.
pub fn mount_run(mount: &Mount, volumes: &Path) -> MountRun {
    let source = if mount.source.starts_with('/') { PathBuf::from(&mount.source) } else { volumes.join(&mount.source) };
    MountRun {
        subpath: mount.subpath.as_ref().map(base::rooted_dir::relative),
        source,
        target: mount.target.clone(),
        read_only: mount.read_only,
    }
}

/// Returns the targets of the named volumes that the container's user is to own.
fn user_volumes(template: &model::spec::ContainerTemplate) -> Vec<String> {
    let is_owned = |mount: &&Mount| template.owns_volumes && !mount.read_only && !mount.source.starts_with('/');
    template.mounts.iter().filter(is_owned).map(|mount| mount.target.clone()).collect()
}

/// Returns the targets of a system container's named volumes.
fn mapped_volumes(template: &ContainerTemplate) -> Vec<String> {
    let is_mapped = |mount: &&Mount| template.kind == ContainerKind::System && !mount.source.starts_with('/');
    template.mounts.iter().filter(is_mapped).map(|mount| mount.target.clone()).collect()
}

#[cfg(test)]
mod tests;
