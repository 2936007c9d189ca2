//! Finds and reads the files that `-f` names, and tells stack files from Compose files.

use crate::input;
use api::{Error, Name, Result, primitives::text, stack::StackSource};
use compose::limits::{FILE_BYTES_MAX, FILES_MAX, TEXT_BYTES_MAX};
use manifest::{Entry, File, Format, Host, Naming};
use std::{
    env, fs,
    io::{self, Read as _},
    os::unix::{ffi::OsStringExt as _, fs::PermissionsExt as _},
    path::{Path, PathBuf},
};

/// The names of a Compose file and of its override file, each in Docker Compose's order of preference.
const COMPOSE_NAMES: [[&str; 4]; 2] = [
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"],
    ["compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"],
];

/// The objects of Roost or Kubernetes files.
pub struct StackFiles {
    pub stack: manifest::Stack,
    /// The files themselves, unless they are too large to be kept.
    pub source: Option<StackSource>,
}

/// The content of the files.
pub enum Input {
    Stack(StackFiles),
    /// The paths of Compose files.
    Compose(Vec<String>),
    /// A Compose file that came from standard input or a pipe, and so cannot be read again.
    ComposeText(String),
}

/// This machine's files and environment variables.
struct Disk;

impl Host for Disk {
    fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        fs::File::open(path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn entry(&self, path: &str) -> io::Result<Entry> {
        let metadata = fs::metadata(path)?;
        if metadata.is_file() {
            return Ok(Entry::File { is_executable: metadata.permissions().mode() & 0o100 != 0 });
        }
        if !metadata.is_dir() {
            return Err(io::Error::other("it is neither a regular file nor a directory"));
        }
        names_in(path).map(Entry::Directory)
    }

    fn variable(&self, name: &str) -> Option<Vec<u8>> {
        env::var_os(name).map(|value| value.into_vec())
    }
}

fn names_in(directory: &str) -> io::Result<Vec<String>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Reads the files and directories of `-f`. `name` is the value of `--stack`.
pub fn read(arguments: &[String], name: Option<&Name>) -> Result<Input> {
    let paths = arguments.iter().map(String::as_str).map(expand).collect::<Result<Vec<_>>>()?.concat();
    let (mut files, mut size, mut is_compose) = (Vec::new(), 0, false);
    for path in &paths {
        let file = read_file(path)?;
        size += file.text.len();
        if size > TEXT_BYTES_MAX || files.len() == FILES_MAX {
            let most = TEXT_BYTES_MAX >> 20;
            return Err(Error::failed(format!("a stack has at most {FILES_MAX} files, with {most} MiB together")));
        }
        is_compose |= manifest::detect_format(&file.text, &file.name)? == Format::Compose;
        files.push(file);
    }
    if !is_compose {
        let directory = files.first().map(|file| directory_name(&file.directory)).unwrap_or_default();
        let stack = manifest::load(&files, Naming { given: name, directory: &directory }, &Disk)?;
        let source = StackSource::of_files(files.into_iter().map(|file| (file.name, file.text)).collect());
        return Ok(Input::Stack(StackFiles { stack, source }));
    }
    match files.pop() {
        _ if !paths.iter().any(|path| is_stream(path)) => Ok(Input::Compose(paths)),
        Some(file) if files.is_empty() => Ok(Input::ComposeText(file.text)),
        _ => {
            Err(Error::usage("a Compose file from standard input cannot be merged with others here").hint("use roost compose up"))
        }
    }
}

/// Whether a path can be read only once, like standard input or the pipe of a process substitution.
fn is_stream(path: &str) -> bool {
    path == "-" || !Path::new(path).is_file()
}

fn read_file(path: &str) -> Result<File> {
    let name = input::name(path);
    // Invalid files have the exit code 1, whatever the cause.
    let failed = |error: Error| if error.kind == api::Kind::Usage { Error { kind: api::Kind::Failed, ..error } } else { error };
    let text = input::bytes(path).and_then(|bytes| text::decode(&bytes, &name)).map_err(failed)?;
    let parent = Path::new(path).parent().and_then(Path::to_str).filter(|parent| !parent.is_empty() && !is_stream(path));
    Ok(File { name, directory: parent.unwrap_or(".").to_owned(), text })
}

/// Whether a file looks like a Kubernetes manifest. It is not parsed, so that an invalid one is reported and not left out.
fn resembles_manifest(path: &str) -> bool {
    !is_stream(path) && read_file(path).is_ok_and(|file| file.text.contains("apiVersion") && file.text.contains("kind"))
}

/// Returns the files of a directory, or else the argument itself.
fn expand(argument: &str) -> Result<Vec<String>> {
    let directory = Path::new(argument);
    if argument == "-" || !directory.is_dir() {
        return Ok(vec![argument.to_owned()]);
    }
    let path = |name: &str| directory.join(name).to_string_lossy().into_owned();
    let [main, overrides] = COMPOSE_NAMES.map(|names| names.into_iter().map(path).find(|path| Path::new(path).is_file()));
    if main.is_some() {
        return Ok(main.into_iter().chain(overrides).collect());
    }
    let names = names_in(argument).map_err(|error| input::read_error(argument, &error))?;
    let is_yaml = |name: &&str| !name.starts_with('.') && [".yaml", ".yml"].iter().any(|end| name.to_lowercase().ends_with(end));
    let mut files: Vec<String> = names.iter().map(String::as_str).filter(is_yaml).map(path).collect();
    files.retain(|file| !Path::new(file).is_dir());
    // Other JSON files, and all of those beside stack files, are content to mount.
    let json = names.iter().filter(|name| !name.starts_with('.') && name.to_lowercase().ends_with(".json"));
    let manifests: Vec<String> = json.map(|name| path(name)).filter(|file| resembles_manifest(file)).collect();
    if !manifests.is_empty() && (files.is_empty() || files.iter().any(|file| resembles_manifest(file))) {
        files.extend(manifests);
    }
    files.sort_unstable();
    if files.is_empty() {
        return Err(Error::not_found(format!("the directory {argument} has no *.yaml or *.yml files, so nothing was changed")));
    }
    Ok(files)
}

/// Returns the name of a directory. A symbolic link keeps its own name, so that `current -> release-7` always names one stack.
fn directory_name(directory: &str) -> String {
    let physical = fs::canonicalize(directory).ok();
    let logical = env::var_os("PWD").map(PathBuf::from).filter(|shell| fs::canonicalize(shell).ok() == physical);
    let mut found = [Some(PathBuf::from(directory)), logical, physical].into_iter().flatten();
    found.find_map(|path| Some(path.file_name()?.to_string_lossy().into_owned())).unwrap_or_default()
}
