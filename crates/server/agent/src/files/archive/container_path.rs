//! Locates the files that a `cp` request refers to, including those in volumes.

use super::{Root, Source, mounts::Mounts, unpack::unpack_with};
use base::rooted_dir::relative;
use driver::runtime::MountRun;
use model::{Error, Result, stream::ArchiveQuery};
use serde::{Deserialize, Serialize};
use std::{io::Read, path::PathBuf};

/// A path in a container, with what is needed to resolve it. Creating this value does not access the container's volumes.
#[derive(Serialize, Deserialize)]
pub struct ContainerPath {
    /// The host path of the container's root directory.
    pub directory: PathBuf,
    /// The host id of the container's root user.
    pub first: u32,
    /// The mounts that the container would have if it were running.
    pub mounts: Vec<MountRun>,
    pub query: ArchiveQuery,
}

impl ContainerPath {
    /// Locates the file or directory to pack, including the volumes mounted below it.
    pub fn source(&self) -> Result<Source> {
        let (own, asked) = (self.root()?, &self.query.path);
        let mounts = Mounts::new(&own, &self.mounts);
        let find =
            |root: &Root, path: &str| if self.query.follow { Source::follow(root, path) } else { Source::find(root, path) };
        let mut source = match find_in_mount(&mounts, asked) {
            // Files in a volume are stored with the owner ids that the container sees, so no id offset is needed. The mount
            // applies any id mapping.
            Some((directory, inside)) => find(&Root::open(&directory)?, &inside)?,
            None => find(&own, asked)?,
        }
        .with_name(if self.query.contents { "/" } else { asked });
        if !self.query.own && source.is_directory() {
            for (place, mount) in mounts.below(&relative(asked)) {
                let subpath = mount.subpath.clone().unwrap_or_default();
                match Source::follow(&Root::open(&mount.source)?, &format!("/{}", subpath.display())) {
                    // The mount's subpath does not exist until the container's first start.
                    Err(error) if error.kind == model::Kind::NotFound => {}
                    found => source.mount(&place, found?),
                }
            }
        }
        Ok(source)
    }

    /// Unpacks an archive at this path. Each entry is written to the volume in which the container will see it. The archive
    /// may be compressed with gzip.
    pub fn unpack(&self, mut archive: impl Read) -> Result<()> {
        const GZIP: [u8; 2] = [0x1f, 0x8b];
        let mut start = Vec::new();
        let read = archive.by_ref().take(2).read_to_end(&mut start);
        read.map_err(|error| Error::usage(format!("the archive cannot be read: {error}")))?;
        let mut whole = start.as_slice().chain(archive);
        let archive: &mut dyn Read = if start == GZIP { &mut flate2::read::MultiGzDecoder::new(whole) } else { &mut whole };
        unpack_with(&self.root()?, Some(self.mounts.as_slice()), &self.query.path, archive)
    }

    fn root(&self) -> Result<Root> {
        Ok(Root::open(&self.directory)?.with_root_id(self.first))
    }
}

/// If `path` is inside a mounted directory, returns that mount's source and the path inside it.
fn find_in_mount(mounts: &Mounts<'_>, path: &str) -> Option<(PathBuf, String)> {
    let (mount, inside) = mounts.find(&relative(path)).filter(|(mount, _)| mount.source.is_dir())?;
    // Keep a trailing slash, because it means that a symbolic link at the end of the path is followed.
    let end = if path.ends_with('/') || path.ends_with("/.") { "/." } else { "" };
    Some((mount.source.clone(), format!("/{}{end}", inside.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounted_paths_resolve_to_the_mount_source() {
        let top = tempfile::tempdir().unwrap();
        let mount = |source: &str, target: &str| {
            std::fs::create_dir_all(top.path().join(source)).unwrap();
            MountRun { subpath: None, source: top.path().join(source), target: target.to_owned(), read_only: false }
        };
        let mounts = [mount("outer", "/srv"), mount("inner", "/srv/data/"), mount("other", "/opt")];
        std::fs::create_dir_all(top.path().join("root/srv")).unwrap();
        std::os::unix::fs::symlink("/srv", top.path().join("root/link")).unwrap();
        let root = Root::open(&top.path().join("root")).unwrap();
        for (path, place) in [
            ("/srv/file", Some(("outer", "/file"))),
            ("/srv", Some(("outer", "/"))),
            ("srv/.", Some(("outer", "//."))),
            ("/srv/data/a/b", Some(("inner", "/a/b"))),
            ("/link/data/a", Some(("inner", "/a"))),
            ("/srv/../opt/x/", Some(("other", "/x/."))),
            ("/srvs", None),
            ("/", None),
        ] {
            let expected = place.map(|(source, inside)| (top.path().join(source), inside.to_owned()));
            assert_eq!(find_in_mount(&Mounts::new(&root, &mounts), path), expected, "{path}");
        }
    }
}
