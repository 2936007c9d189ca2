//! Stores contexts (saved connections to clusters): one file per context with its link, which holds the cluster's addresses and a
//! token, and one file that names the current context. A context of a cluster with several managers has a second file with their
//! addresses.
//!
//! Every change renames or removes one file, so concurrent commands need no lock, and reading works in a read-only directory.

use api::{
    Error, Name, Result,
    cluster::access::{ApiAddress, Link},
};
use std::{
    env, fs,
    io::{self, ErrorKind, Write as _},
    net::SocketAddr,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

/// The built-in context, which means this server or the sandbox on this machine.
pub const LOCAL: &str = "local";
/// The environment variable that overrides the current context.
const CONTEXT_VARIABLE: &str = "ROOST_CONTEXT";
/// The file that names the current context. It cannot clash with a context, because context names have no dot.
const CURRENT_FILE: &str = ".current";

fn path(file: &str) -> Result<PathBuf> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let config = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    let config = config.ok_or_else(|| Error::usage("there is no directory for contexts: set HOME or XDG_CONFIG_HOME"))?;
    Ok(config.join("roost/contexts").join(file))
}

fn io_error(verb: &str, path: &Path, error: &io::Error) -> Error {
    Error::failed(format!("cannot {verb} {}: {error}", path.display()))
}

fn read(file: &str) -> Result<Option<String>> {
    let Some(path) = path(file).ok().filter(|path| path.exists()) else { return Ok(None) };
    crate::input::text(&path).map(Some)
}

/// Writes a file atomically, readable only by its owner.
fn write(file: &str, line: &str) -> Result<()> {
    let (folder, path) = (path("")?, path(file)?);
    let written = fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder).and_then(|()| {
        let mut fresh = tempfile::NamedTempFile::new_in(&folder)?;
        writeln!(fresh, "{line}")?;
        fresh.as_file().sync_all()?;
        fresh.persist(&path).map(drop).map_err(Into::into)
    });
    written.map_err(|error| io_error("write", &path, &error))
}

/// Returns the names of all saved contexts, sorted.
pub fn names() -> Result<Vec<Name>> {
    let folder = path("")?;
    let mut names: Vec<Name> = match fs::read_dir(&folder) {
        Ok(entries) => entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect(),
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(io_error("read", &folder, &error)),
    };
    names.sort();
    Ok(names)
}

/// The error for a context that is not saved.
pub fn not_found_error(name: &Name) -> Error {
    Error::not_found(format!("no context {name}")).hint("see: roost context list")
}

/// Reads a context's link: the cluster's addresses and the token for it. Returns `None` for the built-in `local` context.
pub fn link(name: &Name) -> Result<Option<Link>> {
    if name.as_str() == LOCAL {
        return Ok(None);
    }
    let damaged = |_| Error::failed(format!("the file of context {name} is damaged")).hint("add the context again");
    let mut link = read(name.as_str())?.ok_or_else(|| not_found_error(name))?.parse::<Link>().map_err(damaged)?;
    for address in managers(name).into_iter().map(ApiAddress::from) {
        if !link.addresses.contains(&address) {
            link.addresses.push(address);
        }
    }
    Ok(Some(link))
}

fn managers_file(name: &Name) -> String {
    format!(".{name}.managers")
}

fn managers(name: &Name) -> Vec<SocketAddr> {
    let text = read(&managers_file(name)).ok().flatten().unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

/// Saves the managers' addresses, which [`link`] puts after those that the user gave. A read-only directory is not an error.
///
/// A cluster with one manager lists none. The saved addresses are then kept, because that manager may be among them.
pub fn save_managers(name: &Name, addresses: &[SocketAddr]) {
    if !addresses.is_empty() && managers(name) != addresses {
        let _ = write(&managers_file(name), &addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"));
    }
}

fn project_file(name: &Name) -> String {
    format!(".{name}.project")
}

/// Returns the project that a context's commands work in, if one was saved.
pub fn project(name: &Name) -> Result<Option<Name>> {
    read(&project_file(name))?.map(|text| Name::parse("project", text.trim())).transpose()
}

/// Saves a context's project. `None` keeps the saved one.
pub fn save_project(name: &Name, project: Option<&Name>) -> Result<()> {
    project.map_or(Ok(()), |project| write(&project_file(name), project.as_str()))
}

/// Saves a context, or replaces it.
pub fn save(name: &Name, link: &Link) -> Result<()> {
    write(name.as_str(), &link.reveal())
}

/// Replaces the fingerprint of a rotated CA in every saved context that has it. A context that cannot be written keeps the old one.
pub fn replace_authority(former: &str, successor: &str) {
    for name in names().unwrap_or_default() {
        let saved = read(name.as_str()).ok().flatten().and_then(|text| text.parse::<Link>().ok());
        if let Some(link) = saved.filter(|link| link.authority == former) {
            let _ = save(&name, &Link { authority: successor.to_owned(), ..link });
        }
    }
}

/// Removes a context. If it was the current one, no context is current afterwards.
pub fn remove(name: &Name) -> Result<()> {
    let _ = fs::remove_file(path(&managers_file(name))?);
    let _ = fs::remove_file(path(&project_file(name))?);
    let is_current = read(CURRENT_FILE)?.is_some_and(|current| current.trim() == name.as_str());
    is_current.then_some(CURRENT_FILE).into_iter().chain([name.as_str()]).try_for_each(|file| {
        let path = path(file)?;
        fs::remove_file(&path).map_err(|error| io_error("remove", &path, &error))
    })
}

/// Returns the context named by `ROOST_CONTEXT`, or else the one saved by [`set_current`].
pub fn current() -> Result<Option<Name>> {
    let named = env::var(CONTEXT_VARIABLE).ok().filter(|name| !name.is_empty());
    let name = if named.is_some() { named } else { read(CURRENT_FILE)? };
    name.map(|name| Name::parse("context", name.trim())).transpose()
}

/// Makes a context the current one.
pub fn set_current(name: &Name) -> Result<()> {
    write(CURRENT_FILE, name.as_str())
}
