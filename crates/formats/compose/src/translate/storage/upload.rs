//! Reads the project's files, and stores their content in configs and secrets.

use super::below;
use crate::{
    Position,
    translate::{FileInfo, FileKind, Translator, names},
};
use api::{
    Result,
    object::ObjectRef,
    resource::{Config, Kind, Secret},
    spec::Source,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};

/// The maximum size of a text file, in bytes. It is that of a config.
const TEXT_MAX: usize = 1 << 20;
/// The maximum size of any other file, in bytes. A secret holds 1 MiB in Base64.
const BINARY_MAX: usize = 768 << 10;
/// The maximum number of files and directories in an uploaded directory. Each file is an object and a mount.
const ENTRIES_MAX: usize = 1_000;
/// The maximum size of an uploaded directory, in bytes. It has to fit into one request.
const DIRECTORY_MAX: usize = 3 << 20;
/// The number of files and of bytes up to which a mount stays in configs even if the project is too large for one request.
const SMALL: (usize, usize) = (8, 16 << 10);
/// The names that belong to version control or to a file manager. They are never uploaded.
pub const SKIPPED: [&str; 5] = [".git", ".gitignore", ".gitkeep", ".keep", ".DS_Store"];
/// What to do with content that cannot be uploaded.
const ADVICE: &str = "put it into an image with build, or copy it to the server and mount it by its absolute path";

/// A file in an uploaded directory.
pub(super) struct File {
    /// The path inside the directory, starting with a slash.
    pub path: String,
    pub info: FileInfo,
    pub content: Vec<u8>,
}

/// The content of a directory.
#[derive(Default)]
pub(super) struct Tree {
    pub files: Vec<File>,
    /// The paths of the subdirectories, starting with a slash.
    pub directories: Vec<String>,
}

impl File {
    /// Whether a config or a secret can hold the file.
    pub fn fits(&self) -> bool {
        let is_public_text = || self.info.mode & 0o004 != 0 && as_text(&self.content).is_some();
        self.content.len() <= BINARY_MAX || self.content.len() <= TEXT_MAX && is_public_text()
    }
}

impl Tree {
    pub fn is_small(&self) -> bool {
        self.files.len() <= SMALL.0 && self.files.iter().map(|file| file.content.len()).sum::<usize>() <= SMALL.1
    }
}

fn as_text(content: &[u8]) -> Option<&str> {
    std::str::from_utf8(content).ok().filter(|text| !text.contains('\0'))
}

/// Returns the error for a path that can only be uploaded as configs, and does not fit.
pub(super) fn too_large(at: &Position, shown: &str) -> api::Error {
    let (total, each) = (DIRECTORY_MAX >> 20, BINARY_MAX >> 10);
    at.error(format!("{shown} has more than {ENTRIES_MAX} entries or {total} MiB, or a file larger than {each} KiB; {ADVICE}"))
}

/// A directory to upload.
#[derive(Clone, Copy)]
pub(super) struct Directory<'a> {
    pub path: &'a str,
    /// The path without symbolic links.
    pub real_path: &'a str,
}

/// Content to store.
#[derive(Clone, Copy)]
pub(super) struct Upload<'a> {
    /// The name of the content in an error.
    pub file: &'a str,
    pub content: &'a [u8],
    pub at: &'a Position,
}

pub(super) fn read(translator: &Translator, path: &str, at: &Position) -> Result<Vec<u8>> {
    translator.files.read(path).map_err(|error| at.error(format!("cannot read {}: {error}", at.quote(path))))
}

/// Reads a directory, without the subdirectories in `excluded`. A symbolic link is followed only if it stays inside the directory,
/// because Docker would not show the container anything outside it either. Returns `None` if the directory is too large.
pub(super) fn read_tree(translator: &mut Translator, root: Directory, excluded: &[&str], at: &Position) -> Result<Option<Tree>> {
    let (mut tree, mut open) = (Tree::default(), vec![(String::new(), root.real_path.to_owned())]);
    let (mut entries, mut bytes) = (0, 0);
    while let Some((directory, real_directory)) = open.pop() {
        let listed = translator.files.list(&format!("{}{directory}", root.path), ENTRIES_MAX + SKIPPED.len() + 1);
        let names = listed.map_err(|error| {
            at.error(format!("cannot read the directory {}: {error}", at.quote(&format!("{}{directory}", root.path))))
        })?;
        for name in names.iter().filter(|name| !SKIPPED.contains(&name.as_str())) {
            let path = format!("{directory}/{name}");
            let full = format!("{}{path}", root.path);
            entries += 1;
            let is_followed = |info: &FileInfo| {
                below(&info.real_path, root.real_path).is_some() && below(&real_directory, &info.real_path).is_none()
            };
            match translator.files.info(&full).ok().filter(is_followed) {
                _ if excluded.contains(&full.as_str()) => {}
                Some(info) if info.kind == FileKind::Directory => {
                    tree.directories.push(path.clone());
                    open.push((path, info.real_path));
                }
                Some(info) if info.kind == FileKind::File => {
                    let content = read(translator, &full, at)?;
                    bytes += content.len();
                    tree.files.push(File { path, info, content });
                }
                _ => translator
                    .report
                    .note(at, format!("{} is left out: it is a special file, or a link that leads outside", at.quote(&full))),
            }
            if entries > ENTRIES_MAX || bytes > DIRECTORY_MAX {
                return Ok(None);
            }
        }
    }
    Ok(tree.files.iter().all(File::fits).then_some(tree))
}

/// Reads the files at or below `root` that other users may not read. They must stay out of images, which are not encrypted and which
/// a registry token can pull. Links are not followed.
pub(super) fn read_private(translator: &Translator, root: &str, excluded: &[&str], at: &Position) -> Result<Vec<File>> {
    let unreadable = |path: &str, error: std::io::Error| at.error(format!("cannot read {}: {error}", at.quote(path)));
    let mut open = vec![(String::new(), translator.files.info(root).map_err(|error| unreadable(root, error))?)];
    let (mut files, mut bytes) = (Vec::new(), 0);
    while let Some((path, info)) = open.pop() {
        let full = format!("{root}{path}");
        if info.kind == FileKind::Directory {
            for name in translator.files.list(&full, usize::MAX).map_err(|error| unreadable(&full, error))? {
                let child = format!("{full}/{name}");
                let is_wanted = !SKIPPED.contains(&name.as_str()) && !excluded.contains(&child.as_str());
                let is_no_link = |own: &FileInfo| own.real_path == format!("{}/{name}", info.real_path);
                let found = translator.files.info(&child).ok().filter(|own| is_wanted && is_no_link(own));
                open.extend(found.map(|own| (format!("{path}/{name}"), own)));
            }
        } else if info.kind == FileKind::File && info.mode & 0o004 == 0 {
            let file = File { path, info, content: read(translator, &full, at)? };
            bytes += file.content.len();
            if !file.fits() || bytes > DIRECTORY_MAX || files.len() == ENTRIES_MAX {
                let error = at.error(format!("{} is private, and exceeds the limits of encrypted files", at.quote(&full)));
                return Err(error.hint("if it is no secret, let other users read it with chmod o+r"));
            }
            files.push(file);
        }
    }
    Ok(files)
}

/// Stores content under a name that has its digest, so that only its users are replaced when it changes. A config holds only
/// text, so other content is stored as a secret.
pub(super) fn store(translator: &mut Translator, file: &str, content: &[u8], at: &Position) -> Result<Source> {
    if content.is_empty() {
        return Ok(Source::Text(String::new()));
    }
    let name = names::of_content(&translator.stack, file, content)?;
    match as_text(content) {
        Some(text) if text.len() > TEXT_MAX => {
            Err(at.error(format!("the file {} is larger than 1 MiB; {ADVICE}", at.quote(file))))
        }
        Some(text) => {
            translator.add(ObjectRef::new(Kind::Config, &name), &Config { text: text.into() }, at);
            Ok(Source::Config(name))
        }
        None => store_secret(translator, name, Upload { file, content, at }),
    }
}

/// Stores content as the secret with this name.
pub(super) fn store_secret(translator: &mut Translator, name: api::Name, upload: Upload) -> Result<Source> {
    let Upload { file, content, at } = upload;
    if content.len() > BINARY_MAX {
        return Err(at.error(format!("the file {} is larger than {} KiB; {ADVICE}", at.quote(file), BINARY_MAX >> 10)));
    }
    translator.add(ObjectRef::new(Kind::Secret, &name), &Secret { value: Some(STANDARD.encode(content)), sealed: None }, at);
    Ok(Source::Secret(name))
}
