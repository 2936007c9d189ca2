//! Applies `extends`: merges a service over a copy of its base, which may be in another file.

use super::{
    merge,
    source::{self, Scope},
};
use crate::{
    Position,
    context::Context,
    limits::EXTENDS_DEPTH_MAX,
    syntax::paths,
    yaml::{Map, Node, Tag, Value},
};
use api::Result;
use std::collections::BTreeMap;

/// A service, given by the path of its file and its name. The path is empty for the document that is being loaded.
type ServiceId = (String, String);

/// Applies `extends` to every service of a document.
pub fn apply(document: &mut Node, scope: Scope, context: &mut Context) -> Result<()> {
    let Some(services) = document.get_mut("services").and_then(Node::map_mut) else { return Ok(()) };
    let names: Vec<String> = services.keys().cloned().collect();
    let files = BTreeMap::from([(String::new(), std::mem::take(services))]);
    let mut resolver = Resolver { scope, context, files, chain: Vec::new(), depths: BTreeMap::new() };
    for name in names {
        resolver.resolve(&(String::new(), name))?;
    }
    *services = resolver.files.remove("").unwrap_or_default();
    Ok(())
}

struct Resolver<'a, 'b> {
    scope: Scope<'a>,
    context: &'a mut Context<'b>,
    /// The services of each file. A service is resolved in place and loses its `extends`, so each is resolved only once.
    files: BTreeMap<String, Map>,
    /// The services that are being resolved, each the base of the one before.
    chain: Vec<ServiceId>,
    /// The number of bases below each resolved service.
    depths: BTreeMap<ServiceId, usize>,
}

impl Resolver<'_, '_> {
    fn service(&mut self, (file, name): &ServiceId) -> Option<&mut Node> {
        self.files.get_mut(file)?.get_mut(name)
    }

    fn resolve(&mut self, id: &ServiceId) -> Result<()> {
        let extends = self.service(id).and_then(|service| service.remove("extends"));
        let Some(extends) = extends.filter(|extends| extends.tag != Tag::Reset) else { return Ok(()) };
        let base_id = self.find_base(&extends, &id.0)?;
        self.chain.push(id.clone());
        if self.chain.contains(&base_id) {
            return Err(extends.at.error("extends forms a cycle: the service is a base of its own base"));
        }
        check_depth(self.chain.len(), &extends.at)?;
        self.resolve(&base_id)?;
        self.chain.pop();
        let depth = self.depths.get(&base_id).map_or(1, |depth| depth + 1);
        check_depth(depth, &extends.at)?;
        self.depths.insert(id.clone(), depth);

        let mut merged = self.service(&base_id).cloned().unwrap_or_default();
        self.context.budget.add(merged.size(), &extends.at)?;
        merge::clear_tags(&mut merged);
        let Some(service) = self.service(id) else { return Ok(()) };
        let (at, tag) = (service.at.clone(), service.tag);
        merge::merge(&mut merged, std::mem::take(service), &["services", &id.1])?;
        merge::remove_duplicates(&mut merged)?;
        *service = Node { value: merged.value, at, tag };
        Ok(())
    }

    fn find_base(&mut self, extends: &Node, own_file: &str) -> Result<ServiceId> {
        crate::model::check_keys(extends, &["service", "file"])?;
        let name = extends.get_text("service").ok_or_else(|| extends.at.error("extends must name a service"))?;
        let file = match extends.get("file").filter(|file| !file.is_null()) {
            Some(file) => self.load(file)?,
            None => own_file.to_owned(),
        };
        let services = self.files.get(&file);
        if !services.is_some_and(|services| services.contains_key(name)) {
            let at = extends.position(&["service"]);
            let known = services.into_iter().flat_map(Map::keys).map(String::as_str);
            return Err(at.unknown(format!("the base service {} is not defined", at.quote(name)), name, known));
        }
        Ok((file, name.to_owned()))
    }

    /// Loads the services of another file unless they are loaded, and returns its path.
    fn load(&mut self, file: &Node) -> Result<String> {
        let path = source::path(file, self.scope.directory)?;
        if !self.files.contains_key(&path) {
            let mut tree = Node::new(Value::Map(Map::new()), &file.at);
            for mut document in source::read(&path, Some(&file.at), self.context)? {
                source::prepare(&mut document, self.scope.variables, self.context)?;
                merge::merge(&mut tree, document, &[])?;
            }
            paths::resolve(&mut tree, &paths::parent(&path), self.context)?;
            let services = tree.get_mut("services").and_then(Node::map_mut).map(std::mem::take);
            self.files.insert(path.clone(), services.unwrap_or_default());
        }
        Ok(path)
    }
}

fn check_depth(depth: usize, at: &Position) -> Result<()> {
    if depth > EXTENDS_DEPTH_MAX {
        Err(at.error(format!("extends is nested more than {EXTENDS_DEPTH_MAX} levels deep")))
    } else {
        Ok(())
    }
}
