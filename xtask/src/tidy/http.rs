//! What counts as importing HTTP: an HTTP library, or the server in `wire`. The client in `wire` does not count, because it takes
//! and returns plain values.

use super::source::is_for_tests;
use syn::{
    File, ItemMod, Path, UsePath, UseTree,
    visit::{self, Visit},
};

/// The entry of the import table that allows HTTP.
pub const ENTRY: &str = "HTTP";
/// The third-party crates that provide HTTP types.
pub const LIBRARIES: [&str; 8] = ["axum", "h2", "http", "http-body-util", "hyper", "hyper-util", "reqwest", "tower"];

/// Returns the lines outside tests that name `wire::server`.
pub fn uses_of_server(file: &File) -> Vec<usize> {
    let mut visitor = Visitor::default();
    visitor.visit_file(file);
    visitor.lines
}

#[derive(Default)]
struct Visitor {
    lines: Vec<usize>,
}

impl<'ast> Visit<'ast> for Visitor {
    fn visit_item_mod(&mut self, module: &'ast ItemMod) {
        if !is_for_tests(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_use_path(&mut self, path: &'ast UsePath) {
        if path.ident == "wire" && starts_with_server(&path.tree) {
            self.lines.push(path.ident.span().start().line);
        }
    }

    fn visit_path(&mut self, path: &'ast Path) {
        let mut names = path.segments.iter().map(|segment| &segment.ident);
        if let (Some(first), Some(second)) = (names.next(), names.next())
            && first == "wire"
            && second == "server"
        {
            self.lines.push(first.span().start().line);
        }
        visit::visit_path(self, path);
    }
}

fn starts_with_server(tree: &UseTree) -> bool {
    match tree {
        UseTree::Path(path) => path.ident == "server",
        UseTree::Name(name) => name.ident == "server",
        UseTree::Rename(rename) => rename.ident == "server",
        UseTree::Group(group) => group.items.iter().any(starts_with_server),
        UseTree::Glob(_) => true,
    }
}
