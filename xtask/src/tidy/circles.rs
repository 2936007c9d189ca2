//! Finds cycles of files that use each other within a package.
//!
//! A cycle is allowed only between a module and its descendants. Names are followed through `use` to where they are defined.

use super::{
    Finding,
    house::{House, Package},
    source::{Source, is_for_tests},
};
use std::collections::{BTreeMap, BTreeSet};
use syn::{
    ItemFn, ItemMod, ItemUse, UseTree,
    visit::{self, Visit},
};

/// Most arrows of a circle that are named.
const NAMED: usize = 8;
/// Longest chain of `use` that is followed from a name to its definition.
const MAX_STEPS: usize = 8;

/// Segments of a module's path below the root of its crate.
type ModulePath = Vec<String>;

/// Finds the circles of all packages.
pub fn check(house: &House) -> Vec<Finding> {
    house.packages.iter().flat_map(|package| Crate::read(house, package).circles()).collect()
}

/// A file as a module.
struct File<'a> {
    path: &'a str,
    /// What it calls by a name of its own: the name, and what it stands for.
    imported: BTreeMap<String, ModulePath>,
    /// Everything of its own crate that it names.
    used: BTreeSet<ModulePath>,
}

struct Crate<'a> {
    files: BTreeMap<ModulePath, File<'a>>,
}

impl<'a> Crate<'a> {
    fn read(house: &'a House, package: &Package) -> Self {
        let src = format!("{}/src/", package.directory);
        let sources = house.sources_of(package).filter(|(_, source)| !source.test);
        let modules: BTreeMap<_, _> =
            sources.filter_map(|(path, source)| Some((module(path.strip_prefix(&src)?)?, (path, source)))).collect();
        let files = modules.iter().map(|(module, (path, source))| (module.clone(), file(path, source, module, &modules)));
        Self { files: files.collect() }
    }

    /// The file that defines what a path means.
    fn definition(&self, path: &[String], steps: usize) -> Option<&ModulePath> {
        let length = (0..=path.len()).rev().find(|length| self.files.contains_key(&path[..*length]))?;
        let (module, file) = self.files.get_key_value(&path[..length])?;
        let next = path.get(length).and_then(|name| file.imported.get(name)).filter(|next| *next != path);
        match next {
            Some(next) if steps > 0 => self.definition(next, steps - 1).or(Some(module)),
            _ => Some(module),
        }
    }

    /// The other files that each file uses, with the names that it takes from them.
    fn arrows(&self) -> BTreeMap<&ModulePath, BTreeMap<&ModulePath, BTreeSet<&str>>> {
        let mut arrows: BTreeMap<_, BTreeMap<_, BTreeSet<_>>> = BTreeMap::new();
        for (from, file) in &self.files {
            let own = arrows.entry(from).or_default();
            for path in &file.used {
                if let Some(to) = self.definition(path, MAX_STEPS).filter(|to| *to != from) {
                    own.entry(to).or_default().extend(path.last().map(String::as_str));
                }
            }
        }
        arrows
    }

    /// A cycle within one module and its descendants is allowed, if the descendants form no cycle without that module.
    fn circles(&self) -> Vec<Finding> {
        let arrows = self.arrows();
        let mut findings = Vec::new();
        let mut unchecked = cycles(&arrows, &arrows.keys().copied().collect());
        while let Some(mut cycle) = unchecked.pop() {
            match cycle.first().copied().filter(|top| cycle.iter().all(|other| other.starts_with(top))) {
                Some(top) => {
                    cycle.remove(top);
                    unchecked.extend(cycles(&arrows, &cycle));
                }
                None => findings.push(self.finding(&cycle, &arrows)),
            }
        }
        findings
    }

    fn finding(
        &self,
        circle: &BTreeSet<&ModulePath>,
        arrows: &BTreeMap<&ModulePath, BTreeMap<&ModulePath, BTreeSet<&str>>>,
    ) -> Finding {
        let show = |module: &ModulePath| module.join("::");
        let own = circle.iter().flat_map(|from| arrows[from].iter().map(move |(to, names)| (*from, *to, names)));
        let mut named: Vec<_> = own
            .filter(|(_, to, _)| circle.contains(to))
            .map(|(from, to, names)| {
                format!("{} → {} ({})", show(from), show(to), names.iter().copied().collect::<Vec<_>>().join(", "))
            })
            .collect();
        let more = named.len().saturating_sub(NAMED);
        named.truncate(NAMED);
        let more = if more > 0 { format!("; and {more} more") } else { String::new() };
        let says = format!(
            "{} files use each other in a circle: {}{more}: give what they share a file of its own",
            circle.len(),
            named.join("; ")
        );
        let path = circle.first().and_then(|first| self.files.get(*first)).map_or("", |file| file.path);
        Finding::new(path, 1, "circle", says).measured(circle.len())
    }
}

/// The strongly connected components with several files, in the part of the graph that consists of `files`.
fn cycles<'m>(
    arrows: &BTreeMap<&'m ModulePath, BTreeMap<&'m ModulePath, BTreeSet<&str>>>,
    files: &BTreeSet<&'m ModulePath>,
) -> Vec<BTreeSet<&'m ModulePath>> {
    let reachable_from = |from: &'m ModulePath| {
        let mut reached = BTreeSet::new();
        let mut waiting = vec![from];
        while let Some(next) = waiting.pop() {
            let used = arrows.get(next).into_iter().flat_map(BTreeMap::keys);
            waiting.extend(used.filter(|to| files.contains(**to) && reached.insert(**to)));
        }
        reached
    };
    let reached: BTreeMap<_, _> = files.iter().map(|from| (*from, reachable_from(from))).collect();
    let component =
        |first: &&ModulePath| reached[*first].iter().copied().filter(|other| reached[other].contains(first)).collect();
    let components: BTreeSet<BTreeSet<_>> = files.iter().map(component).collect();
    components.into_iter().filter(|component| component.len() > 1).collect()
}

/// The module that a file below `src` is. None: a program of its own.
fn module(file: &str) -> Option<ModulePath> {
    let path = file.strip_suffix(".rs")?;
    let path = path.strip_suffix("/mod").unwrap_or(path);
    match path {
        "lib" | "main" => Some(Vec::new()),
        _ if path.starts_with("bin/") => None,
        _ => Some(path.split('/').map(str::to_owned).collect()),
    }
}

fn file<'a>(path: &'a str, source: &Source, module: &ModulePath, all: &BTreeMap<ModulePath, (&String, &Source)>) -> File<'a> {
    let is_module = |path: &[String]| all.contains_key(path);
    let mut walk = Walk { module: module.clone(), is_module: &is_module, imported: BTreeMap::new(), used: BTreeSet::new() };
    walk.visit_file(&source.syntax);
    File { path, imported: walk.imported, used: walk.used }
}

/// Goes through a file, leaving out its tests.
struct Walk<'a> {
    module: ModulePath,
    is_module: &'a dyn Fn(&[String]) -> bool,
    imported: BTreeMap<String, ModulePath>,
    used: BTreeSet<ModulePath>,
}

impl Walk<'_> {
    /// A path from the root of the crate. None: it leads out of it, or to something of this file.
    fn absolute(&self, path: &[String]) -> Option<ModulePath> {
        let (first, rest) = path.split_first()?;
        let mut base = match first.as_str() {
            "crate" => Vec::new(),
            "self" => self.module.clone(),
            "super" => self.module.split_last()?.1.to_vec(),
            name => {
                let child: ModulePath = self.module.iter().cloned().chain([name.to_owned()]).collect();
                return (self.is_module)(&child).then(|| child.into_iter().chain(rest.iter().cloned()).collect());
            }
        };
        for segment in rest {
            if segment == "super" { drop(base.pop()) } else { base.push(segment.clone()) }
        }
        Some(base)
    }

    fn import(&mut self, tree: &UseTree, before: &[String]) {
        let with = |name: &syn::Ident| before.iter().cloned().chain([name.to_string()]).collect::<Vec<_>>();
        let (path, name) = match tree {
            UseTree::Path(path) => return self.import(&path.tree, &with(&path.ident)),
            UseTree::Group(group) => return group.items.iter().for_each(|item| self.import(item, before)),
            UseTree::Glob(_) => (before.to_vec(), None),
            UseTree::Name(name) if name.ident == "self" => (before.to_vec(), before.last().cloned()),
            UseTree::Name(name) => (with(&name.ident), Some(name.ident.to_string())),
            UseTree::Rename(rename) => (with(&rename.ident), Some(rename.rename.to_string())),
        };
        if let Some(path) = self.absolute(&path) {
            self.used.insert(path.clone());
            self.imported.extend(name.map(|name| (name, path)));
        }
    }
}

impl<'ast> Visit<'ast> for Walk<'_> {
    fn visit_item_mod(&mut self, module: &'ast ItemMod) {
        if !is_for_tests(&module.attrs) && module.content.is_some() {
            self.module.push(module.ident.to_string());
            visit::visit_item_mod(self, module);
            self.module.pop();
        }
    }

    fn visit_item_fn(&mut self, function: &'ast ItemFn) {
        if !is_for_tests(&function.attrs) {
            visit::visit_item_fn(self, function);
        }
    }

    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        if !is_for_tests(&item.attrs) {
            self.import(&item.tree, &[]);
        }
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let segments: Vec<_> = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        if segments.len() > 1
            && let Some(path) = self.absolute(&segments)
        {
            self.used.insert(path);
        }
        visit::visit_path(self, path);
    }
}
