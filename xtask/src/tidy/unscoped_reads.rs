//! Finds request code that reads the objects of all projects, and requires a reason for it in [`LIST`].
//!
//! In an adapter, every read of the whole state counts. In the service layer, which looks objects up by their stored names, every
//! iteration over a collection of all projects counts. The check is syntactic, so it does not follow calls or local variables.

use super::{finding::Finding, source::is_for_tests, workspace::Workspace};
use std::collections::BTreeMap;
use syn::{
    Expr, ExprForLoop, ExprMethodCall, Ident, ImplItemFn, ItemFn, ItemMod, Member,
    visit::{self, Visit},
};

/// The file that lists the allowed reads, one function in a line: `path function reason`.
pub const LIST: &str = "xtask/unscoped-reads.txt";
const ADAPTERS: [&str; 2] = ["crates/manager/control/src/http/", "crates/kubernetes/kubeapi/src/"];
const SERVICE: &str = "crates/manager/service/src/";
/// The fields of the state that hold objects of all projects.
const COLLECTIONS: &str = "jobs containers job_plans container_plans deleted_jobs images apps volumes transfers records owners issued \
    metadata manifests ended_transfers backups schedules operations stacks";
const ITERATORS: [&str; 5] = ["iter", "keys", "values", "all", "of_kind"];
/// The names of the variables and methods that provide the state.
const STATES: [&str; 3] = ["state", "cached", "cluster"];

/// Reports the reads that `list` lacks, and its entries that are no longer needed.
pub fn check(workspace: &Workspace, list: &str) -> Vec<Finding> {
    let mut reads = BTreeMap::new();
    for (path, source) in workspace.sources.iter().filter(|(_, source)| !source.test) {
        let is_adapter = ADAPTERS.iter().any(|start| path.starts_with(start));
        if is_adapter || path.starts_with(SERVICE) {
            reads.extend(find(&source.syntax, is_adapter).into_iter().map(|(function, line)| ((path.as_str(), function), line)));
        }
    }
    let mut findings = Vec::new();
    for (index, line) in list.lines().enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let problem = match Vec::from_iter(line.splitn(3, ' '))[..] {
            [path, function, _] if reads.remove(&(path, function.to_owned())).is_some() => continue,
            [_, _, _] => "this function no longer reads all projects: remove the line",
            _ => "a line needs a path, a function and a reason",
        };
        findings.push(Finding::new(LIST, index + 1, "unscoped-read", problem));
    }
    findings.extend(reads.into_iter().map(|((path, function), line)| {
        let message = format!("{function} reads all projects: use ScopedState or scope.entries, or give the reason in {LIST}");
        Finding::new(path, line, format!("unscoped-read/{function}"), message)
    }));
    findings
}

/// Returns the function and the line of each unscoped read.
fn find(file: &syn::File, is_adapter: bool) -> Vec<(String, usize)> {
    let mut visitor = Visitor { is_adapter, function: String::new(), reads: Vec::new() };
    visitor.visit_file(file);
    visitor.reads
}

/// Returns the name of the variable, field or method with which an expression ends.
fn last_name(expression: &Expr) -> Option<&Ident> {
    match expression {
        Expr::Path(path) => path.path.get_ident(),
        Expr::Field(syn::ExprField { member: Member::Named(name), .. }) => Some(name),
        Expr::MethodCall(call) => Some(&call.method),
        _ => None,
    }
}

fn is_state(expression: &Expr) -> bool {
    last_name(expression).is_some_and(|name| STATES.iter().any(|state| name == state))
}

fn is_collection(expression: &Expr) -> bool {
    match expression {
        Expr::Reference(reference) => is_collection(&reference.expr),
        Expr::Field(syn::ExprField { base, member: Member::Named(name), .. }) => {
            is_state(base) && COLLECTIONS.split(' ').any(|collection| name == collection)
        }
        _ => false,
    }
}

struct Visitor {
    is_adapter: bool,
    function: String,
    reads: Vec<(String, usize)>,
}

impl<'ast> Visit<'ast> for Visitor {
    fn visit_item_mod(&mut self, module: &'ast ItemMod) {
        if !is_for_tests(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_fn(&mut self, function: &'ast ItemFn) {
        self.function = function.sig.ident.to_string();
        visit::visit_item_fn(self, function);
    }

    fn visit_impl_item_fn(&mut self, function: &'ast ImplItemFn) {
        self.function = function.sig.ident.to_string();
        visit::visit_impl_item_fn(self, function);
    }

    fn visit_expr_for_loop(&mut self, each: &'ast ExprForLoop) {
        if is_collection(&each.expr) {
            self.reads.push((self.function.clone(), each.for_token.span.start().line));
        }
        visit::visit_expr_for_loop(self, each);
    }

    fn visit_expr_method_call(&mut self, call: &'ast ExprMethodCall) {
        let is_unscoped = match call.method.to_string().as_str() {
            "state" | "cached" | "subscribe" => self.is_adapter && is_state(&call.receiver),
            "placements" => is_state(&call.receiver),
            method => ITERATORS.contains(&method) && is_collection(&call.receiver),
        };
        if is_unscoped {
            self.reads.push((self.function.clone(), call.method.span().start().line));
        }
        visit::visit_expr_method_call(self, call);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reads_of_all_projects_are_found() {
        let text = "fn whole() { api.cluster.state(); }
            fn iterates() { tx.state().jobs.values(); }
            impl A { fn loops() { for one in &cached.stacks {} } }
            fn scoped() { scope.entries(&state.jobs); state.jobs.get(name); template.containers.iter(); state.servers.keys(); }
            #[cfg(test)] mod tests { fn test() { state.jobs.keys(); } }";
        let names = |is_adapter| Vec::from_iter(find(&syn::parse_file(text).unwrap(), is_adapter).into_iter().map(|read| read.0));
        assert_eq!(names(true), ["whole", "iterates", "loops"]);
        assert_eq!(names(false), ["iterates", "loops"]);
    }
}
