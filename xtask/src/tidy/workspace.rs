//! Reads the workspace from disk: its packages, their manifests and their sources.

use super::{FileError, Finding, Result, source::Source};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};
use toml::Table;

/// The maximum directory depth that is searched for sources.
const MAX_DEPTH: usize = 16;
/// The directories of a package that contain sources.
const SOURCE_DIRECTORIES: [&str; 4] = ["src", "tests", "benches", "examples"];

/// A package of the workspace.
pub struct Package {
    /// The name under which other crates import this package.
    pub name: String,
    /// The package's directory, such as `crates/core/api`.
    pub directory: String,
    /// The manifest's path, such as `crates/core/api/Cargo.toml`.
    pub manifest_path: String,
    /// The manifest's text, used to find line numbers.
    pub manifest_text: String,
    pub manifest: Table,
}

/// All the files that the rules check. All paths are relative to the workspace root.
pub struct Workspace {
    /// The packages in the groups below `crates`, sorted by directory, followed by `xtask`.
    pub packages: Vec<Package>,
    /// The source files that parsed successfully, keyed by path.
    pub sources: BTreeMap<String, Source>,
    /// A finding for each source file that failed to parse.
    pub syntax_errors: Vec<Finding>,
    /// The parsed root `Cargo.toml`.
    pub manifest: Table,
    /// The text of the root `Cargo.toml`.
    pub manifest_text: String,
    /// The text of `ARCHITECTURE.md`, if the file exists.
    pub architecture: Option<String>,
    /// The text of `docs/reference/dependencies.md`, if the file exists.
    pub dependencies: Option<String>,
}

impl Workspace {
    pub fn read(root: &Path) -> Result<Self> {
        let manifest_text = read_text(&root.join("Cargo.toml"))?;
        let mut workspace = Self {
            packages: read_packages(root)?,
            sources: BTreeMap::new(),
            syntax_errors: Vec::new(),
            manifest: parse_table(&root.join("Cargo.toml"), &manifest_text)?,
            manifest_text,
            architecture: read_optional(&root.join("ARCHITECTURE.md"))?,
            dependencies: read_optional(&root.join("docs/reference/dependencies.md"))?,
        };
        workspace.read_sources(root)?;
        Ok(workspace)
    }

    fn read_sources(&mut self, root: &Path) -> Result<()> {
        let mut paths = Vec::new();
        for package in &self.packages {
            for directory in SOURCE_DIRECTORIES {
                rust_files(&root.join(&package.directory).join(directory), MAX_DEPTH, &mut paths)?;
            }
        }
        for path in paths {
            let name = relative(root, &path);
            match Source::parse(&name, read_text(&path)?) {
                Ok(source) => drop(self.sources.insert(name, source)),
                Err(finding) => self.syntax_errors.push(finding),
            }
        }
        Ok(())
    }

    /// Returns the source files below a package's `src` directory.
    pub fn sources_of<'a>(&'a self, package: &Package) -> impl Iterator<Item = (&'a String, &'a Source)> {
        let prefix = format!("{}/src/", package.directory);
        self.sources.iter().filter(move |(path, _)| path.starts_with(&prefix))
    }
}

fn read_packages(root: &Path) -> Result<Vec<Package>> {
    let mut directories = Vec::new();
    for group in entries(&root.join("crates"))?.iter().filter(|group| group.is_dir()) {
        directories.extend(entries(group)?);
    }
    directories.push(root.join("xtask"));
    directories.retain(|directory| directory.join("Cargo.toml").is_file());
    directories.iter().map(|directory| read_package(root, directory)).collect()
}

fn read_package(root: &Path, directory: &Path) -> Result<Package> {
    let path = directory.join("Cargo.toml");
    let manifest_text = read_text(&path)?;
    let manifest = parse_table(&path, &manifest_text)?;
    let named = |part: &str| manifest.get(part)?.get("name")?.as_str();
    // Prefer the library's name, which can be shorter than the package's globally unique name.
    let name = named("lib").or_else(|| named("package"));
    let name = name.ok_or_else(|| FileError::new(&path, "has no package name"))?.to_owned();
    Ok(Package { name, directory: relative(root, directory), manifest_path: relative(root, &path), manifest_text, manifest })
}

fn rust_files(directory: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<()> {
    if depth == 0 || !directory.is_dir() {
        return Ok(());
    }
    for path in entries(directory)? {
        if path.is_dir() {
            rust_files(&path, depth - 1, found)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
    Ok(())
}

/// Returns the paths in a directory, sorted.
fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let failed = |e| FileError::new(directory, e);
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed)? {
        paths.push(entry.map_err(failed)?.path());
    }
    paths.sort();
    Ok(paths)
}

fn read_text(path: &Path) -> Result<String> {
    fs::read_to_string(path).map_err(|e| FileError::new(path, e))
}

fn read_optional(path: &Path) -> Result<Option<String>> {
    if path.exists() { read_text(path).map(Some) } else { Ok(None) }
}

fn parse_table(path: &Path, text: &str) -> Result<Table> {
    text.parse().map_err(|e: toml::de::Error| FileError::new(path, e.message()))
}

fn relative(root: &Path, path: &Path) -> String {
    path.strip_prefix(root).unwrap_or(path).display().to_string()
}
