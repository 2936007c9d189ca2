//! Generates the table of a web server's backends, and the directives that let `balancer.lua` choose from it.
//!
//! A reload closes the idle connections of all clients, and a client that sends just then loses its request. The addresses of
//! instances are therefore data that Nginx reads while it runs. Nothing else in this module depends on them.

use super::{Host, Pool, block, fingerprint, upstream::Upstream};
use crate::proxy::{Member, Role, Version};
use api::{Name, network::request_counters::nginx_counter_file};

/// The directives of the `http` block that the table needs.
pub const SETUP: &str = include_str!("table.conf");
/// The directives that count the responses of a guard's trial in the files that the balancer has named.
pub const TRIAL_LOGS: &str =
    "access_log /$trial_responses counter if=$trial_responses;\naccess_log /$trial_failure counter if=$trial_failure;\n";
/// The variable in which the balancer puts the `Set-Cookie` header that ties a visitor to a version.
pub const COOKIE_VARIABLE: &str = "$version_cookie";
/// The directive that tells the balancer that a request is for an asset.
pub const MARK_ASSET: &str = "set $is_asset 1;\n";

/// A route whose members are in the table.
pub struct TableRoute {
    /// The name of the route's upstream and of its line. It depends on the protocol and the TLS settings, so that a worker with
    /// an older configuration never reaches members that expect others.
    pub name: String,
    is_sticky: bool,
}

impl TableRoute {
    pub fn new(host: &Host<'_>, path: &str, pool: &Pool) -> Self {
        let protocol = Upstream::new(pool, &host.options(path), host.name).protocol();
        let name = format!("route.{:032x}", fingerprint(format!("{} {path} {protocol}", host.name).as_bytes()));
        Self { name, is_sticky: host.is_sticky(path) }
    }

    /// Generates the `upstream` block. Nginx requires a `server` line, which the balancer never uses.
    pub fn upstream(&self) -> String {
        let body = format!(
            "server 0.0.0.1;\nbalancer_by_lua_block {{ backends.pick(\"{}\"{}) }}\n{}",
            self.name,
            if self.is_sticky { ", true" } else { "" },
            super::upstream::KEEP_ALIVE
        );
        block(&format!("upstream {}", self.name), &body)
    }

    /// Generates the directive that leads to [`Self::unavailable`].
    pub fn error_page(&self) -> String {
        format!("error_page 500 = @{};\n", self.name)
    }

    /// Generates the location that answers 503 while the route has no members. A balancer can only cause the status 500.
    pub fn unavailable(&self, settings: &str) -> String {
        block(
            &format!("location @{}", self.name),
            &format!("{settings}{}return 500;\n", block("if ($no_backend)", "return 503;\n")),
        )
    }
}

/// Generates the table. Each line has a route's name, its job's counter file, the name of its cookie, and its members. A member has
/// an address, a weight, a role, a version, and the counter files of a trial. A hyphen stands for an absent field.
pub fn render(hosts: &[Host<'_>]) -> String {
    let mut text = String::new();
    for host in hosts {
        for (path, pool) in host.pools().filter(|(_, pool)| pool.follows_instances) {
            let counter = counter_field(pool.members.iter().find_map(|member| member.counted_for.as_ref()));
            let cookie = pool.members.iter().find_map(|member| member.version).map_or_else(absent, Version::cookie_name);
            let fields = [TableRoute::new(host, path, pool).name, counter, cookie];
            text += &fields.into_iter().chain(pool.members.iter().map(member_field)).collect::<Vec<_>>().join(" ");
            text.push('\n');
        }
    }
    text
}

fn member_field(member: &Member) -> String {
    let role = match member.role {
        Role::Direct => "direct",
        Role::Holder => "holder",
        Role::Backup => "backup",
        Role::Former => "former",
    };
    let version = member.version.map_or_else(absent, Version::cookie_value);
    let responses = counter_field(member.trial.as_ref().map(|trial| &trial.responses));
    let errors = counter_field(member.trial.as_ref().map(|trial| &trial.errors));
    format!("{},{},{role},{version},{responses},{errors}", member.target, member.weight)
}

fn counter_field(counter: Option<&Name>) -> String {
    counter.map_or_else(absent, nginx_counter_file)
}

fn absent() -> String {
    "-".to_owned()
}
