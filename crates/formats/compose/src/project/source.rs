//! Reads one Compose file and prepares its documents for merging.

use crate::{
    Position, Variables,
    context::Context,
    syntax::{self, paths},
    variables::interpolate,
    yaml::{self, Node},
};
use api::Result;

/// What the files of one project, or of one item of `include`, have in common.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The directory that relative paths start at.
    pub directory: &'a str,
    pub variables: &'a Variables,
}

/// Parses the documents of a file. `from` is the place that names the file, unless the command line does.
pub fn read(path: &str, from: Option<&Position>, context: &mut Context) -> Result<Vec<Node>> {
    let name = context.display_name(path);
    context.budget.add_file(from.unwrap_or(&Position::new(&name, 1, 1)))?;
    let documents = yaml::parse(&context.read(path, from)?, &name, &mut context.budget)?;
    match documents.iter().find(|document| document.map().is_none()) {
        Some(document) => Err(document.wrong_type("a Compose file", "a mapping with keys such as services")),
        None => Ok(documents),
    }
}

/// Substitutes the variables of a document, and expands its short syntax.
pub fn prepare(document: &mut Node, variables: &Variables, context: &mut Context) -> Result<()> {
    if context.interpolate {
        interpolate::tree(document, variables, context)?;
    }
    syntax::expand(document, context)
}

/// The absolute form of the path that a node gives for another file.
pub fn path(node: &Node, directory: &str) -> Result<String> {
    let path = node.text().ok_or_else(|| node.wrong_type("a path", "a string"))?;
    if paths::is_remote(path) {
        return Err(node.at.error("Roost reads only local Compose files; download this one and give its path"));
    }
    Ok(paths::join(directory, path))
}
