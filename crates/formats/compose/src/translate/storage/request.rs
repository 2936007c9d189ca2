//! Reads a service's `volumes`, `tmpfs` and `volumes_from` into one list of requested mounts.

use crate::{
    Position,
    model::{self, MountKind},
    syntax::paths,
    translate::{Entry, Translator, given},
};
use api::Result;
use std::collections::{BTreeMap, BTreeSet};

/// What is mounted.
#[derive(Clone)]
pub(super) enum Origin<'a> {
    /// An entry of the top-level `volumes`, with its key.
    Volume(&'a str, &'a model::Volume),
    Anonymous,
    /// A path of the server, and whether it is created if it is missing.
    Server {
        path: String,
        create: bool,
    },
    /// The absolute form of a relative path on the user's machine, and whether it may be missing.
    Relative {
        path: String,
        create: bool,
    },
    /// A file system in memory, with its options.
    Memory(String),
}

/// One mount that a service asks for.
#[derive(Clone)]
pub(super) struct Request<'a> {
    pub origin: Origin<'a>,
    pub target: String,
    pub read_only: bool,
    pub subpath: Option<String>,
    pub no_copy: bool,
    /// The service that has the mount in its own `volumes`.
    pub owner: &'a str,
    pub at: &'a Position,
}

/// Splits an item of `volumes_from` into the service or container, and whether its volumes are mounted read-only.
pub(super) fn split_access(source: &str) -> (&str, bool) {
    source.strip_suffix(":ro").map_or_else(|| (source.strip_suffix(":rw").unwrap_or(source), false), |name| (name, true))
}

/// Returns a service's mounts by target. Its own ones replace those of `volumes_from`.
pub(super) fn all<'a>(translator: &mut Translator<'a>, entry: Entry<'a>) -> BTreeMap<String, Request<'a>> {
    let mut found = BTreeMap::new();
    for (index, item) in entry.service.tmpfs.iter().enumerate() {
        let (target, options) = item.split_once(':').unwrap_or((item, ""));
        let request = request(entry, Origin::Memory(options.to_owned()), target, entry.item("tmpfs", index));
        found.insert(request.target.clone(), request);
    }
    let (mut open, mut seen) = (vec![(entry, false)], BTreeSet::from([entry.name]));
    while let Some((lender, read_only)) = open.pop() {
        for request in own(lender).filter_map(|request| translator.report.check(request)) {
            if lender.name == entry.name || !matches!(request.origin, Origin::Memory(_)) {
                found.entry(request.target.clone()).or_insert(Request { read_only: request.read_only || read_only, ..request });
            }
        }
        for (index, source) in lender.service.volumes_from.iter().enumerate() {
            let (name, is_read_only) = split_access(source);
            match translator.find(name) {
                Some(next) => open.extend(seen.insert(next.name).then_some((next, read_only || is_read_only))),
                None => translator
                    .report
                    .refuse(lender.item("volumes_from", index), "volumes_from must name a service of the project"),
            }
        }
    }
    if entry.service.use_api_socket {
        let origin = Origin::Server { path: api::docker::SOCKET.to_owned(), create: false };
        let socket = request(entry, origin, api::docker::DOCKER_SOCKETS[0], entry.at(&["use_api_socket"]));
        found.entry(socket.target.clone()).or_insert(socket);
    }
    found
}

fn request<'a>(entry: Entry<'a>, origin: Origin<'a>, target: &str, at: &'a Position) -> Request<'a> {
    Request { origin, target: paths::join("/", target), read_only: false, subpath: None, no_copy: false, owner: entry.name, at }
}

/// Returns the items of a service's `volumes`.
pub(super) fn own(entry: Entry<'_>) -> impl Iterator<Item = Result<Request<'_>>> {
    entry.service.volumes.iter().enumerate().map(move |(index, mount)| {
        let at = entry.at(&["volumes", &index.to_string(), "source"]);
        Ok(Request {
            read_only: mount.read_only,
            subpath: mount.volume.as_ref().and_then(|options| given(&options.subpath)),
            no_copy: mount.volume.as_ref().is_some_and(|options| options.nocopy),
            ..request(entry, origin(entry, mount, at)?, &mount.target, at)
        })
    })
}

fn origin<'a>(entry: Entry<'a>, mount: &'a model::Mount, at: &Position) -> Result<Origin<'a>> {
    let (path, create) = (mount.source.clone(), mount.bind.as_ref().is_some_and(|options| options.create_host_path.0));
    match mount.kind {
        MountKind::Bind if entry.project.is_relative(at, &path) => Ok(Origin::Relative { path, create }),
        MountKind::Bind if path.starts_with('/') => Ok(Origin::Server { path, create }),
        MountKind::Bind => Err(at.error("this is a path of Windows; use a relative path, or an absolute path of the server")),
        MountKind::Volume if path.is_empty() => Ok(Origin::Anonymous),
        MountKind::Volume => volume(entry, &mount.source),
        MountKind::Tmpfs => {
            let own = mount.tmpfs.clone().unwrap_or_default();
            let size = (own.size.0 > 0).then(|| format!("size={}", own.size.0));
            let mode = (own.mode > 0).then(|| format!("mode={:o}", own.mode));
            let options: Vec<String> = [size, mode, mount.read_only.then(|| "ro".to_owned())].into_iter().flatten().collect();
            Ok(Origin::Memory(options.join(",")))
        }
        other => Err(at.error(format!("a mount of the type {} is not supported; use bind, volume or tmpfs", other.as_str()))),
    }
}

/// Returns what a named volume stands for. The options of Docker's `local` driver can make it a directory or memory.
fn volume<'a>(entry: Entry<'a>, key: &'a str) -> Result<Origin<'a>> {
    let at = |path: &[&str]| entry.project.position(&[&["volumes", key], path].concat());
    let volume = entry.project.model.volumes.get(key).ok_or_else(|| at(&[]).error("this volume is not defined"))?;
    let option = |name: &str| volume.driver_opts.get(name).map_or("", String::as_str);
    let is_bind = option("o").split(',').any(|word| matches!(word, "bind" | "rbind"));
    let advice = "create the volume with roost volume add, on a share or pool if needed, and declare it as external";
    match (volume.driver.as_str(), option("device")) {
        ("" | "local", _) if volume.driver_opts.values().all(String::is_empty) => Ok(Origin::Volume(key, volume)),
        ("" | "local", _) if option("type") == "tmpfs" => Ok(Origin::Memory(option("o").to_owned())),
        ("" | "local", device) if is_bind && !device.is_empty() => {
            let path = paths::join(&entry.project.directory, device);
            let is_relative = !device.starts_with('/') || entry.project.is_relative(at(&["driver_opts", "device"]), device);
            Ok(if is_relative { Origin::Relative { path, create: true } } else { Origin::Server { path, create: false } })
        }
        ("" | "local", _) => {
            Err(at(&["driver_opts"]).error(format!("driver_opts can describe only a bind mount or a tmpfs; {advice}")))
        }
        _ => Err(at(&["driver"]).error(format!("Roost has no volume plug-ins; {advice}"))),
    }
}
