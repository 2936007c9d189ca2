//! The labels of servers, including those that every server has without being given them.

use api::{
    cluster::{
        constraints::allows_server,
        server::{BUILDS_LABEL, ServerSpec},
    },
    image::Platform,
    object::LabelSelector,
    spec::PlacementRules,
};
use std::{borrow::Cow, collections::BTreeMap};

/// The label that only managers have.
const MANAGER: &str = "node-role.kubernetes.io/control-plane";
const HOSTNAME: &str = "kubernetes.io/hostname";
const IMPLICIT: [&str; 6] =
    [HOSTNAME, "kubernetes.io/os", "kubernetes.io/arch", "beta.kubernetes.io/os", "beta.kubernetes.io/arch", MANAGER];

/// Returns all labels of a server. A label that a user has set takes precedence over an implicit one.
pub fn server_labels(server: &ServerSpec) -> BTreeMap<String, String> {
    let implicit = IMPLICIT.into_iter().filter_map(|key| Some((key.to_owned(), label(server, key)?.into_owned())));
    implicit.chain(server.labels.clone()).collect()
}

/// Returns the value of one of [`server_labels`].
pub(super) fn label<'s>(server: &'s ServerSpec, key: &str) -> Option<Cow<'s, str>> {
    match (server.labels.get(key), key) {
        (Some(value), _) => Some(Cow::Borrowed(value.as_str())),
        (None, HOSTNAME) => Some(Cow::Borrowed(server.name.as_str())),
        (None, "kubernetes.io/os" | "beta.kubernetes.io/os") => Some(Cow::Borrowed("linux")),
        (None, "kubernetes.io/arch" | "beta.kubernetes.io/arch") => {
            Platform::from_server(&server.facts).map(|platform| Cow::Owned(platform.architecture().to_owned()))
        }
        (None, MANAGER) => server.manager.then_some(Cow::Borrowed("")),
        (None, _) => None,
    }
}

pub(crate) fn matches(selector: &LabelSelector, server: &ServerSpec) -> bool {
    selector.0.iter().all(|requirement| requirement.accepts(label(server, &requirement.key).as_deref()))
}

/// Whether a job's server selectors allow this server.
pub(crate) fn is_selected(rules: &PlacementRules, server: &ServerSpec) -> bool {
    rules.selectors.is_empty() || rules.selectors.iter().any(|selector| matches(selector, server))
}

/// Whether a job's rules let it run on a server that is reserved for builds: they name their servers or that label, or ask for
/// every server.
pub(crate) fn asks_for_build_servers(rules: &PlacementRules) -> bool {
    let mut selected = rules.selectors.iter().flat_map(|selector| &selector.0);
    rules.global
        || !rules.servers.is_empty()
        || rules.require.contains_key(BUILDS_LABEL)
        || selected.any(|requirement| [BUILDS_LABEL, HOSTNAME].contains(&requirement.key.as_str()) && !requirement.accepts(None))
}

/// Whether a job's list of servers, its required labels and its selectors all allow this server.
pub fn is_allowed(rules: &PlacementRules, server: &ServerSpec) -> bool {
    allows_server(rules, &server.name, &server.labels, |selector| matches(selector, server))
}
