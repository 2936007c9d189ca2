//! Finds cycles of files that use each other within a package.
//!
//! A cycle is allowed only between a module and its descendants. A file uses the module that defines a name, and also each
//! module whose re-export leads there, except for its own ancestors. Paths in macro calls and in serde's attributes count too.

use super::{
    Finding,
    source::{Source, is_for_tests},
    workspace::{Package, Workspace},
};
use proc_macro2::{TokenStream, TokenTree};
use std::collections::{BTreeMap, BTreeSet};
use syn::{
    ItemFn, ItemMod, ItemUse, LitStr, Macro, MetaList, UseTree, Visibility,
    visit::{self, Visit},
};

/// The maximum number of a cycle's edges that a finding lists.
const MAX_LISTED_EDGES: usize = 8;
/// The longest chain of `use` declarations that is followed from a name to its definition.
const MAX_STEPS: usize = 8;

/// The segments of a module's path, relative to its crate root.
type ModulePath = Vec<String>;

/// Returns a finding for each cycle in any package.
pub fn check(workspace: &Workspace) -> Vec<Finding> {
    workspace.packages.iter().flat_map(|package| Crate::read(workspace, package).find_cycles()).collect()
}

/// A source file, with the names that it imports and uses.
struct File<'a> {
    path: &'a str,
    /// Maps each name that the file imports to the full path that it refers to.
    imported: BTreeMap<String, ModulePath>,
    /// All paths within the same crate that the file refers to.
    used: BTreeSet<ModulePath>,
}

struct Crate<'a> {
    files: BTreeMap<ModulePath, File<'a>>,
}

impl<'a> Crate<'a> {
    fn read(workspace: &'a Workspace, package: &Package) -> Self {
        let src = format!("{}/src/", package.directory);
        let sources = workspace.sources_of(package).filter(|(_, source)| !source.test);
        let modules: BTreeMap<_, _> =
            sources.filter_map(|(path, source)| Some((module_path(path.strip_prefix(&src)?)?, (path, source)))).collect();
        let files = modules.iter().map(|(module, (path, source))| (module.clone(), scan_file(path, source, module, &modules)));
        Self { files: files.collect() }
    }

    /// Returns the module that `path` names, and then each module that re-exports lead to. The last one defines the item.
    fn providers(&self, path: &[String]) -> Vec<&ModulePath> {
        let mut modules = Vec::new();
        let mut path = path.to_vec();
        while modules.len() <= MAX_STEPS
            && let Some((module, file)) = (0..=path.len()).rev().find_map(|length| self.files.get_key_value(&path[..length]))
        {
            modules.push(module);
            let Some(next) = through_import(&file.imported, &path[module.len()..]) else { break };
            path = next;
        }
        modules
    }

    /// The other files that each file uses, with the names that it takes from them.
    fn edges(&self) -> BTreeMap<&ModulePath, BTreeMap<&ModulePath, BTreeSet<&str>>> {
        let mut edges: BTreeMap<_, BTreeMap<_, BTreeSet<_>>> = BTreeMap::new();
        for (from, file) in &self.files {
            let own = edges.entry(from).or_default();
            for path in &file.used {
                let providers = self.providers(path);
                let Some((definition, passed)) = providers.split_last() else { continue };
                // A file is part of its ancestors, so a name that they only pass on does not make it depend on them.
                let passed = passed.iter().filter(|module| !from.starts_with(module));
                for to in passed.chain([definition]).copied().filter(|to| *to != from) {
                    own.entry(to).or_default().extend(path.last().map(String::as_str));
                }
            }
        }
        edges
    }

    /// Returns a finding for each forbidden cycle. A cycle between a module and its descendants is allowed, if the descendants
    /// form no cycle without that module.
    fn find_cycles(&self) -> Vec<Finding> {
        let edges = self.edges();
        let mut findings = Vec::new();
        let mut unchecked = cycles(&edges, &edges.keys().copied().collect());
        while let Some(mut cycle) = unchecked.pop() {
            match cycle.first().copied().filter(|top| cycle.iter().all(|other| other.starts_with(top))) {
                Some(top) => {
                    cycle.remove(top);
                    unchecked.extend(cycles(&edges, &cycle));
                }
                None => findings.push(self.finding(&cycle, &edges)),
            }
        }
        findings
    }

    fn finding(
        &self,
        cycle: &BTreeSet<&ModulePath>,
        edges: &BTreeMap<&ModulePath, BTreeMap<&ModulePath, BTreeSet<&str>>>,
    ) -> Finding {
        let show = |module: &ModulePath| module.join("::");
        let own = cycle.iter().flat_map(|from| edges[from].iter().map(move |(to, names)| (*from, *to, names)));
        let mut named: Vec<_> = own
            .filter(|(_, to, _)| cycle.contains(to))
            .map(|(from, to, names)| {
                format!("{} → {} ({})", show(from), show(to), names.iter().copied().collect::<Vec<_>>().join(", "))
            })
            .collect();
        let more = named.len().saturating_sub(MAX_LISTED_EDGES);
        named.truncate(MAX_LISTED_EDGES);
        let more = if more > 0 { format!("; and {more} more") } else { String::new() };
        let says = format!(
            "{} files use each other in a cycle: {}{more}: give what they share a file of its own",
            cycle.len(),
            named.join("; ")
        );
        let path = cycle.first().and_then(|first| self.files.get(*first)).map_or("", |file| file.path);
        Finding::new(path, 1, "circle", says).with_size(cycle.len())
    }
}

/// Returns the strongly connected components that have more than one file, in the subgraph that consists of `files`.
fn cycles<'m>(
    edges: &BTreeMap<&'m ModulePath, BTreeMap<&'m ModulePath, BTreeSet<&str>>>,
    files: &BTreeSet<&'m ModulePath>,
) -> Vec<BTreeSet<&'m ModulePath>> {
    let reachable_from = |from: &'m ModulePath| {
        let mut reached = BTreeSet::new();
        let mut waiting = vec![from];
        while let Some(next) = waiting.pop() {
            let used = edges.get(next).into_iter().flat_map(BTreeMap::keys);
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

/// Returns the module path for a file path relative to `src`, or `None` if the file is a separate binary.
fn module_path(file: &str) -> Option<ModulePath> {
    let path = file.strip_suffix(".rs")?;
    let path = path.strip_suffix("/mod").unwrap_or(path);
    match path {
        "lib" | "main" => Some(Vec::new()),
        _ if path.starts_with("bin/") => None,
        _ => Some(path.split('/').map(str::to_owned).collect()),
    }
}

/// Returns `path` from the crate root, if its first segment is one of the `imported` names.
fn through_import(imported: &BTreeMap<String, ModulePath>, path: &[String]) -> Option<ModulePath> {
    let (first, rest) = path.split_first()?;
    Some([imported.get(first)?, rest].concat())
}

fn scan_file<'a>(
    path: &'a str,
    source: &Source,
    module: &ModulePath,
    all: &BTreeMap<ModulePath, (&String, &Source)>,
) -> File<'a> {
    let is_module = |path: &[String]| all.contains_key(path);
    let mut walk = Visitor { module: module.clone(), is_module: &is_module, imported: BTreeMap::new(), used: BTreeSet::new() };
    // A path can start with a name that is imported further down, so the first pass only serves to collect the imports.
    walk.visit_file(&source.syntax);
    walk.visit_file(&source.syntax);
    File { path, imported: walk.imported, used: walk.used }
}

/// Collects the paths that a file imports and uses, skipping its tests.
struct Visitor<'a> {
    module: ModulePath,
    is_module: &'a dyn Fn(&[String]) -> bool,
    imported: BTreeMap<String, ModulePath>,
    used: BTreeSet<ModulePath>,
}

impl Visitor<'_> {
    /// Converts `path` to a path from the crate root. Returns `None` if it refers to another crate or to a name that is local to
    /// this file.
    fn absolute(&self, path: &[String]) -> Option<ModulePath> {
        let (first, rest) = path.split_first()?;
        let mut base = match first.as_str() {
            "crate" => Vec::new(),
            "self" => self.module.clone(),
            "super" => self.module.split_last()?.1.to_vec(),
            name => {
                let child: ModulePath = self.module.iter().cloned().chain([name.to_owned()]).collect();
                if (self.is_module)(&child) {
                    return Some([&child, rest].concat());
                }
                return through_import(&self.imported, path);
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

    /// Records a path outside a `use` declaration. A single name needs no record, because it is local or has been imported.
    fn record(&mut self, path: &[String]) {
        if path.len() > 1 {
            self.used.extend(self.absolute(path));
        }
    }

    /// Records every sequence of the form `a::b` in the arguments of a macro, which syn does not parse.
    fn scan_tokens(&mut self, tokens: TokenStream) {
        let mut path = Vec::new();
        let mut colons = 0;
        for token in tokens {
            if matches!(&token, TokenTree::Punct(punct) if punct.as_char() == ':') {
                colons += 1;
                continue;
            }
            if colons != 2 || !matches!(token, TokenTree::Ident(_)) {
                self.record(&std::mem::take(&mut path));
            }
            colons = 0;
            match token {
                TokenTree::Ident(name) => path.push(name.to_string()),
                TokenTree::Group(group) => self.scan_tokens(group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
        self.record(&path);
    }
}

impl<'ast> Visit<'ast> for Visitor<'_> {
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
        self.record(&path.segments.iter().map(|segment| segment.ident.to_string()).collect::<Vec<_>>());
        visit::visit_path(self, path);
    }

    /// Skips the path in `pub(in path)`, which uses nothing from that module.
    fn visit_visibility(&mut self, _: &'ast Visibility) {}

    fn visit_macro(&mut self, call: &'ast Macro) {
        self.visit_path(&call.path);
        self.scan_tokens(call.tokens.clone());
    }

    /// Records the paths in an attribute's arguments. serde and schemars take theirs as strings.
    fn visit_meta_list(&mut self, list: &'ast MetaList) {
        self.scan_tokens(list.tokens.clone());
        if list.path.is_ident("serde") || list.path.is_ident("schemars") {
            let strings = list.tokens.clone().into_iter().filter_map(|token| syn::parse2::<LitStr>(token.into()).ok());
            strings.filter_map(|string| string.parse().ok()).for_each(|tokens| self.scan_tokens(tokens));
        }
    }
}
