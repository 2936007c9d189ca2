//! The permission table (verb × role) and the verb that each route requires. A route that is not listed here is for
//! administrators only.

use api::cluster::access::Role;

/// Whether a role may perform an action ([`Verb`]): one cell of the permission table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permit {
    Yes,
    /// Allowed only for the job and the repositories that the caller's token names.
    Own,
    No,
}

macro_rules! table {
    ($($verb:ident $word:literal $admin:ident $read:ident $metrics:ident $deploy:ident $action:literal;)*) => {
        /// An action that a role may or may not perform.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Verb { $($verb),* }

        impl Verb {
            /// Returns the verb's name in the documentation and in the OpenAPI description.
            pub const fn word(self) -> &'static str {
                match self { $(Self::$verb => $word),* }
            }

            /// Returns the phrase that completes the error message "the role may not …".
            pub const fn action(self) -> &'static str {
                match self { $(Self::$verb => $action),* }
            }

            /// Returns whether `role` may use this verb.
            pub const fn permit(self, role: &Role) -> Permit {
                match (self, role) {$(
                    (Self::$verb, Role::Admin) => Permit::$admin,
                    (Self::$verb, Role::Read) => Permit::$read,
                    (Self::$verb, Role::Metrics) => Permit::$metrics,
                    (Self::$verb, Role::Deploy(_)) => Permit::$deploy,
                )*}
            }
        }
    };
}

table! {
    //                      admin read metrics deploy
    Identify   "identify"   Yes   Yes  Yes     Yes    "read its own identity";
    Metrics    "metrics"    Yes   Yes  Yes     No     "read metrics";
    List       "list"       Yes   Yes  No      No     "list or show what the cluster has";
    Logs       "logs"       Yes   Yes  No      No     "read logs";
    ShowJob    "show-job"   Yes   Yes  No      Own    "show this job";
    Upgrade    "upgrade"    Yes   No   No      Own    "upgrade this job";
    Pull       "pull"       Yes   No   No      Own    "use images of this repository";
    Push       "push"       Yes   No   No      Own    "push to this repository";
    Secrets    "secrets"    Yes   No   No      No     "read secrets, configs or passwords";
    Exec       "exec"       Yes   No   No      No     "enter containers or copy their files";
    Root       "root"       Yes   No   No      No     "change what has root on a server";
    Tokens     "tokens"     Yes   No   No      No     "manage tokens";
    Administer "administer" Yes   No   No      No     "administer the cluster";
    Agent      "agent"      No    No   No      No     "speak for a server";
}

/// The verb that each method and path requires. `*` matches any method or segment, `**` any remainder (even an empty one), and
/// `a|b` either word. `{job}` matches the job that [`Permit::Own`] refers to.
const ROUTES: &[(&str, &str, Verb)] = &[
    ("GET", "/v1/version|whoami|openapi.json", Verb::Identify),
    ("GET", "/metrics", Verb::Metrics),
    ("GET", "/v1/metrics/**", Verb::Metrics),
    ("GET", "/v1/servers|containers|jobs|images|apps|services|volumes|stats|events|certificates|registry", Verb::List),
    ("GET", "/v1/servers|containers|images|volumes|why|chains/*", Verb::List),
    ("GET", "/v1/containers/*/detail|size|snapshots|schedule", Verb::List),
    ("GET", "/v1/dbs|endpoints|lbs|networks|rules|vips|webservers", Verb::List),
    ("GET", "/v1/dbs|endpoints|lbs|networks|rules|vips|webservers/*", Verb::List),
    ("GET", "/v1/transfers|webhooks|webhooks:status", Verb::List),
    ("GET", "/v1/transfers|webhooks/*", Verb::List),
    ("GET", "/v1/autoscalers|autoscalers:status", Verb::List),
    ("GET", "/v1/autoscalers/*", Verb::List),
    ("GET", "/v1/fleets|fleets:status", Verb::List),
    ("GET", "/v1/fleets/*", Verb::List),
    ("GET", "/v1/backups:status", Verb::List),
    ("GET", "/v1/pools|shares", Verb::List),
    ("GET", "/v1/pools|shares/*", Verb::List),
    ("POST", "/v1/images:outdated", Verb::List),
    ("GET", "/v1/containers/*/logs", Verb::Logs),
    ("GET", "/v1/logs/*", Verb::Logs),
    ("GET", "/v1/cluster/status", Verb::List),
    ("GET", "/v1/cluster/strays", Verb::List),
    ("GET", "/v1/cluster/upgrade", Verb::List),
    ("GET", "/v1/drill/**", Verb::List),
    ("GET", "/v1/rebalance/settings", Verb::List),
    ("GET", "/v1/stacks", Verb::List),
    ("GET", "/v1/stacks/*", Verb::List),
    ("GET", "/v1/jobs/{job}", Verb::ShowJob),
    ("GET", "/v1/jobs/*/runs", Verb::List),
    ("GET", "/v1/objects|changes", Verb::List),
    ("GET", "/v1/objects/*/*", Verb::List),
    ("GET", "/v1/operations", Verb::ShowJob),
    ("GET", "/v1/operations/*", Verb::ShowJob),
    ("GET", "/v1/settled", Verb::ShowJob),
    ("POST", "/v1/jobs/{job}/upgrade", Verb::Upgrade),
    ("GET", "/v1/secrets|configs/**", Verb::Secrets),
    ("GET", "/v1/apps/*", Verb::Secrets),
    ("POST", "/v1/dbs/*/passwords", Verb::Secrets),
    ("*", "/v1/containers/*/exec|attach|archive|diff", Verb::Exec),
    ("*", "/v1/tokens/**", Verb::Tokens),
    ("*", "/v1/agent/**", Verb::Agent),
];

/// Returns the verb that a request requires, and the job that it names. Like the router, this neither decodes nor normalises the
/// path.
pub fn route<'a>(method: &str, path: &'a str) -> (Verb, Option<&'a str>) {
    let method = if method == "HEAD" { "GET" } else { method };
    let found = ROUTES.iter().find(|(methods, pattern, _)| matches_segment(methods, method) && matches_path(pattern, path));
    found.map_or((Verb::Administer, None), |(_, pattern, verb)| {
        (*verb, pattern.split('/').zip(path.split('/')).find_map(|(part, segment)| (part == "{job}").then_some(segment)))
    })
}

fn matches_path(pattern: &str, path: &str) -> bool {
    let (fixed, is_open) = pattern.strip_suffix("/**").map_or((pattern, false), |fixed| (fixed, true));
    let mut segments = path.split('/');
    fixed.split('/').all(|part| segments.next().is_some_and(|segment| matches_segment(part, segment)))
        && (is_open || segments.next().is_none())
}

fn matches_segment(part: &str, word: &str) -> bool {
    matches!(part, "*" | "{job}") || part.split('|').any(|choice| choice == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlisted_routes_are_for_administrators() {
        for path in ["/v1/new", "/v1/jobs/web/new", "/v1/metricsx", "/v1/images:new", "//metrics", "/v1/images/a/export", ""] {
            assert_eq!(route("GET", path), (Verb::Administer, None), "{path}");
        }
        assert_eq!(route("DELETE", "/v1/jobs/web"), (Verb::Administer, None));
        assert_eq!(route("HEAD", "/v1/metrics/servers/s1"), (Verb::Metrics, None));
        assert_eq!(route("POST", "/v1/jobs/web/upgrade"), (Verb::Upgrade, Some("web")));
    }
}
