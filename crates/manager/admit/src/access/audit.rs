//! Decides which requests the audit log records, what it keeps of their paths, and who reads which entries.

use crate::access::{Actor, Verb, is_open_path, kubernetes::outline};
use api::{
    ClusterState, Error, Result,
    cluster::{
        access::TOKEN_PREFIX,
        audit::{ANONYMOUS, AuditChain, AuditQuery, AuditRecord, AuditResult},
    },
    object::{ObjectKind, TOKEN_ID_LENGTH},
    path,
    project::ProjectScope,
};
use kubeobject::{Kind, path::Target, resource::Origin};

/// The longest text that is kept of anything that the caller chooses, in bytes.
const MAX_TEXT: usize = 200;

/// When the requests of a route are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// Not at all, because a refusal is an ordinary step of the protocol.
    Never,
    /// Only if they are refused.
    Refusals,
    /// With each commit, or else when they end.
    Change,
    /// Like a change, but success without a commit is not one.
    SignIn,
    /// Before they proceed, because they act outside a transaction.
    Before(AuditChain),
}

/// Whether a request comes from root or from a server. These have no rate limits.
pub fn is_from_host(record: &AuditRecord) -> bool {
    record.actor == "root" || record.actor.starts_with("server:")
}

impl Coverage {
    /// Returns the coverage of a request to the API.
    pub fn of_api(verb: Verb, record: &AuditRecord) -> Self {
        let (is_read, route) = (matches!(record.method.as_str(), "GET" | "HEAD"), record.path.as_str());
        match verb {
            // A web server asks for every request of every visitor.
            _ if is_open_path(route) && is_read && !route.ends_with("/callback") => Self::Never,
            _ if is_open_path(route) => Self::SignIn,
            _ if route == path::DISCOVERY && is_from_host(record) => Self::Refusals,
            Verb::Exec | Verb::Secrets => Self::Before(AuditChain::Access),
            Verb::Agent | Verb::List => Self::Refusals,
            _ if is_read || is_routine(&record.method, route) => Self::Refusals,
            _ if route == path::DISCOVERY || route.starts_with(path::SERVICES) => Self::Before(AuditChain::Change),
            _ if record.actor == ANONYMOUS => Self::SignIn,
            _ => Self::Change,
        }
    }

    /// Returns the coverage of a request to the registry. A push is recorded with its manifest, and not with each blob.
    pub fn of_registry(method: &str, route: &str, has_credentials: bool) -> Self {
        match method {
            "GET" | "HEAD" if !has_credentials => Self::Never,
            "GET" if route.trim_end_matches('/') == "/v2" => Self::SignIn,
            "PUT" if route.contains("/manifests/") => Self::Change,
            "DELETE" => Self::Change,
            _ => Self::Refusals,
        }
    }

    /// Returns the chain for the end of a request, if that needs an entry. `has_entry` tells whether it has one already.
    pub const fn chain_for(self, result: AuditResult, has_entry: bool) -> Option<AuditChain> {
        match (self, result) {
            (Self::Never, _) => None,
            (_, AuditResult::Refused) => Some(AuditChain::Attempt),
            (Self::Refusals, _) => None,
            (_, AuditResult::Accepted | AuditResult::Interrupted) if has_entry => None,
            (Self::Change, AuditResult::Accepted) => Some(AuditChain::Change),
            _ => Some(AuditChain::Attempt),
        }
    }
}

/// Whether Kubernetes controllers make a request all the time: a review, an Event, a status, or the renewal of a Lease.
fn is_routine(method: &str, route: &str) -> bool {
    outline(route).is_some_and(|target| match (method, target.resource.kind) {
        ("PUT" | "PATCH", Kind::Lease) | ("POST" | "PUT" | "PATCH", Kind::Event) => true,
        _ => target.resource.origin == Origin::Review || target.subresource.as_deref() == Some("status"),
    })
}

/// Returns the project that a path of the Kubernetes API names.
pub fn kubernetes_project(route: &str) -> Option<String> {
    let target = outline(route)?;
    target.namespace.or(target.name.filter(|_| target.resource.kind == Kind::Namespace)).as_deref().map(shortened)
}

/// Returns the object that a path names, such as `secret key`.
pub fn named_object(route: &str) -> Option<String> {
    if let Some(target) = Target::parse(route) {
        return Some(format!("{} {}", target.resource.kind.as_str().to_ascii_lowercase(), recorded_path(&target.name?)));
    }
    let route = recorded_path(route);
    let mut parts = route.strip_prefix("/v1/")?.split('/');
    let (collection, name) = (parts.next()?, parts.next()?);
    let kind = ObjectKind::all().find(|kind| match kind {
        ObjectKind::Other(kind) => kind.plural() == collection,
        _ => collection.strip_suffix('s') == Some(kind.as_str()),
    })?;
    Some(format!("{kind} {}", name.replace("%2F", "/").replace("%3A", ":")))
}

/// Limits an owner's query to the selected project. That excludes an earlier project of the same name.
pub fn readable(state: &ClusterState, actor: &Actor, query: AuditQuery) -> Result<AuditQuery> {
    let ProjectScope::One(id) = actor.scope else { return actor.may(Verb::Audit).map(|()| query) };
    actor.may(Verb::Own)?;
    let own = state.projects.name_of(id).filter(|own| query.project.as_ref().is_none_or(|asked| asked == own));
    let own = own.ok_or_else(|| Error::not_allowed("an owner may read only the audit entries of the selected project"))?;
    let created = state.projects.get(id).filter(|_| !id.is_default()).map(|project| project.created.0);
    Ok(AuditQuery { project: Some(own.to_owned()), since: query.since.max(created), ..query })
}

/// Whether a request belongs in the log of the project that it selects. Users and their cluster roles belong to no project.
pub fn is_about_project(route: &str) -> bool {
    !matches!(
        route.split('/').skip(2).collect::<Vec<_>>()[..],
        ["users", _] | ["users", _, "roles", "admin" | "auditor"] | ["objects", "project" | "user" | "token" | "server", _]
    )
}

/// Shortens text that the caller has chosen.
pub fn shortened(text: &str) -> String {
    text.char_indices().take_while(|(at, _)| *at < MAX_TEXT).map(|(_, character)| character).collect()
}

/// Returns a path without the segments that may be credentials, such as a token that was given in place of its id.
pub fn recorded_path(route: &str) -> String {
    let names_credentials = route.starts_with(path::TOKENS) || is_open_path(route);
    let is_secret = |part: &str| part.len() > TOKEN_ID_LENGTH && (names_credentials || part.starts_with(TOKEN_PREFIX));
    shortened(&route.split('/').map(|part| if is_secret(part) { "(hidden)" } else { part }).collect::<Vec<_>>().join("/"))
}
