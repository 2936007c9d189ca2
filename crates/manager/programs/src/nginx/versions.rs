//! Generates the upstreams and variables that keep a visitor's requests on one version during a deployment, for Nginx without Lua.
//! `balancer.lua` has the same rules.
//!
//! A cookie names the version that answered the visitor's last page. Assets come from that version, and from another one after a
//! 404. Other requests follow the cookie only in a guard's trial, because the last old instance of a rolling upgrade could not
//! serve all of its visitors.

use super::{Pool, block, fingerprint, headers::Module, upstream::Upstream};
use crate::proxy::{Member, Role, Version};
use api::resource::frontend::proxy::HttpOptions;
use std::collections::BTreeSet;

/// What Nginx needs for one route during a deployment.
pub struct Versions {
    /// The variable that holds the upstream for an asset.
    pub assets: String,
    /// The variable that holds the upstream for any other request.
    pub pages: String,
    /// The variable that holds the `Set-Cookie` header, if the response needs one.
    pub cookie: String,
    /// The `upstream` and `map` blocks.
    pub blocks: Vec<String>,
}

impl Versions {
    /// Returns `None` outside a deployment, and for gRPC, whose clients have no cookies.
    pub fn new(pool: &Pool, options: &HttpOptions, host: &str) -> Option<Self> {
        let versions: BTreeSet<Version> = pool.members.iter().filter_map(|member| member.version).collect();
        let cookie = versions.first().filter(|_| pool.module() == Module::Proxy)?.cookie_name();
        let is_trial = pool.members.iter().any(|member| member.trial.is_some());
        let mut blocks = Vec::new();
        let mut choice = |key: &str, members: Vec<Member>| {
            let own = Pool { members, scheme: pool.scheme, path: None, follows_instances: true };
            let upstream = Upstream::new(&own, options, host);
            blocks.push(upstream.block(None));
            format!("{key} {};\n", upstream.name())
        };
        let active: Vec<Member> = pool.members.iter().filter(|member| member.role != Role::Former).cloned().collect();
        let mut pages = choice("default", active.clone());
        let mut assets = choice("default", preferring(&pool.members, |member| member.role == Role::Direct));
        for version in versions {
            let has_version = |member: &Member| member.version == Some(version);
            assets += &choice(&version.cookie_value(), preferring(&pool.members, has_version));
            if is_trial && active.iter().any(has_version) {
                pages += &choice(&version.cookie_value(), preferring(&active, has_version));
            }
        }
        let headers: BTreeSet<String> = active.iter().filter_map(|member| cookie_rule(member, is_trial)).collect();
        let mut variable = |source: &str, body: &str| {
            let name = format!("$version_{:016x}", fingerprint(format!("{source} {body}").as_bytes()));
            blocks.push(block(&format!("map {source} {name}"), body));
            name
        };
        let source = format!("$cookie_{cookie}");
        let (assets, pages) = (variable(&source, &assets), variable(&source, &pages));
        let cookie = variable(&format!("{source}|$http_accept|$upstream_addr"), &headers.into_iter().collect::<String>());
        Some(Self { assets, pages, cookie, blocks })
    }
}

/// Returns the members with all as backups that are not preferred.
fn preferring(members: &[Member], is_preferred: impl Fn(&Member) -> bool) -> Vec<Member> {
    let role = |member: &Member| if is_preferred(member) { Role::Direct } else { Role::Backup };
    members.iter().map(|member| Member { role: role(member), ..member.clone() }).collect()
}

/// Generates the line of a `map` that sets the cookie if this member has answered a page, and the visitor has another value.
fn cookie_rule(member: &Member, is_trial: bool) -> Option<String> {
    let version = member.version?;
    let (name, value, address) = (version.cookie_name(), version.cookie_value(), member.target.replace('.', "[.]"));
    let is_page = if is_trial { "" } else { "(?=.*text/html)" };
    Some(format!("\"~^(?!{value}[|]){is_page}.*[| ]{address}$\" \"{name}={value}; Path=/; HttpOnly; SameSite=Lax\";\n"))
}
