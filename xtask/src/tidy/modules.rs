//! Walks the module tree to find source files that no `mod` declares, and files that only test modules declare.

use super::{
    Finding,
    source::is_for_tests,
    workspace::{Package, Workspace},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};
use syn::{Attribute, Expr, Item, Lit, Meta};
use toml::Value;

/// Maps each file in the module tree to whether it is reachable only through test modules.
type ModuleFiles = BTreeMap<String, bool>;

/// Marks the files that are reachable only through test modules as test code.
pub fn mark_tests(workspace: &mut Workspace) {
    let tests: Vec<_> =
        workspace.packages.iter().flat_map(|package| walk_modules(workspace, package)).filter(|(_, test)| *test).collect();
    for (path, _) in tests {
        if let Some(source) = workspace.sources.get_mut(&path) {
            source.test = true;
        }
    }
}

/// Returns a finding for each file below `src` that no `mod` declares.
pub fn check_undeclared(workspace: &Workspace) -> Vec<Finding> {
    let mut findings = Vec::new();
    for package in &workspace.packages {
        let reached = walk_modules(workspace, package);
        let forgotten = workspace.sources_of(package).map(|(path, _)| path).filter(|path| !reached.contains_key(*path));
        let says = "no `mod` declares this file, so it is not compiled: declare it or delete it";
        findings.extend(forgotten.map(|path| Finding::new(path, 1, "forgotten", says)));
    }
    findings
}

fn walk_modules(workspace: &Workspace, package: &Package) -> ModuleFiles {
    let mut reached = ModuleFiles::new();
    let roots = roots(workspace, package);
    let mut waiting: Vec<_> = roots.iter().map(|root| (root.clone(), false)).collect();
    while let Some((path, test)) = waiting.pop() {
        let Some(source) = workspace.sources.get(&path) else { continue };
        // Visit a file again only if it was recorded as test-only and is now reached from non-test code.
        if reached.get(&path).is_some_and(|before| !before || test) {
            continue;
        }
        reached.insert(path.clone(), test);
        let place = SearchDirs::for_file(&path, roots.contains(&path));
        collect_declared(&source.syntax.items, &place, test, &mut waiting);
    }
    reached
}

/// Returns a package's crate roots, which are compiled without a `mod` declaration.
fn roots(workspace: &Workspace, package: &Package) -> Vec<String> {
    let src = format!("{}/src", package.directory);
    let named = named_roots(&package.manifest).map(|path| format!("{}/{path}", package.directory));
    let is_root = |path: &str| {
        let Some(below) = path.strip_prefix(&src) else { return false };
        let bin = below.strip_prefix("/bin/");
        matches!(below, "/lib.rs" | "/main.rs")
            || bin.is_some_and(|name| !name.contains('/') || (name.ends_with("/main.rs") && name.matches('/').count() == 1))
    };
    workspace.sources.keys().filter(|path| is_root(path)).cloned().chain(named).collect()
}

/// Returns the `path` settings of `[lib]` and of each `[[bin]]`.
fn named_roots(manifest: &toml::Table) -> impl Iterator<Item = &str> {
    let binaries = manifest.get("bin").and_then(Value::as_array).into_iter().flatten();
    binaries.chain(manifest.get("lib")).filter_map(|target| target.get("path")?.as_str())
}

/// The directories in which the compiler searches for the modules that a file declares.
struct SearchDirs {
    /// The directory that a `#[path]` attribute is relative to.
    file: PathBuf,
    /// The directory for modules without a `#[path]` attribute.
    children: PathBuf,
}

impl SearchDirs {
    fn for_file(path: &str, root: bool) -> Self {
        let path = Path::new(path);
        let file = path.parent().unwrap_or(Path::new("")).to_owned();
        let owns_directory = root || path.file_name().is_some_and(|name| name == "mod.rs");
        let children = if owns_directory { file.clone() } else { path.with_extension("") };
        Self { file, children }
    }
}

fn collect_declared(items: &[Item], dirs: &SearchDirs, test: bool, found: &mut Vec<(String, bool)>) {
    for item in items {
        let Item::Mod(module) = item else { continue };
        let test = test || is_for_tests(&module.attrs);
        let children = dirs.children.join(module.ident.to_string());
        if let Some((_, items)) = &module.content {
            collect_declared(items, &SearchDirs { file: children.clone(), children }, test, found);
        } else if let Some(path) = path_attribute(&module.attrs) {
            found.push((dirs.file.join(path).display().to_string(), test));
        } else {
            found.push((children.with_extension("rs").display().to_string(), test));
            found.push((children.join("mod.rs").display().to_string(), test));
        }
    }
}

/// Returns the value of a `#[path = "…"]` attribute, if there is one.
fn path_attribute(attributes: &[Attribute]) -> Option<String> {
    attributes.iter().find_map(|attribute| match &attribute.meta {
        Meta::NameValue(pair) if pair.path.is_ident("path") => match &pair.value {
            Expr::Lit(literal) => match &literal.lit {
                Lit::Str(text) => Some(text.value()),
                _ => None,
            },
            _ => None,
        },
        _ => None,
    })
}
