//! Requires a class for each field of free text that a response of the API can contain.
//!
//! A field either declares a function of `model::reader::content`, which is what hides it, or is listed in [`LIST`] as safe to
//! show. The list has no class that hides a field, so it cannot disagree with the encoder.

use super::{
    HANDLERS,
    types::{Mention, Types, mentions},
};
use crate::tidy::{finding::Finding, source::is_for_tests, workspace::Workspace};
use std::collections::{BTreeMap, BTreeSet};
use syn::{
    AngleBracketedGenericArguments, ExprMethodCall, GenericArgument, Generics, ItemMod, PathArguments, PathSegment,
    visit::{self, Visit},
};

/// The file that lists the fields without a declaration. A line is `Type class field…`.
pub const LIST: &str = "xtask/response-fields.txt";
/// The classes of [`LIST`], which that file explains.
const CLASSES: [&str; 5] = ["name", "message", "public", "guarded", "filtered"];
/// The handlers and descriptions below [`HANDLERS`] that only agents call. Agents receive the stored form.
const AGENT_ROUTES: [&str; 2] = ["agent/", "openapi/agent.rs"];
/// The types that wrap a handler's body, and the methods that describe a body in the OpenAPI document.
const BODIES: [&str; 7] = ["Json", "JsonResult", "json_response", "lines", "watch_response", "list_response", "subschema_for"];
const RULE: &str = "response-field";

/// Reports the fields without a class, and the entries of `list` that no field needs.
pub fn check(workspace: &Workspace, list: &str) -> Vec<Finding> {
    let types = Types::read(workspace);
    let mut unlisted = BTreeMap::<_, Vec<_>>::new();
    for (owner, field) in types.text_fields(&bodies(workspace)).into_iter().filter(|(_, field)| field.content.is_none()) {
        unlisted.entry((owner.name.as_str(), field.name.as_str())).or_default().push((owner.path, field.line));
    }
    let mut findings = Vec::new();
    for (index, line) in list.lines().enumerate() {
        let mut report = |problem| findings.push(Finding::new(LIST, index + 1, RULE, problem));
        match Vec::from_iter(line.split('#').next().unwrap_or_default().split_whitespace())[..] {
            [] => {}
            [owner, class, ref fields @ ..] if CLASSES.contains(&class) && !fields.is_empty() => {
                // Types may share a name. Each of their fields then needs an entry of its own.
                for field in fields.iter().filter(|field| unlisted.get_mut(&(owner, **field)).and_then(Vec::pop).is_none()) {
                    report(format!(
                        "{owner}.{field} is listed twice, declares its content or is no text in a response: remove it"
                    ));
                }
            }
            _ => report(format!("a line needs a type, a class ({}) and fields", CLASSES.join(", "))),
        }
    }
    for ((owner, field), places) in unlisted {
        let message = format!(
            "{owner}.{field} is text in a response and has no class: if it can hold a password, a command line or a container's \
             output, add #[serde(serialize_with = \"content::sensitive\")] or another function of model::reader::content; \
             otherwise list it in {LIST}, which explains the classes"
        );
        findings
            .extend(places.into_iter().map(|(path, line)| Finding::new(path, line, format!("{RULE}/{owner}.{field}"), &message)));
    }
    findings
}

/// Returns the types that the API sends, each with the path of the file that mentions it.
fn bodies(workspace: &Workspace) -> Vec<(&str, Mention)> {
    let mut found = Vec::new();
    for (path, source) in workspace.sources.iter().filter(|(_, source)| !source.test) {
        if path.strip_prefix(HANDLERS).is_some_and(|rest| !AGENT_ROUTES.iter().any(|start| rest.starts_with(start))) {
            let mut visitor = Bodies(BTreeSet::new());
            visitor.visit_file(&source.syntax);
            found.extend(visitor.0.into_iter().map(|mention| (path.as_str(), mention)));
        }
    }
    found
}

struct Bodies(BTreeSet<Mention>);

impl Bodies {
    fn add(&mut self, name: &syn::Ident, arguments: &AngleBracketedGenericArguments) {
        for argument in arguments.args.iter().filter(|_| BODIES.iter().any(|body| name == body)) {
            if let GenericArgument::Type(body) = argument {
                self.0.extend(mentions(body, &Generics::default()));
            }
        }
    }
}

impl<'ast> Visit<'ast> for Bodies {
    fn visit_item_mod(&mut self, module: &'ast ItemMod) {
        if !is_for_tests(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_path_segment(&mut self, segment: &'ast PathSegment) {
        if let PathArguments::AngleBracketed(arguments) = &segment.arguments {
            self.add(&segment.ident, arguments);
        }
        visit::visit_path_segment(self, segment);
    }

    fn visit_expr_method_call(&mut self, call: &'ast ExprMethodCall) {
        if let Some(arguments) = &call.turbofish {
            self.add(&call.method, arguments);
        }
        visit::visit_expr_method_call(self, call);
    }
}
