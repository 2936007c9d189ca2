//! Finds the fields that a set of types contains, directly or through other types.
//!
//! The search is syntactic. A name stands for the type of that name in the same file, or else for those that fit its import best.

use crate::tidy::{
    source::is_for_tests,
    workspace::{Package, Workspace},
};
use proc_macro2::{TokenStream, TokenTree};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};
use syn::{
    Attribute, Fields, Generics, Ident, Item, Meta, Type, TypePath, UseTree,
    spanned::Spanned as _,
    visit::{self, Visit},
};

/// The crates whose types any file can name without naming their crate, because `api` re-exports `model`.
const SHARED_CRATES: [&str; 2] = ["model", "api"];
/// The numbers, addresses, collections, and the enums that macros define. Any other type without a definition counts as free text.
const NOT_TEXT: &str = "bool char u8 u16 u32 u64 u128 usize i16 i32 i64 f32 f64 NonZeroU16 NonZeroU32 IpAddr Ipv4Addr Ipv6Addr \
    SocketAddr SocketAddrV4 IpNet Ipv4Net Ipv6Net Option Box Arc Vec VecDeque BTreeSet BTreeMap OrdMap Self Kind OperationKind";
/// The maximum number of aliases that are followed from one name. It ends the search at an alias that names itself.
const MAX_ALIAS_DEPTH: usize = 8;

/// The name of a type as a file spells it, such as `["view", "Token"]`.
pub type Mention = Vec<String>;

/// A field of a struct or of an enum's variant.
pub struct Field {
    /// The name within its type: `field`, `Variant.field`, or `Variant` or `0` for an unnamed field.
    pub name: String,
    pub line: usize,
    /// The function of `reader::content` that the field declares.
    pub content: Option<String>,
    types: Vec<Mention>,
}

/// A struct, an enum or an alias.
pub struct Definition<'a> {
    pub name: String,
    pub path: &'a str,
    package: &'a Package,
    shape: Shape,
}

enum Shape {
    Fields(Vec<Field>),
    Alias(Vec<Mention>),
}

/// The types of the workspace, by name.
pub struct Types<'a> {
    workspace: &'a Workspace,
    by_name: BTreeMap<String, Vec<Definition<'a>>>,
}

impl<'a> Types<'a> {
    pub fn read(workspace: &'a Workspace) -> Self {
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for package in &workspace.packages {
            for (path, source) in workspace.sources_of(package).filter(|(_, source)| !source.test) {
                for (name, shape) in definitions(&source.syntax.items) {
                    by_name.entry(name.clone()).or_default().push(Definition { name, path, package, shape });
                }
            }
        }
        Self { workspace, by_name }
    }

    /// Returns the fields of free text that the `roots` contain. Each root has the path of the file that mentions it.
    pub fn text_fields(&self, roots: &[(&str, Mention)]) -> Vec<(&Definition<'a>, &Field)> {
        let mut pending: Vec<_> = roots.iter().flat_map(|(path, mention)| self.expand(path, mention, 0)).flatten().collect();
        let (mut seen, mut found) = (BTreeSet::new(), Vec::new());
        while let Some(definition) = pending.pop() {
            let Shape::Fields(fields) = &definition.shape else { continue };
            if !seen.insert((definition.path, &definition.name)) {
                continue;
            }
            for field in fields {
                let parts = Vec::from_iter(field.types.iter().flat_map(|mention| self.expand(definition.path, mention, 0)));
                if parts.iter().any(Option::is_none) {
                    found.push((definition, field));
                }
                // This declaration hides every string below the field, including those that are added later.
                if field.content.as_deref() != Some("sensitive") {
                    pending.extend(parts.into_iter().flatten());
                }
            }
        }
        found
    }

    /// Returns the structs and enums that a name stands for, looking through aliases. `None` stands for free text.
    fn expand(&self, path: &str, mention: &[String], depth: usize) -> Vec<Option<&Definition<'a>>> {
        let definitions = self.resolve(path, mention);
        if definitions.is_empty() || depth == MAX_ALIAS_DEPTH {
            return if is_not_text(mention) { Vec::new() } else { vec![None] };
        }
        let mut parts = Vec::new();
        for definition in definitions {
            match &definition.shape {
                Shape::Fields(_) => parts.push(Some(definition)),
                Shape::Alias(types) => {
                    parts.extend(types.iter().flat_map(|inner| self.expand(definition.path, inner, depth + 1)))
                }
            }
        }
        parts
    }

    /// Returns the definitions that a name in the file at `path` can stand for.
    fn resolve(&self, path: &str, mention: &[String]) -> Vec<&Definition<'a>> {
        let mut full = mention.to_vec();
        for item in self.workspace.sources.get(path).into_iter().flat_map(|source| &source.syntax.items) {
            if let Item::Use(import) = item
                && let Some(imported) = mention.first().and_then(|first| imported_path(&import.tree, first))
            {
                full = [&imported[..], &mention[1..]].concat();
            }
        }
        if full.first().is_some_and(|first| first == "super") {
            full.splice(..1, path.split('/').skip_while(|part| *part != "src").skip(1).map(str::to_owned));
        }
        let Some((name, modules)) = full.split_last() else { return Vec::new() };
        if modules.first().is_some_and(|first| first == "serde_json" || first == "std") {
            return Vec::new();
        }
        let is_visible = |definition: &&Definition<'_>| {
            let Package { name, directory, .. } = definition.package;
            SHARED_CRATES.contains(&name.as_str()) || modules.first() == Some(name) || Path::new(path).starts_with(directory)
        };
        let fit = |definition: &Definition<'_>| {
            let parts = Vec::from_iter(definition.path.trim_end_matches(".rs").split('/'));
            let is_local = modules.is_empty() && definition.path == path;
            (is_local, modules.iter().filter(|module| parts.contains(&module.as_str())).count())
        };
        let candidates = self.by_name.get(name).into_iter().flatten().filter(is_visible);
        let best = candidates.clone().map(fit).max();
        candidates.filter(|definition| Some(fit(definition)) == best).collect()
    }
}

fn is_not_text(mention: &[String]) -> bool {
    mention.last().is_some_and(|name| NOT_TEXT.split_whitespace().any(|known| known == name))
}

/// Returns the path that a `use` item imports under `name`.
fn imported_path(tree: &UseTree, name: &str) -> Option<Mention> {
    match tree {
        UseTree::Path(path) => Some([vec![path.ident.to_string()], imported_path(&path.tree, name)?].concat()),
        UseTree::Name(own) if own.ident == name => Some(vec![name.to_owned()]),
        UseTree::Rename(own) if own.rename == name => Some(vec![own.ident.to_string()]),
        UseTree::Group(group) => group.items.iter().find_map(|item| imported_path(item, name)),
        _ => None,
    }
}

/// Returns the types among `items`, with their names.
fn definitions(items: &[Item]) -> Vec<(String, Shape)> {
    let mut found = Vec::new();
    for item in items {
        match item {
            Item::Struct(item) => found.push((item.ident.to_string(), Shape::Fields(fields(None, &item.fields, &item.generics)))),
            Item::Enum(item) => {
                let variants = item.variants.iter().filter(|variant| !is_skipped(&variant.attrs));
                let all = variants.flat_map(|variant| fields(Some(&variant.ident), &variant.fields, &item.generics));
                found.push((item.ident.to_string(), Shape::Fields(all.collect())));
            }
            Item::Type(item) => found.push((item.ident.to_string(), Shape::Alias(mentions(&item.ty, &item.generics)))),
            // The enum `Spec` is generated from the list in this macro.
            Item::Macro(item) if item.ident.as_ref().is_some_and(|name| name == "resources") => {
                found.push(("Spec".to_owned(), Shape::Alias(specs(item.mac.tokens.clone()))));
            }
            Item::Mod(module) if !is_for_tests(&module.attrs) => {
                found.extend(module.content.iter().flat_map(|(_, items)| definitions(items)));
            }
            _ => {}
        }
    }
    found
}

/// Returns the spec types that the macro `resources!` lists. They are its only capitalised words.
fn specs(tokens: TokenStream) -> Vec<Mention> {
    let of_token = |token| match token {
        TokenTree::Group(group) => specs(group.stream()),
        TokenTree::Ident(name) if name.to_string().starts_with(char::is_uppercase) => {
            vec![vec!["resource".to_owned(), name.to_string()]]
        }
        _ => Vec::new(),
    };
    tokens.into_iter().flat_map(of_token).collect()
}

fn fields(variant: Option<&Ident>, fields: &Fields, generics: &Generics) -> Vec<Field> {
    let describe = |(index, field): (usize, &syn::Field)| {
        let own = field.ident.as_ref().map_or_else(|| index.to_string(), Ident::to_string);
        let name = match variant {
            Some(variant) if field.ident.is_none() && fields.len() == 1 => variant.to_string(),
            Some(variant) => format!("{variant}.{own}"),
            None => own,
        };
        let content = serde_options(&field.attrs).find_map(|option| {
            Some(option.strip_prefix("serialize_with=")?.trim_matches('"').rsplit_once("content::")?.1.to_owned())
        });
        Field { name, line: field.ty.span().start().line, content, types: mentions(&field.ty, generics) }
    };
    fields.iter().enumerate().filter(|(_, field)| !is_skipped(&field.attrs)).map(describe).collect()
}

/// Returns the options in `#[serde(…)]` attributes, without spaces.
fn serde_options(attributes: &[Attribute]) -> impl Iterator<Item = String> {
    attributes.iter().flat_map(|attribute| match &attribute.meta {
        Meta::List(list) if list.path.is_ident("serde") => {
            list.tokens.to_string().split(',').map(|option| option.split_whitespace().collect()).collect()
        }
        _ => Vec::new(),
    })
}

fn is_skipped(attributes: &[Attribute]) -> bool {
    serde_options(attributes).any(|option| option == "skip" || option == "skip_serializing")
}

/// Returns the names within a type, except the parameters in `generics`.
pub fn mentions(within: &Type, generics: &Generics) -> Vec<Mention> {
    let mut visitor = Mentions(Vec::new());
    visitor.visit_type(within);
    visitor.0.retain(|mention| generics.type_params().all(|parameter| parameter.ident != mention[0]));
    visitor.0
}

struct Mentions(Vec<Mention>);

impl<'ast> Visit<'ast> for Mentions {
    fn visit_type_path(&mut self, path: &'ast TypePath) {
        self.0.push(path.path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit::visit_type_path(self, path);
    }
}
