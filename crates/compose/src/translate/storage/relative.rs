//! Translates a mount of a relative path into uploaded files, a volume, or both.

use super::{
    SharedPaths, VolumeSettings, add_volume, below,
    layout::Layout,
    path_in_name,
    request::{Origin, Request},
    upload::{self, Directory, File, Tree, Upload},
};
use crate::translate::{FileKind, Translator, given, names};
use api::{
    Result,
    primitives::name::NAME_MAX,
    spec::{Mount, ProjectedFile},
};
use std::io::ErrorKind;

/// A requested mount of a relative path.
#[derive(Clone, Copy)]
pub(super) struct Bind<'a> {
    pub request: &'a Request<'a>,
    /// The absolute form of the path.
    pub path: &'a str,
    /// Whether the path may be missing.
    pub create: bool,
}

/// Returns a path as it would be written in the project's directory. The result is the same wherever the project is checked out.
fn relative_form(translator: &Translator, path: &str) -> String {
    let parts = |path: &str| path.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect::<Vec<_>>();
    let (from, to) = (parts(&translator.project.directory), parts(path));
    let common = from.iter().zip(&to).take_while(|(one, other)| one == other).count();
    let up = std::iter::repeat_n("..", from.len() - common);
    up.chain(to[common..].iter().map(String::as_str)).collect::<Vec<_>>().join("/")
}

/// Returns the written directory whose volume holds `path`. That is the outermost one, except that a mount of the whole project
/// does not take over the volumes of the directories in it.
fn volume_root<'p>(translator: &Translator, path: &str, paths: &'p SharedPaths) -> Option<&'p str> {
    let holds =
        |root: &&String| *root == path || below(path, root).is_some() && below(&translator.project.directory, root).is_none();
    paths.written.iter().find(holds).map(String::as_str)
}

/// Returns the directories below `path` that have volumes of their own.
fn nested_roots<'p>(translator: &Translator, path: &str, paths: &'p SharedPaths) -> Vec<&'p str> {
    let inside = paths.written.iter().map(String::as_str).filter(|root| *root != path && below(root, path).is_some());
    inside.filter(|root| volume_root(translator, root, paths) == Some(*root)).collect()
}

/// Returns the mounts that show a service what other services write below one of its directories.
pub(super) fn nested_volumes<'a>(translator: &Translator, request: &Request<'a>, paths: &SharedPaths) -> Vec<Request<'a>> {
    let Origin::Relative { path, .. } = &request.origin else { return Vec::new() };
    let nested = |root: &str| Request {
        origin: Origin::Relative { path: root.to_owned(), create: true },
        target: format!("{}{}", request.target, below(root, path).unwrap_or_default()),
        ..request.clone()
    };
    nested_roots(translator, path, paths).into_iter().map(nested).collect()
}

/// Adds the mount of a relative path.
pub(super) fn mount(translator: &mut Translator, bind: Bind, paths: &SharedPaths, layout: &mut Layout) -> Result<()> {
    let Bind { request, path, create } = bind;
    let (at, root) = (request.at, volume_root(translator, path, paths));
    let shown = at.quote(&format!("./{}", relative_form(translator, path)));
    let tree = match translator.files.info(path) {
        Err(error) if error.kind() == ErrorKind::NotFound && create => {
            if root.is_none() {
                translator.report.note(at, format!("{shown} does not exist, so an empty directory is mounted"));
            }
            Tree::default()
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let hint = "create it, or set bind.create_host_path to true";
            return Err(at.error(format!("cannot mount {shown}: {error}")).hint(hint));
        }
        Err(error) => return Err(at.error(format!("cannot mount {shown}: {error}"))),
        Ok(info) if info.kind == FileKind::Directory => {
            let excluded = nested_roots(translator, path, paths);
            upload::read_tree(translator, Directory { path, real_path: &info.real_path }, &excluded, at)?
        }
        Ok(info) if info.kind == FileKind::File => {
            if !request.read_only {
                translator.report.note(at, format!("{shown} is uploaded, and is read-only in the container"));
            }
            let file = File { path: String::new(), info, content: upload::read(translator, path, at)? };
            return project_file(translator, bind, &file, layout);
        }
        Ok(_) => {
            return Err(
                at.error(format!("{shown} is a special file, which cannot be uploaded; use its absolute path on the server"))
            );
        }
    };
    if let Some(root) = root {
        let mount = mount_volume(translator, bind, root, !tree.files.is_empty())?;
        let files = if tree.files.is_empty() { "" } else { "; its files are uploaded, and are read-only in the container" };
        translator.report.note(at, format!("{shown} is written to, so it becomes the volume {}{files}", mount.source));
        // The files need mount points, which cannot be created in a read-only mount.
        let has_mount_points = !tree.files.is_empty() || !nested_roots(translator, path, paths).is_empty();
        if request.read_only && has_mount_points {
            translator.report.note(at, format!("{shown} is mounted writable, because files are mounted on top of its volume"));
        }
        layout.mounts.push(Mount { read_only: request.read_only && !has_mount_points, ..mount });
    } else {
        layout.roots.insert(request.target.clone());
        layout.directories.insert(request.target.clone());
        layout.directories.extend(tree.directories.iter().map(|directory| format!("{}{directory}", request.target)));
    }
    tree.files.iter().try_for_each(|file| project_file(translator, bind, file, layout))
}

/// Adds the volume of the written directory `root`, and returns the mount of the bound path in it.
fn mount_volume(translator: &mut Translator, bind: Bind, root: &str, has_files: bool) -> Result<Mount> {
    let Bind { request, path, .. } = bind;
    let name = match (&translator.project.model.name, relative_form(translator, root)) {
        (project, form) if form.is_empty() => format!("{project}_dir"),
        (project, form) => format!("{project}_dir_{}", path_in_name(&form)),
    };
    // An empty directory takes its owner and its first files from the image, as any new volume does. A directory with files must
    // hide those of the image, and its writer may be any user.
    let settings = VolumeSettings { mode: has_files.then_some(0o777), ..VolumeSettings::default() };
    Ok(Mount {
        source: add_volume(translator, name, &settings, request.at)?,
        target: request.target.clone(),
        subpath: below(path, root).and_then(|rest| given(rest.trim_start_matches('/'))),
        no_copy: has_files,
        ..Mount::default()
    })
}

/// Uploads a file that is at or below the bound path. A file that other users may not read is treated as a secret: it is
/// stored encrypted, its name tells nothing about its content, and it keeps its owner.
fn project_file(translator: &mut Translator, bind: Bind, file: &File, layout: &mut Layout) -> Result<()> {
    let Bind { request, path, .. } = bind;
    let (local, target, info) = (format!("{path}{}", file.path), format!("{}{}", request.target, file.path), &file.info);
    let base_name = local.rsplit('/').next().unwrap_or_default();
    let projected = if info.mode & 0o004 == 0 && !file.content.is_empty() {
        let name = names::unique(&format!("{}-{}", translator.stack, relative_form(translator, &local)), NAME_MAX)?;
        layout.has_mutable_files = true;
        let from = upload::store_secret(translator, name, Upload { file: base_name, content: &file.content, at: request.at })?;
        ProjectedFile { path: target.clone(), from, mode: info.mode & 0o550, uid: info.uid, gid: info.gid }
    } else {
        let from = upload::store(translator, base_name, &file.content, request.at)?;
        ProjectedFile { path: target.clone(), from, mode: if info.mode & 0o111 == 0 { 0o444 } else { 0o555 }, uid: 0, gid: 0 }
    };
    layout.files.insert(target, projected);
    Ok(())
}
