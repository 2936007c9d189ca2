//! Keeps a change of a stack from opening a site that a command has closed, with the rules of [`super::protection`].

use super::{basis::Basis, change::Purpose};
use api::resource::{
    Secret, Site, Webserver,
    frontend::visitors::{OFF, VisitorOptions},
};
use serde_json::Value;

/// The options that decide who is served.
const RESTRICTIONS: [&str; 4] = ["allow", "deny", "forward_auth", "maintenance"];

/// Whether the spec of a site or a web server has options for visitors.
pub(super) fn has_options(spec: &Value) -> bool {
    let mut sites = spec["sites"].as_object().into_iter().flat_map(|sites| sites.values()).chain([spec]);
    sites.any(|site| !site["visitors"].is_null() || !site["path_visitors"].is_null())
}

fn kept(url: &str, flag: &str) -> String {
    format!("site {url} keeps its {flag}; to change that: roost site add --help")
}

/// Removes from `wanted` the restrictions that only repeat an earlier value, so that the present ones stay like all that are left
/// out. Returns a warning for each restriction that stays although `wanted` differs.
pub(super) fn clear_stale(
    url: &str,
    wanted: &mut VisitorOptions,
    present: &VisitorOptions,
    basis: &Basis<'_, VisitorOptions>,
) -> Vec<String> {
    // A revision may have been recorded during maintenance.
    if basis.is_revision() {
        wanted.maintenance = present.maintenance;
    }
    let mut warnings = Vec::new();
    for (at, ((name, asked), (_, stored))) in wanted.texts().into_iter().zip(present.texts()).enumerate() {
        let restricts = RESTRICTIONS.contains(&name) && stored.as_deref().is_some_and(|text| text != OFF && text != "false");
        let is_unasked = asked.is_none() || basis.is_stale(|old| old.texts()[at].1 == asked);
        if restricts && asked != stored && is_unasked && wanted.assign(name, None).is_ok() {
            warnings.push(kept(url, &format!("--{}", name.replace('_', "-"))));
        }
    }
    warnings
}

/// Gives the sites that a stack lists in its own web server what they would otherwise lose, and returns the warnings.
pub(super) fn keep_all(
    wanted: &mut Webserver,
    present: &Webserver,
    declared: Option<&Webserver>,
    purpose: Purpose,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (host, site) in &mut wanted.sites {
        let Some(stored) = present.sites.get(host).filter(|stored| stored.project.is_default()) else { continue };
        let old = declared.and_then(|old| old.sites.get(host));
        let mut keep = |url: &str, own: &mut VisitorOptions, stored: &VisitorOptions, old: Option<&VisitorOptions>| {
            warnings.extend(clear_stale(url, own, stored, &Basis::new(purpose, old)));
            *own = own.clone().or(stored.clone());
        };
        keep(host, &mut site.visitors, &stored.visitors, old.map(|old| &old.visitors));
        for (path, options) in &stored.path_visitors {
            // Without its path, a restricted part of the site would be served like the rest.
            if let Some(to) = stored.paths.get(path).filter(|_| !site.paths.contains_key(path)) {
                site.paths.insert(path.clone(), to.clone());
                site.path_http.extend(stored.path_http.get(path).map(|http| (path.clone(), http.clone())));
            }
            let own = site.path_visitors.entry(path.clone()).or_default();
            keep(&format!("{host}{path}"), own, options, old.and_then(|old| old.path_visitors.get(path)));
        }
        if site.users.is_none() && !site.require_sign_in && (stored.users.is_some() || stored.require_sign_in) {
            // A secret without a value stands for the stored one.
            (site.users, site.require_sign_in) = (stored.users.as_ref().map(|_| Secret::default()), stored.require_sign_in);
            warnings.push(kept(host, password_flag(stored)));
        }
    }
    warnings
}

const fn password_flag(site: &Site) -> &'static str {
    if site.require_sign_in { "--require-sign-in" } else { "--auth" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn webserver(site: Value) -> Webserver {
        api::json::from_value(json!({"server": "s1", "sites": {"a.example": site}})).unwrap()
    }

    #[test]
    fn only_a_changed_value_replaces_a_restriction() {
        let list = |range: &str| webserver(json!({"visitors": {"allow": [range]}}));
        let (office, home, wide) = (list("192.0.2.0/24"), list("198.51.100.0/24"), list("0.0.0.0/0"));
        for (asked, purpose, expected) in [
            (&webserver(json!({})), Purpose::Apply, &home),
            (&office, Purpose::Apply, &home),
            (&wide, Purpose::Undo, &home),
            (&wide, Purpose::Apply, &wide),
        ] {
            let mut wanted = asked.clone();
            let warnings = keep_all(&mut wanted, &home, Some(&office), purpose);
            assert_eq!((&wanted, warnings.is_empty()), (expected, asked == expected));
        }
    }

    #[test]
    fn a_restricted_path_and_a_password_outlast_files_without_them() {
        let paths = json!({"/admin": {"deny": ["0.0.0.0/0"]}});
        let present = webserver(json!({"backend": "a:1", "paths": {"/admin": "a:1"}, "path_visitors": paths, "users": {}}));
        let mut wanted = webserver(json!({"backend": "a:1"}));
        assert_eq!(keep_all(&mut wanted, &present, None, Purpose::Apply).len(), 2);
        assert_eq!(wanted, present);
    }
}
