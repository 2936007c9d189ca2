//! Makes the relative paths of a tree absolute. Paths are handled as text, so symbolic links are not followed.

use crate::{
    context::Context,
    yaml::{Node, Value},
};
use api::Result;

/// Removes `.`, `..` and repeated slashes.
pub fn clean(path: &str) -> String {
    let is_absolute = path.starts_with('/');
    let mut parts = Vec::new();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        match (part, parts.last()) {
            ("..", None) if is_absolute => {}
            ("..", Some(last)) if *last != ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    match (is_absolute, parts.join("/")) {
        (true, rest) => format!("/{rest}"),
        (false, rest) if rest.is_empty() => ".".to_owned(),
        (false, rest) => rest,
    }
}

/// Returns the clean form of `path`, which starts at `directory` unless it is absolute.
pub fn join(directory: &str, path: &str) -> String {
    if path.starts_with('/') { clean(path) } else { clean(&format!("{directory}/{path}")) }
}

pub fn parent(path: &str) -> String {
    join(path, "..")
}

/// Whether a path starts with a Windows drive, such as `C:`.
pub fn has_drive(path: &str) -> bool {
    matches!(path.as_bytes(), [letter, b':', ..] if letter.is_ascii_alphabetic())
}

/// Whether a location is a URL or a Git repository.
pub fn is_remote(location: &str) -> bool {
    location.contains("://") || location.starts_with("git@") || location.starts_with("github.com/")
}

/// Resolves every path in a tree against `directory`, and a leading `~` against the home directory.
pub fn resolve(root: &mut Node, directory: &str, context: &mut Context) -> Result<()> {
    let mut absolute = |node: &mut Node| make_absolute(node, directory, context);
    for pattern in ["build.context", "build.additional_contexts.*"] {
        root.each(&format!("services.*.{pattern}"), &mut |node| match node.text() {
            Some(text) if text.is_empty() || is_remote(text) || text.starts_with("service:") => Ok(()),
            _ => absolute(node),
        })?;
    }
    for pattern in ["build.ssh.*", "env_file.*.path", "label_file.*", "extends.file", "develop.watch.*.path"] {
        root.each(&format!("services.*.{pattern}"), &mut |node| match node.text() {
            Some(text) if text.is_empty() || is_remote(text) => Ok(()),
            _ => absolute(node),
        })?;
    }
    root.each("configs|secrets.*.file", &mut absolute)?;
    let mut absolute = |node: &mut Node| resolve_mount_source(node, directory, context);
    root.each("services.*.volumes.*", &mut |mount| match mount.get_text("type") {
        Some("bind") => mount.each("source", &mut absolute),
        _ => Ok(()),
    })?;
    root.each("volumes.*", &mut |volume| {
        let is_bind = volume.get("driver_opts").and_then(|options| options.get_text("o")) == Some("bind");
        if is_bind && volume.get_text("driver") == Some("local") {
            volume.each("driver_opts.device", &mut absolute)
        } else {
            Ok(())
        }
    })
}

/// Resolves the source of a mount, and records whether it was relative. Only a relative source belongs to the project.
fn resolve_mount_source(node: &mut Node, directory: &str, context: &mut Context) -> Result<()> {
    let is_relative = node.text().is_some_and(|path| !path.starts_with(['/', '~', '\\']) && !has_drive(path));
    make_absolute(node, directory, context)?;
    if let Some(path) = node.text().filter(|_| is_relative) {
        context.relative_sources.insert((node.at.to_string(), path.to_owned()));
    }
    Ok(())
}

fn make_absolute(node: &mut Node, directory: &str, context: &mut Context) -> Result<()> {
    let Some(path) = node.text() else { return Ok(()) };
    if path.starts_with('/') || path.starts_with(r"\\") || has_drive(path) && path[2..].starts_with(['/', '\\']) {
        return Ok(());
    }
    let absolute = match (path.strip_prefix('~'), context.options.environment.get("HOME")) {
        (Some(rest), Some(home)) => clean(&format!("{home}/{rest}")),
        (Some(_), None) => return Err(node.at.error("this path starts with ~, but the variable HOME is not set")),
        (None, _) => join(directory, path),
    };
    context.budget.add_text(absolute.len(), &node.at)?;
    node.value = Value::Text(absolute);
    Ok(())
}
