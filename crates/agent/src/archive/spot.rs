//! Where the files are that `cp` means.

use super::{Root, Source, unpack};
use api::{Result, stream::ArchiveQuery};
use base::root::relative;
use driver::runtime::MountRun;
use serde::{Deserialize, Serialize};
use std::{
    io::Read,
    path::{Path, PathBuf},
};

/// A path in a container. Making one touches none of the container's volumes.
#[derive(Serialize, Deserialize)]
pub struct Spot {
    /// The container's root, as the server sees it.
    pub directory: PathBuf,
    /// Who root inside is on the server.
    pub first: u32,
    /// What would be mounted in that root if the container ran.
    pub mounts: Vec<MountRun>,
    pub query: ArchiveQuery,
}

impl Spot {
    /// Finds what is to be packed.
    pub fn source(&self) -> Result<Source> {
        let (root, path) = self.open()?;
        let found = if self.query.follow { Source::follow(&root, &path) } else { Source::find(&root, &path) };
        found.map(|source| source.called(&self.query.path))
    }

    /// Unpacks an archive there.
    pub fn unpack(&self, archive: impl Read) -> Result<()> {
        let (root, path) = self.open()?;
        unpack(&root, &path, archive)
    }

    fn open(&self) -> Result<(Root, String)> {
        match mounted(&self.mounts, &self.query.path) {
            // Owners there are shifted, if at all, by the mount.
            Some((source, inside)) => Ok((Root::open(&source)?, inside)),
            None => Ok((Root::open(&self.directory)?.mapped(self.first), self.query.path.clone())),
        }
    }
}

/// The directory that a path of a container is mounted from, and the path in there.
fn mounted(mounts: &[MountRun], path: &str) -> Option<(PathBuf, String)> {
    let clean = relative(path);
    let inside = |mount: &MountRun| clean.strip_prefix(relative(&mount.target)).map(Path::to_path_buf).ok();
    let found = mounts.iter().filter(|mount| mount.source.is_dir()).filter_map(|mount| Some((mount, inside(mount)?)));
    // The innermost.
    let (mount, inside) = found.min_by_key(|(_, inside)| inside.components().count())?;
    // What a slash behind a link means is to stay.
    let end = if path.ends_with('/') || path.ends_with("/.") { "/." } else { "" };
    let inside: PathBuf = mount.subpath.iter().flatten().chain(&inside).collect();
    Some((mount.source.clone(), format!("/{}{end}", inside.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_mounted_is_where_it_comes_from() {
        let top = tempfile::tempdir().unwrap();
        let mount = |source: &str, target: &str| {
            std::fs::create_dir_all(top.path().join(source)).unwrap();
            MountRun { subpath: None, source: top.path().join(source), target: target.to_owned(), read_only: false }
        };
        let mounts = [mount("outer", "/srv"), mount("inner", "/srv/data/"), mount("other", "/opt")];
        for (path, place) in [
            ("/srv/file", Some(("outer", "/file"))),
            ("/srv", Some(("outer", "/"))),
            ("srv/.", Some(("outer", "//."))),
            ("/srv/data/a/b", Some(("inner", "/a/b"))),
            ("/srv/../opt/x/", Some(("other", "/x/."))),
            ("/srvs", None),
            ("/", None),
        ] {
            let expected = place.map(|(source, inside)| (top.path().join(source), inside.to_owned()));
            assert_eq!(mounted(&mounts, path), expected, "{path}");
        }
    }
}
