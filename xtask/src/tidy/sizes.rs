//! Checks the size limits for files, functions, parameter lists and traits, and that each file starts with a module comment.

use super::{
    Finding,
    source::{Source, is_for_tests},
    stats::{Size, Stats},
    workspace::Workspace,
};
use syn::{
    FnArg, ImplItemFn, ItemFn, ItemImpl, ItemMod, ItemTrait, Signature, TraitItem, TraitItemFn,
    spanned::Spanned as _,
    token::Brace,
    visit::{self, Visit},
};

/// The maximum number of lines in a file, excluding its tests.
const MAX_FILE_LINES: usize = 450;
/// The maximum number of lines in a function, from `fn` to the closing brace.
const MAX_FUNCTION_LINES: usize = 60;
/// The maximum number of parameters, excluding `self`. A function that needs more should take a struct.
const MAX_PARAMETERS: usize = 4;
/// The maximum number of methods in a trait.
const MAX_METHODS: usize = 8;
/// The maximum total lines of the `base` crate, which should hold only helpers that could be in the standard library.
const MAX_BASE_LINES: usize = 1_500;

/// The size violations and size statistics of the workspace.
pub struct Sizes {
    /// The violations of the limits.
    pub findings: Vec<Finding>,
    /// The sizes of all non-test files and functions.
    pub stats: Stats,
}

/// Measures all source files and checks them against the limits.
pub fn measure(workspace: &Workspace) -> Sizes {
    let mut sizes = Sizes { findings: Vec::new(), stats: Stats::default() };
    for (path, source) in &workspace.sources {
        sizes.findings.extend(check_header(path, source));
        if !source.test {
            measure_source(path, source, &mut sizes);
        }
    }
    sizes.findings.extend(check_base_size(workspace));
    sizes
}

fn check_header(path: &str, source: &Source) -> Option<Finding> {
    let says = "does not open with a module comment: begin with `//!` and what the file is for";
    (!source.text.starts_with("//!")).then(|| Finding::new(path, 1, "opening", says))
}

fn measure_source(path: &str, source: &Source, sizes: &mut Sizes) {
    let lines = source.lines();
    sizes.stats.files.push(Size { lines, name: path.to_owned() });
    if lines > MAX_FILE_LINES {
        let says =
            format!("the file has {lines} lines without its tests, over the limit of {MAX_FILE_LINES}: split it by subject");
        sizes.findings.push(Finding::new(path, 1, "file-lines", says).with_size(lines));
    }
    Visitor { path, owner: None, in_trait_impl: false, sizes }.visit_file(&source.syntax);
}

fn check_base_size(workspace: &Workspace) -> Option<Finding> {
    let base = workspace.packages.iter().find(|package| package.directory == "crates/core/base")?;
    let lines: usize = workspace.sources_of(base).filter(|(_, source)| !source.test).map(|(_, source)| source.lines()).sum();
    let says = format!("base has {lines} lines, over the limit of {MAX_BASE_LINES}: move out the code that is specific to Roost");
    (lines > MAX_BASE_LINES).then(|| Finding::new(&base.manifest_path, 1, "base-lines", says).with_size(lines))
}

/// Measures the functions and traits of one file, skipping its tests.
struct Visitor<'a> {
    path: &'a str,
    /// The name of the enclosing `impl` type or trait, if any.
    owner: Option<String>,
    /// Whether the visitor is inside a trait implementation. The trait dictates the signatures there, so parameter rules do not
    /// apply.
    in_trait_impl: bool,
    sizes: &'a mut Sizes,
}

impl Visitor<'_> {
    fn report(&mut self, line: usize, rule: String, message: String, size: usize) {
        self.sizes.findings.push(Finding::new(self.path, line, rule, message).with_size(size));
    }

    fn name(&self, signature: &Signature) -> String {
        self.owner.as_ref().map_or_else(|| signature.ident.to_string(), |owner| format!("{owner}::{}", signature.ident))
    }

    fn check_body(&mut self, signature: &Signature, braces: Brace) {
        let (name, line) = (self.name(signature), signature.fn_token.span.start().line);
        let lines = braces.span.close().end().line - line + 1;
        if lines > MAX_FUNCTION_LINES {
            let says =
                format!("`{name}` has {lines} lines, over the limit of {MAX_FUNCTION_LINES}: split it into steps with names");
            self.report(line, format!("function-lines/{name}"), says, lines);
        }
        self.sizes.stats.functions.push(Size { lines, name: format!("{}: {name}", self.path) });
    }

    fn check_parameters(&mut self, signature: &Signature) {
        let count = signature.inputs.iter().filter(|input| matches!(input, FnArg::Typed(_))).count();
        if count > MAX_PARAMETERS && !self.in_trait_impl {
            let name = self.name(signature);
            let says = format!("`{name}` takes {count} parameters, over the limit of {MAX_PARAMETERS}: make them a struct");
            self.report(signature.fn_token.span.start().line, format!("parameters/{name}"), says, count);
        }
        let tuples = signature.inputs.iter().filter(|input| is_tuple(input)).count();
        if tuples > 0 && !self.in_trait_impl {
            let name = self.name(signature);
            let says = format!("`{name}` takes a tuple as a parameter: make it a struct, whose fields have names");
            self.report(signature.fn_token.span.start().line, format!("tuple/{name}"), says, tuples);
        }
    }

    fn with_owner(&mut self, owner: String, in_trait_impl: bool, visit_items: impl FnOnce(&mut Self)) {
        let outside = (self.owner.replace(owner), self.in_trait_impl);
        self.in_trait_impl = in_trait_impl;
        visit_items(self);
        (self.owner, self.in_trait_impl) = outside;
    }
}

impl<'ast> Visit<'ast> for Visitor<'_> {
    fn visit_item_mod(&mut self, module: &'ast ItemMod) {
        if !is_for_tests(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_fn(&mut self, function: &'ast ItemFn) {
        if !is_for_tests(&function.attrs) {
            self.check_parameters(&function.sig);
            self.check_body(&function.sig, function.block.brace_token);
            visit::visit_item_fn(self, function);
        }
    }

    fn visit_item_impl(&mut self, implementation: &'ast ItemImpl) {
        if !is_for_tests(&implementation.attrs) {
            let owner = type_name(&implementation.self_ty);
            self.with_owner(owner, implementation.trait_.is_some(), |walk| visit::visit_item_impl(walk, implementation));
        }
    }

    fn visit_impl_item_fn(&mut self, function: &'ast ImplItemFn) {
        if !is_for_tests(&function.attrs) {
            self.check_parameters(&function.sig);
            self.check_body(&function.sig, function.block.brace_token);
            visit::visit_impl_item_fn(self, function);
        }
    }

    fn visit_item_trait(&mut self, item: &'ast ItemTrait) {
        let methods = item.items.iter().filter(|item| matches!(item, TraitItem::Fn(_))).count();
        if methods > MAX_METHODS {
            let says =
                format!("the trait `{}` has {methods} methods, over the limit of {MAX_METHODS}: split it by caller", item.ident);
            self.report(item.trait_token.span.start().line, format!("trait-methods/{}", item.ident), says, methods);
        }
        self.with_owner(item.ident.to_string(), false, |walk| visit::visit_item_trait(walk, item));
    }

    fn visit_trait_item_fn(&mut self, function: &'ast TraitItemFn) {
        self.check_parameters(&function.sig);
        if let Some(block) = &function.default {
            self.check_body(&function.sig, block.brace_token);
        }
        visit::visit_trait_item_fn(self, function);
    }
}

/// Returns whether a parameter is a non-empty tuple or a reference to one.
fn is_tuple(input: &FnArg) -> bool {
    let FnArg::Typed(parameter) = input else { return false };
    let inner = match &*parameter.ty {
        syn::Type::Reference(reference) => &*reference.elem,
        other => other,
    };
    matches!(inner, syn::Type::Tuple(tuple) if !tuple.elems.is_empty())
}

/// Returns a type's last path segment, such as `Foo` for `a::Foo<T>`, or the source text of a type that is not a path.
fn type_name(ty: &syn::Type) -> String {
    match ty {
        syn::Type::Path(path) => path.path.segments.last().map(|segment| segment.ident.to_string()).unwrap_or_default(),
        other => other.span().source_text().unwrap_or_default().split_whitespace().collect(),
    }
}
