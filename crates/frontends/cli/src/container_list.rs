//! The paths of parts of the list of containers, which is too long to fetch in a large cluster.
//!
//! An older manager returns the whole list, so callers still filter the rows.

use api::{Name, path};
use std::{collections::BTreeSet, fmt::Display};

/// The most bytes of job and container names in one URL. It is well below the limit on a request's headers.
const MAX_QUERY_BYTES: usize = 8_192;

/// Returns the path of the containers that belong to no job.
pub fn standalone() -> String {
    format!("{}?standalone=true", path::CONTAINERS)
}

/// Returns the path of the named containers, and of the instances of the named jobs.
pub fn of(names: impl IntoIterator<Item = impl Display>) -> String {
    format!("{}?{}", path::CONTAINERS, workload_query(names))
}

/// Returns the query that selects containers and jobs by name. An instance's name stands for its job. With too many names, it
/// selects everything.
pub fn workload_query(names: impl IntoIterator<Item = impl Display>) -> String {
    let workload = |name: String| path::segment(name.split('/').next().unwrap_or_default());
    let names: BTreeSet<_> = names.into_iter().map(|name| workload(name.to_string())).collect();
    let query = format!("of={}", Vec::from_iter(names).join(","));
    if query.len() > MAX_QUERY_BYTES { String::new() } else { query }
}

/// Returns the query that selects one server, or all.
pub fn server_query(server: Option<&Name>) -> String {
    server.map(|server| format!("server={server}")).unwrap_or_default()
}
