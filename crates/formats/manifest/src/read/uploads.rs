//! Replaces mounts of relative paths, which exist only beside the stack file, by objects that every server can reach.
//!
//! A file becomes a config that is named by its content, so a changed file changes the templates of its users and of nothing else.

use super::content::{Sources, read_error};
use crate::{
    host::{Entry, is_relative, join},
    pods::take_list,
};
use api::{
    Name, Result,
    object::{ObjectKind, ObjectRef},
    resource::Kind,
    stack::StackObject,
    volume::request::NewVolume,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use compose::{Position, yaml::Node};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::{collections::BTreeMap, io};

/// The maximum number of files and directories below a mounted directory. Each file becomes an object of the stack.
const ENTRIES_MAX: usize = 256;
/// The number of bytes of a file's SHA-256 in its config's name.
const DIGEST_BYTES: usize = 8;
/// The maximum length of the stack's name and of the file's name within a config's name, which has at most 63 characters.
const NAME_PART_MAX: usize = 22;
/// The permissions of an uploaded file that is executable.
const EXECUTABLE_MODE: u32 = 0o555;

/// The objects that stand for a stack's relative paths.
pub struct Uploads<'a> {
    stack: &'a Name,
    pub objects: BTreeMap<ObjectRef, StackObject>,
    /// One line for each directory that became a volume.
    pub notes: Vec<String>,
}

/// Reduces text to a name of at most `length` characters, which may be empty.
pub fn reduce_to_name(text: &str, length: usize) -> String {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let name: String = words.collect::<Vec<_>>().join("-").to_ascii_lowercase().chars().take(length).collect();
    name.trim_end_matches('-').to_owned()
}

fn last_component(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

impl<'a> Uploads<'a> {
    pub const fn new(stack: &'a Name) -> Self {
        Self { stack, objects: BTreeMap::new(), notes: Vec::new() }
    }

    /// Replaces the relative mounts in the JSON of a container. `node` is where the container is written.
    pub fn replace_mounts(&mut self, container: &mut Value, node: &Node, sources: &mut Sources) -> Result<()> {
        let (mut mounts, mut files) = (Vec::new(), take_list(container, "files"));
        for (index, mut mount) in take_list(container, "mounts").into_iter().enumerate() {
            let Some(source) = mount["source"].as_str().filter(|source| is_relative(source)).map(str::to_owned) else {
                mounts.push(mount);
                continue;
            };
            let (at, path) = (node.position(&["mounts", &index.to_string()]), join(sources.directory, &source));
            // Git keeps no empty directories, so a missing path without an extension is a directory for data.
            let is_directory = match sources.host.entry(&path) {
                Ok(entry) => matches!(entry, Entry::Directory(_)),
                Err(error) => error.kind() == io::ErrorKind::NotFound && !last_component(&path).contains('.'),
            };
            if is_directory && mount["read_only"] != true {
                mount["source"] = self.add_volume(&source, at).into();
                mounts.push(mount);
            } else {
                files.extend(self.upload(path, mount["target"].as_str().unwrap_or_default(), at, sources)?);
            }
        }
        (container["mounts"], container["files"]) = (Value::Array(mounts), Value::Array(files));
        Ok(())
    }

    fn add(&mut self, object: StackObject, at: &Position) -> bool {
        self.objects.insert(object.reference(), StackObject { source: Some(at.to_string()), ..object }).is_none()
    }

    fn add_volume(&mut self, source: &str, at: &Position) -> String {
        let path = join(".", source);
        let plain = reduce_to_name(&path, api::primitives::name::NAME_MAX);
        // Two directories must never share a volume, so a path that is no name itself adds its digest.
        let name = match plain.as_str() {
            same if same == path => format!("{}-{plain}", self.stack),
            "" => format!("{}-{}", self.stack, digest(path.as_bytes())),
            _ => format!("{}-{plain}-{}", self.stack, digest(path.as_bytes())),
        };
        let mut spec = json!(NewVolume::default());
        crate::pods::take(&mut spec, "name");
        if self.add(StackObject::new(ObjectKind::Volume, &name, spec), at) {
            let what = format!("the writable directory {} becomes the volume {name}", at.quote(source));
            self.notes.push(format!("{at}: {what}; its files are not uploaded unless it is mounted with :ro"));
        }
        name
    }

    /// Adds a file, or each file below a directory, and returns the projected files that show them at `target`.
    fn upload(&mut self, path: String, target: &str, at: &Position, sources: &mut Sources) -> Result<Vec<Value>> {
        let (mut open, mut files, mut entries) = (vec![(path, target.trim_end_matches('/').to_owned())], Vec::new(), 0);
        while let Some((path, target)) = open.pop() {
            sources.budget.add_value(path.len(), at)?;
            match sources.host.entry(&path).map_err(|error| read_error(&path, &error, at))? {
                Entry::File { is_executable } => {
                    let mut file = json!({"path": target, "from": self.add_content(&path, sources.read(&path, at)?, at)});
                    if is_executable {
                        file["mode"] = EXECUTABLE_MODE.into();
                    }
                    files.push(file);
                }
                Entry::Directory(mut names) => {
                    entries += names.len();
                    names.sort_unstable();
                    open.extend(names.iter().rev().map(|name| (join(&path, name), format!("{target}/{name}"))));
                }
            }
            if entries > ENTRIES_MAX {
                let error = at.error(format!("the directory has more than {ENTRIES_MAX} files and directories"));
                return Err(error.hint("put them into an image or a volume"));
            }
        }
        if files.is_empty() { Err(at.error("the directory has no files to upload")) } else { Ok(files) }
    }

    /// Adds a file's content, and returns the source of a projected file. Configs hold only text, so other files become secrets.
    fn add_content(&mut self, path: &str, bytes: Vec<u8>, at: &Position) -> Value {
        let [stack, file] = [self.stack.as_str(), last_component(path)].map(|part| reduce_to_name(part, NAME_PART_MAX));
        // The digest includes the stack's whole name, so that no two stacks claim the same config.
        let digest = digest(&[self.stack.as_str().as_bytes(), b"/".as_slice(), bytes.as_slice()].concat());
        let name = reduce_to_name(&format!("{stack}-{file}-{digest}"), api::primitives::name::NAME_MAX);
        let (kind, spec) = match String::from_utf8(bytes) {
            Ok(text) => (Kind::Config, json!({"text": text})),
            Err(other) => (Kind::Secret, json!({"value": STANDARD.encode(other.as_bytes())})),
        };
        self.add(StackObject::new(kind, &name, spec), at);
        json!({kind.as_str(): name})
    }
}

fn digest(bytes: &[u8]) -> String {
    hex::encode(&Sha256::digest(bytes)[..DIGEST_BYTES])
}
