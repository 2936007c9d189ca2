//! Computes, without side effects, which projected files (configs, secrets and inline texts) a container has, where they are
//! stored and which containers to notify of a change.
//!
//! Each file is on a tmpfs on the server and is mounted into the container. [`crate::files::projected_writer`] writes them.

use driver::runtime::MountRun;
use model::{
    assignment::ProjectedContent,
    collections::CollectMap as _,
    path::segment,
    spec::{BundleRef, ContainerTemplate, OnChange, PodTemplate},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// The versions of a pod's projected files, keyed by their config or secret as in [`model::assignment::Assignment::given`].
pub type FileVersions = BTreeMap<String, u64>;

/// The version that is recorded for a projected file while it is being updated. It is then uncertain whether the file was written
/// and the container notified.
const UNKNOWN: u64 = u64::MAX;

fn source_keys(container: &ContainerTemplate) -> impl Iterator<Item = String> {
    container.files.iter().filter_map(|file| file.from.key())
}

/// Returns the versions of the projected files and bundles that a pod should have now.
pub fn versions(template: &PodTemplate, given: &BTreeMap<String, ProjectedContent>) -> FileVersions {
    let all = template.containers.iter().flat_map(source_keys).chain(template.bundles().map(BundleRef::key));
    all.filter_map(|key| given.get(&key).map(|given| (key, given.version))).collect_map()
}

/// Returns the versions to record while a pod's files are being updated from `had` to `has`. Each file that changes gets
/// [`UNKNOWN`].
pub fn in_progress_versions(had: &FileVersions, has: &FileVersions) -> FileVersions {
    let version = |key: &String| had.get(key).filter(|old| has.get(key) == Some(old)).copied().unwrap_or(UNKNOWN);
    had.keys().chain(has.keys()).map(|key| (key.clone(), version(key))).collect_map()
}

/// Filters the versions in `had` down to the files that restart the pod when they change.
pub fn restart_versions(template: &PodTemplate, had: &FileVersions) -> FileVersions {
    let all = template.containers.iter().filter(|container| container.on_change == OnChange::Restart).flat_map(source_keys);
    all.filter_map(|key| had.get(&key).map(|version| (key, *version))).collect_map()
}

/// Returns the containers to notify when the pod's files change from the versions `had` to `has`.
pub fn containers_to_notify<'a>(template: &'a PodTemplate, had: &FileVersions, has: &FileVersions) -> Vec<&'a ContainerTemplate> {
    let changed = |container: &&ContainerTemplate| source_keys(container).any(|key| had.get(&key) != has.get(&key));
    template.containers.iter().filter(changed).collect()
}

/// Returns the mounts for a container's projected files. A projected directory is mounted as a whole, and every other file
/// individually.
pub fn mounts(container: &ContainerTemplate, directory: &Path) -> Vec<MountRun> {
    let own = directory.join(container.name.as_str());
    let alone =
        container.files.iter().map(|file| file.path.as_str()).filter(|path| split_projected_dir(container, path).is_none());
    let mount =
        |path: &str| MountRun { subpath: None, source: own.join(segment(path)), target: path.to_owned(), read_only: true };
    container.folders.iter().map(String::as_str).chain(alone).map(mount).collect()
}

/// Returns the host path of a projected file.
pub fn host_path(container: &ContainerTemplate, directory: &Path, path: &str) -> PathBuf {
    let own = directory.join(container.name.as_str());
    match split_projected_dir(container, path) {
        Some((folder, name)) => own.join(segment(folder)).join(name),
        None => own.join(segment(path)),
    }
}

fn split_projected_dir<'p>(container: &ContainerTemplate, path: &'p str) -> Option<(&'p str, &'p str)> {
    path.rsplit_once('/').filter(|(above, _)| container.folders.iter().any(|folder| folder == above))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use model::{
        assignment::ProjectedText,
        spec::{OnChange, ProjectedFile, Source},
    };

    fn file(path: &str, from: Source) -> ProjectedFile {
        ProjectedFile { path: path.to_owned(), from, mode: 0o444, uid: 0, gid: 0 }
    }

    #[test]
    fn only_containers_with_a_changed_file_are_notified() {
        let (web, db) = (Source::Config(testing::name("web")), Source::Secret(testing::name("db")));
        let mut template = testing::template();
        let other =
            ContainerTemplate { files: vec![file("/db", db)], on_change: OnChange::Restart, ..testing::container("other") };
        template.containers[0].files = vec![file("/a", Source::Text("a".to_owned())), file("/web", web)];
        template.containers.push(other);
        let given = |web: u64, db: u64| {
            let one = |key: &str, version| (key.to_owned(), ProjectedContent { version, text: ProjectedText::Plain("".into()) });
            BTreeMap::from([one("config/web", web), one("secret/db", db), one("config/other", 9)])
        };
        let had = versions(&template, &given(1, 1));
        assert_eq!(had, FileVersions::from([("config/web".to_owned(), 1), ("secret/db".to_owned(), 1)]));
        let notified = |web, db| -> Vec<String> {
            let has = versions(&template, &given(web, db));
            containers_to_notify(&template, &had, &has).into_iter().map(|container| container.name.to_string()).collect()
        };
        assert_eq!((notified(1, 1), notified(2, 1), notified(1, 2)), (vec![], vec!["main".to_owned()], vec!["other".to_owned()]));
    }

    #[test]
    fn files_in_a_projected_directory_share_one_mount() {
        let text = |path: &str| file(path, Source::Text(String::new()));
        let mut container = testing::container("main");
        (container.files, container.folders) =
            (vec![text("/etc/a"), text("/etc/sites/b"), text("/etc/sites/c/d")], vec!["/etc/sites".to_owned()]);
        let top = Path::new("/g/i1");
        let mounted: Vec<_> = mounts(&container, top).into_iter().map(|mount| (mount.source, mount.target)).collect();
        let at = |source: &str, target: &str| (top.join("main").join(source), target.to_owned());
        assert_eq!(
            mounted,
            [at("%2Fetc%2Fsites", "/etc/sites"), at("%2Fetc%2Fa", "/etc/a"), at("%2Fetc%2Fsites%2Fc%2Fd", "/etc/sites/c/d")]
        );
        assert_eq!(host_path(&container, top, "/etc/sites/b"), top.join("main/%2Fetc%2Fsites/b"));
        assert_eq!(host_path(&container, top, "/etc/a"), top.join("main/%2Fetc%2Fa"));
    }
}
