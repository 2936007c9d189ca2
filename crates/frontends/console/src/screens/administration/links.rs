//! The page of an object of any kind.

use api::object::ObjectKind;
use api::resource::Kind;
use web::Text;

use crate::context::Context;

/// Whether the user may see the objects of a kind.
pub fn may_list(cx: &Context, kind: ObjectKind) -> bool {
    match kind {
        ObjectKind::Cluster => cx.may("GET /v1/cluster/status"),
        ObjectKind::Other(kind) if Kind::CLUSTER_WIDE.contains(&kind) => cx.may("GET /v1/cluster/status"),
        ObjectKind::Other(kind) => cx.may(&format!("GET /v1/{}", kind.plural())),
        ObjectKind::User => cx.may("GET /v1/audit"),
        ObjectKind::Token => cx.may("GET /v1/tokens") && cx.may("GET /v1/cluster/status"),
        _ => cx.may("GET /v1/objects"),
    }
}

/// Returns the path of a kind's own screen, and the parameter that names an object there.
pub const fn screen(kind: ObjectKind) -> Option<(&'static str, &'static str)> {
    Some(match kind {
        ObjectKind::Server => ("/server", "name"),
        ObjectKind::Job => ("/job", "name"),
        ObjectKind::Container => ("/container", "name"),
        ObjectKind::Volume => ("/volume", "name"),
        ObjectKind::App => ("/app", "name"),
        ObjectKind::Stack => ("/stack", "name"),
        ObjectKind::Site => ("/site", "name"),
        ObjectKind::Operation => ("/operation", "id"),
        ObjectKind::Image => ("/images", "q"),
        ObjectKind::User => ("/users", "q"),
        ObjectKind::Project => ("/project", "project"),
        ObjectKind::Token => ("/tokens", "q"),
        ObjectKind::Other(Kind::Secret) => ("/secret", "name"),
        ObjectKind::Other(Kind::Config) => ("/config", "name"),
        ObjectKind::Other(Kind::Db) => ("/database", "name"),
        ObjectKind::Other(Kind::Backup) => ("/backup", "name"),
        ObjectKind::Other(Kind::Lb) => ("/balancer", "name"),
        _ => return None,
    })
}

/// Returns the URL of an object's page, unless the user may not read it.
pub fn href(cx: &Context, kind: ObjectKind, name: &str) -> Option<String> {
    may_list(cx, kind).then(|| match screen(kind) {
        Some((path, key)) => cx.href(path, &[(key, name)]),
        None if kind == ObjectKind::Cluster => cx.href("/", &[]),
        None => cx.href("/object", &[("kind", kind.as_str()), ("name", name)]),
    })
}

/// Returns an object's kind and name, as a link if the user may read its page.
pub fn link(cx: &Context, kind: ObjectKind, name: &str) -> Text {
    let text = format!("{kind} {name}");
    match href(cx, kind, name) {
        Some(href) => Text::link(text, href),
        None => Text::Plain(text),
    }
}
