//! Reads what a folder or a commit says about its application: the processes, the dependencies, and how to build it.

mod build_file;
mod common;
pub(crate) mod dependencies;
mod node;
mod processes;
mod python;
pub(crate) mod shell;
#[cfg(test)]
mod tests;

pub use build_file::{BUILD_FILES, BuildFile, Ignore};
pub use processes::{Processes, Task};

use std::collections::BTreeMap;

/// The texts of the files that describe a source, by path. A file of [`MARKER_FILES`] has an empty text.
pub type Files = BTreeMap<String, String>;

/// The largest file whose text is read.
pub const FILE_BYTES_MAX: u64 = 1 << 20;

/// The files, beside those that declare dependencies, whose texts describe a source.
const TEXT_FILES: [&str; 11] = [
    ".dockerignore",
    ".node-version",
    ".nvmrc",
    ".python-version",
    "Containerfile",
    "Containerfile.dockerignore",
    "Dockerfile",
    "Dockerfile.dockerignore",
    "Procfile",
    "app.json",
    "runtime.txt",
];

/// The files of which only the presence counts.
pub const MARKER_FILES: [&str; 17] = [
    ".env",
    ".npmrc",
    "Pipfile.lock",
    "app.py",
    "dist/index.html",
    "index.html",
    "index.js",
    "main.py",
    "manage.py",
    "npm-shrinkwrap.json",
    "package-lock.json",
    "pnpm-lock.yaml",
    "poetry.lock",
    "public/index.html",
    "server.js",
    "uv.lock",
    "yarn.lock",
];

/// Returns the paths of the files whose texts belong in [`Files`].
pub fn text_files() -> impl Iterator<Item = &'static str> {
    TEXT_FILES.into_iter().chain(dependencies::DEPENDENCY_FILES)
}

/// Whether the application cannot be deployed as its owner means it if this file is unreadable. The others only give hints.
pub fn is_essential(path: &str) -> bool {
    TEXT_FILES.contains(&path)
}
