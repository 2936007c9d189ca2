//! Finds the volume that contains a path which the user wants to restore.

use api::{Error, Result, backup::Subject, error::sanitise_message, spec::PodTemplate};
use std::path::{Component, Path, PathBuf};

/// A file or directory in a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumePath {
    pub volume: String,
    /// The path relative to the volume's root. It is not empty and has no `.` or `..` components.
    pub path: String,
}

/// Resolves a user's path to a volume and a path inside that volume. For a backup of a volume, `text` is relative to the volume's
/// root. For a backup of a container or job, `text` is the path as seen inside the container.
pub fn resolve(subject: &Subject, template: Option<&PodTemplate>, text: &str) -> Result<VolumePath> {
    let path = normalized(text)?;
    let (volume, inside) = match (subject, template) {
        (Subject::Volume(name), _) => (name.clone(), path),
        (Subject::Container(_) | Subject::Job(_), Some(template)) => {
            resolve_mount(subject, template, &Path::new("/").join(path))?
        }
        _ => return Err(Error::usage(format!("--path needs a volume, container or job, and not {subject}"))),
    };
    let path = normalized(&inside.to_string_lossy())?.to_string_lossy().into_owned();
    if path.is_empty() {
        return Err(Error::usage(sanitise_message(format!(
            "{text:?} is the whole volume: restore it with --only volume/{volume}"
        ))));
    }
    Ok(VolumePath { volume, path })
}

fn normalized(text: &str) -> Result<PathBuf> {
    let parts = Path::new(text).components();
    if text.contains('\0') || parts.clone().any(|part| part == Component::ParentDir) {
        return Err(Error::usage(sanitise_message(format!("{text:?} is not a plain path: write it without .."))));
    }
    Ok(parts.filter(|part| matches!(part, Component::Normal(_))).collect())
}

fn resolve_mount(subject: &Subject, template: &PodTemplate, path: &Path) -> Result<(String, PathBuf)> {
    let given = template.containers.iter().flat_map(|member| &member.files).find(|file| Path::new(&file.path) == path);
    if let Some((kind, name)) = given.and_then(|file| file.from.resource()) {
        return Err(Error::usage(sanitise_message(format!(
            "{path:?} is {}: restore it with --only {}/{name}",
            kind.with_article(),
            kind.as_str()
        ))));
    }
    // Among equally deep mounts, the one in the pod's first container wins.
    let mounts = template.containers.iter().rev().flat_map(|member| &member.mounts);
    let above = mounts.filter_map(|mount| Some((mount, path.strip_prefix(&mount.target).ok()?)));
    match above.max_by_key(|(mount, _)| Path::new(&mount.target).components().count()) {
        Some((mount, _)) if mount.source.starts_with('/') => {
            Err(Error::not_found(sanitise_message(format!("{path:?} is in the bind mount {}, which is not saved", mount.source))))
        }
        Some((mount, rest)) => Ok((mount.source.clone(), Path::new(mount.subpath.as_deref().unwrap_or_default()).join(rest))),
        None => {
            let error = Error::usage(sanitise_message(format!("{path:?} is in no volume of {subject}")));
            Err(error.hint(match subject {
                Subject::Job(_) => "for an anonymous volume, use --only volume/NAME and the path from its top",
                _ => "for one of its own files, restore the container with --as, and use roost cp",
            }))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{
        Name,
        spec::{ContainerTemplate, ImageRef, Mount},
    };

    #[test]
    fn a_path_belongs_to_the_deepest_mount_above_it() {
        let name = Name::parse("container", "app").unwrap();
        let mut member = ContainerTemplate::new(name.clone(), ImageRef { name: "tiny".into(), digest: None });
        for (source, target, subpath) in [("all", "/srv", None), ("part", "/srv/a/", Some("x/y")), ("/host", "/srv/h", None)] {
            let subpath = subpath.map(str::to_owned);
            member.mounts.push(Mount { source: source.into(), target: target.into(), subpath, ..Mount::default() });
        }
        let (subject, template) = (Subject::Container(name), PodTemplate::new(member));
        let found = |text| resolve(&subject, Some(&template), text).map(|found| format!("{}:{}", found.volume, found.path));
        assert_eq!(found("/srv/ab//./c/").unwrap(), "all:ab/c");
        assert_eq!(found("/srv/a/b").unwrap(), "part:x/y/b");
        assert_eq!(found("/srv/a").unwrap(), "part:x/y");
        for (text, says) in
            [("/srv", "whole volume"), ("/srv/h/f", "bind mount"), ("/srvx", "no volume"), ("/srv/../x", "without")]
        {
            assert!(found(text).unwrap_err().message.contains(says), "{text}");
        }
    }
}
