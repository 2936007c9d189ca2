//! From template, image and place to a complete [`PodRun`]: nothing left to choose. Pure.
//!
//! How template and image are merged follows what users know from docker (its `merge` of the image's and the user's
//! configuration, and `createEnv`): see [`argv`] and [`environment`].

use crate::{
    files::projected,
    network::dns_config,
    pod::{desired::is_unprivileged_system, stop_signal},
};
use api::{
    assignment::{NetworkAssignment, PodAssignment},
    image::{ImageConfig, LocalImage},
    primitives::name::InstanceId,
    spec::{ContainerKind, ContainerTemplate, Limits, Mount, PodTemplate},
};
use driver::runtime::{ContainerRun, MountRun, PodRun, is_init};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Search path of a container whose image says none (docker's, for Unix).
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// What a system container runs when nobody says otherwise.
const DEFAULT_INIT: &str = "/sbin/init";

/// Images on this server by digest of their manifests.
pub type LocalImages = BTreeMap<String, Arc<LocalImage>>;

/// Where a pod is to run.
pub struct PodContext<'a> {
    /// Whose.
    pub id: InstanceId,
    /// What the control plane says of it.
    pub pod: &'a PodAssignment,
    /// The server's network.
    pub network: &'a NetworkAssignment,
    /// Host name of the server itself.
    pub machine: &'a str,
    /// Its namespace.
    pub netns: PathBuf,
    /// Directory below which named volumes are.
    pub volumes: &'a Path,
    /// Directory of the files that it is given.
    pub projected_dir: &'a Path,
    /// It has never run.
    pub is_first_run: bool,
}

/// The pod, complete. An error is a sentence, and trying again does not help.
pub fn pod_run(template: &PodTemplate, images: &LocalImages, place: &PodContext<'_>) -> Result<PodRun, String> {
    let hostname = dns_config::hostname(template, &place.pod.hostname, place.machine);
    let containers = template.containers.iter().map(|container| container_run(container, images, place, &hostname));
    Ok(PodRun {
        id: place.id,
        leases: Vec::new(),
        netns: place.netns.clone(),
        address: dns_config::address(template, place.pod.address, place.network),
        resolv_conf: dns_config::resolv_conf(&template.naming, place.network),
        hosts: dns_config::hosts(template, place.network),
        shared: template.shared,
        containers: containers.collect::<Result<_, _>>()?,
        hostname,
    })
}

/// Digests of the images a template needs, without repetition.
pub fn digests(template: &PodTemplate) -> Vec<String> {
    let mut digests: Vec<String> = template.containers.iter().filter_map(|c| c.image.digest.clone()).collect();
    digests.sort();
    digests.dedup();
    digests
}

/// What each container may use, in the pod's order.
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
            own.chain(projected::mounts(template, place.projected_dir)).collect()
        },
        volumes: config.volumes.iter().chain(&template.volumes).cloned().collect(),
        limits: template.limits.clone(),
        stop_signal: stop_signal::stop_signal(template.tuning.stop_signal.as_ref().unwrap_or(&config.stop_signal))?,
        user_namespace: template.user_namespace || is_unprivileged_system(template),
        read_only: template.read_only,
        terminal: template.terminal,
        size: template.foreground.and_then(|foreground| foreground.size),
        stdin: template.stdin,
        awaited: template.foreground.is_some() && place.is_first_run,
        init_container: template.init_container,
        after: template.after.clone(),
        rights: template.rights.clone(),
        tuning: template.tuning.clone(),
        logging: template.logging.clone(),
        journal: if template.logging.journald { journal(template, place) } else { Vec::new() },
        system: template.system.clone(),
    })
}

/// The fields of Docker's journald driver, and two for jobs and pods.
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

fn image_of<'a>(template: &ContainerTemplate, images: &'a LocalImages) -> Result<&'a LocalImage, String> {
    let name = &template.image.name;
    let digest = template.image.digest.as_ref();
    let digest =
        digest.ok_or_else(|| format!("image {name} of container {} has no digest: admission gives it one", template.name))?;
    images.get(digest).map(Arc::as_ref).ok_or_else(|| format!("image {name} ({digest}) is not on this server"))
}

/// Entrypoint and command. An entrypoint that is given also silences the image's command, which was meant for the
/// image's own entrypoint; an empty one (no words, or one empty word) clears the image's. Of a whole system, a shell that the image
/// would run is not its init: most images of distributions say one for those who run them as applications.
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

/// Whether a container is a whole system with an init of its own, as far as that can be said here.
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

/// Defaults, then the image's entries in order, then the template's: a later value replaces an earlier one of the same
/// key where that stands.
fn environment(template: &ContainerTemplate, config: &ImageConfig, hostname: &str) -> Vec<String> {
    let mut entries: Vec<(String, String)> = Vec::with_capacity(config.env.len() + template.env.len() + 3);
    set(&mut entries, "PATH", DEFAULT_PATH);
    set(&mut entries, "HOSTNAME", hostname);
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

/// A source that is no path is the name of a volume, which is a directory of ours.
pub fn mount_run(mount: &Mount, volumes: &Path) -> MountRun {
    let source = if mount.source.starts_with('/') { PathBuf::from(&mount.source) } else { volumes.join(&mount.source) };
    MountRun {
        subpath: mount.subpath.as_ref().map(base::rooted_dir::relative),
        source,
        target: mount.target.clone(),
        read_only: mount.read_only,
    }
}

#[cfg(test)]
mod tests;
