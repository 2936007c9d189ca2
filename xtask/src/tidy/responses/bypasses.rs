//! Bans the ways to encode a response without its caller's reader.

use super::HANDLERS;
use crate::tidy::{finding::Finding, source::is_for_tests, workspace::Workspace};
use proc_macro2::{Ident, TokenStream, TokenTree};
use syn::{
    ItemMod, Macro, Path, UseTree,
    visit::{self, Visit},
};

/// Paths that some code may not name.
struct Ban {
    /// The banned paths. `a::b` matches a path that has the segment `a` and ends in `b`.
    paths: &'static [&'static str],
    /// The directory in which the ban applies.
    within: &'static str,
    /// The files and directories below `within` that are exempt.
    except: &'static [&'static str],
    advice: &'static str,
}

const BANS: [Ban; 4] = [
    Ban { paths: &["axum::Json"], within: "crates/", except: &[], advice: "it ignores the reader, so use wire::server::Json" },
    Ban {
        paths: &["Reader::TRUSTED"],
        within: "crates/",
        except: &["core/model/", "server/agent/src/http_api/"],
        advice: "it shows every secret, so use the caller's Actor::reader",
    },
    Ban {
        paths: &["server::encode_for", "server::for_reader", "Reader::of_project"],
        within: HANDLERS,
        except: &["layers/reader.rs"],
        advice: "the middleware encodes a response for its caller, so return it unencoded",
    },
    Ban {
        paths: &[
            "serde_json::json",
            "serde_json::to_value",
            "serde_json::to_vec",
            "serde_json::to_vec_pretty",
            "serde_json::to_string",
            "serde_json::to_string_pretty",
            "serde_json::to_writer",
            "json::to_value",
        ],
        within: HANDLERS,
        // These build documents whose form a standard defines, from no type with declarations.
        except: &["openapi/", "registry/"],
        advice: "it writes the stored form, so return the typed value in wire::server::Json, or use Reader::to_value",
    },
];

/// Returns a finding for each banned path outside tests.
pub fn check(workspace: &Workspace) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, source) in workspace.sources.iter().filter(|(_, source)| !source.test) {
        let mut named = Paths(Vec::new());
        named.visit_file(&source.syntax);
        for ban in BANS.iter().filter(|ban| ban.applies_to(file)) {
            for banned in ban.paths {
                let lines = named.0.iter().filter_map(|path| line_of(banned, path));
                let message = format!("`{banned}` is not allowed here: {}", ban.advice);
                findings.extend(lines.map(|line| Finding::new(file, line, format!("reader/{banned}"), &message)));
            }
        }
    }
    findings
}

impl Ban {
    fn applies_to(&self, file: &str) -> bool {
        file.strip_prefix(self.within).is_some_and(|rest| !self.except.iter().any(|start| rest.starts_with(start)))
    }
}

/// Returns the line of `path`, if it matches `banned`.
fn line_of(banned: &str, path: &[Ident]) -> Option<usize> {
    let ((parent, name), (last, before)) = (banned.split_once("::")?, path.split_last()?);
    (last == name && before.iter().any(|segment| segment == parent)).then(|| last.span().start().line)
}

/// The paths that a file names or imports.
struct Paths(Vec<Vec<Ident>>);

impl Paths {
    fn add_imports(&mut self, tree: &UseTree, before: &[Ident]) {
        let with = |name: &Ident| [before, std::slice::from_ref(name)].concat();
        match tree {
            UseTree::Path(path) => self.add_imports(&path.tree, &with(&path.ident)),
            UseTree::Group(group) => group.items.iter().for_each(|item| self.add_imports(item, before)),
            UseTree::Name(name) => self.0.push(with(&name.ident)),
            UseTree::Rename(rename) => self.0.push(with(&rename.ident)),
            UseTree::Glob(_) => {}
        }
    }

    /// Adds the paths in a macro's arguments, which `syn` does not parse.
    fn add_tokens(&mut self, tokens: TokenStream) {
        let mut path = Vec::new();
        for token in tokens {
            match token {
                TokenTree::Ident(name) => path.push(name),
                TokenTree::Punct(punct) if punct.as_char() == ':' => {}
                other => {
                    self.0.push(std::mem::take(&mut path));
                    if let TokenTree::Group(group) = other {
                        self.add_tokens(group.stream());
                    }
                }
            }
        }
        self.0.push(path);
    }
}

impl<'ast> Visit<'ast> for Paths {
    fn visit_item_mod(&mut self, module: &'ast ItemMod) {
        if !is_for_tests(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_use_tree(&mut self, tree: &'ast UseTree) {
        self.add_imports(tree, &[]);
    }

    fn visit_path(&mut self, path: &'ast Path) {
        self.0.push(path.segments.iter().map(|segment| segment.ident.clone()).collect());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &'ast Macro) {
        self.add_tokens(call.tokens.clone());
        visit::visit_macro(self, call);
    }
}
