//! Combines the options for visitors that a site has for its host name and for its paths.

use super::{
    forward_auth::AuthService,
    visitors::{VisitorChange, VisitorOptions},
};
use crate::{Result, resource::Site};

impl VisitorChange {
    /// Changes the options of a path. The empty path stands for the whole site.
    pub fn apply(self, site: &mut Site, path: &str) -> Result<()> {
        let options = if path.is_empty() { &mut site.visitors } else { site.path_visitors.entry(path.to_owned()).or_default() };
        for option in &self.reset {
            options.assign(option, None)?;
            if option == "forward_auth" {
                options.clear_auth_service();
            }
        }
        *options = self.set.or(options.clone());
        if path.is_empty() {
            options.clear_disabled();
        }
        site.path_visitors.retain(|_, own| !own.is_empty());
        Ok(())
    }
}

impl Site {
    /// Returns the options for visitors that commands and files have given a path or its host name.
    fn own_visitors(&self, path: &str) -> VisitorOptions {
        let (own, mut inherited) = (self.path_visitors.get(path).cloned().unwrap_or_default(), self.visitors.clone());
        // The TLS options describe one service.
        if own.forward_auth.is_some() && own.forward_auth != inherited.forward_auth {
            (inherited.forward_auth_ca, inherited.forward_auth_name) = (None, None);
        }
        own.or(inherited)
    }

    /// Returns the effective options for the visitors of a path. The empty path stands for the whole site.
    pub fn visitors_of(&self, path: &str) -> VisitorOptions {
        self.own_visitors(path).or(self.ingress_visitors.get(path).cloned().unwrap_or_default())
    }

    /// Returns every stored set of options for visitors.
    pub fn all_visitors(&self) -> impl Iterator<Item = &VisitorOptions> {
        self.path_visitors.values().chain(self.ingress_visitors.values()).chain([&self.visitors])
    }

    /// Returns the authentication services of the site and of its paths.
    pub fn auth_services(&self) -> impl Iterator<Item = AuthService> {
        self.all_visitors().filter_map(VisitorOptions::auth_service)
    }

    /// Returns the validation errors in the options for visitors.
    pub(crate) fn validate_visitors(&self, host: &str) -> Vec<String> {
        let mut out: Vec<String> = self.all_visitors().flat_map(VisitorOptions::validate).collect();
        let stray = self.path_visitors.keys().filter(|path| !self.paths.contains_key(*path));
        out.extend(stray.map(|path| format!("{path} has options for visitors, but no backend")));
        if self.require_sign_in && self.auth_services().next().is_some() {
            out.push("--require-sign-in cannot be combined with an authentication service".to_owned());
        }
        let has_details = |own: &VisitorOptions| {
            own.forward_auth_headers.is_some()
                || [&own.forward_auth_sign_in, &own.forward_auth_ca, &own.forward_auth_name].into_iter().any(Option::is_some)
        };
        if self.all_visitors().any(has_details) && self.all_visitors().all(|own| own.forward_auth.is_none()) {
            out.push("a sign-in page, headers and TLS options need an authentication service: add --forward-auth".to_owned());
        }
        // Either restriction would silently replace the other.
        for (path, annotated) in &self.ingress_visitors {
            let own = self.own_visitors(path);
            let twice = [
                ("allow", own.allow.is_some() && annotated.allow.is_some()),
                ("deny", own.deny.is_some() && annotated.deny.is_some()),
                ("forward-auth", own.forward_auth.is_some() && annotated.forward_auth.is_some()),
            ];
            let flags = twice.into_iter().filter(|(_, is_twice)| *is_twice);
            out.extend(
                flags.map(|(flag, _)| format!("both --{flag} and an Ingress annotation restrict {host}{path}: remove one")),
            );
        }
        out.iter().map(|why| format!("{host}: {why}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource::frontend::visitors::{NONE, OFF};
    use serde_json::{Value, json};

    fn site(value: Value) -> Site {
        crate::json::from_value(value).unwrap()
    }

    fn change(site: &mut Site, path: &str, options: &[(&str, &str)]) {
        let mut change = VisitorChange::default();
        options.iter().for_each(|(option, text)| change.add(option, text).unwrap());
        change.apply(site, path).unwrap();
    }

    #[test]
    fn a_path_inherits_options_unless_it_turns_them_off() {
        let mut own = site(json!({"backend": "a:1", "paths": {"/open": "a:1", "/other": "a:1"}}));
        change(&mut own, "", &[("allow", "192.0.2.7/24, 2001:db8::1"), ("forward_auth", "sso:80/check"), ("compress", "true")]);
        change(&mut own, "/open", &[("allow", OFF), ("forward_auth", OFF)]);
        let (open, other) = (own.visitors_of("/open"), own.visitors_of("/other"));
        assert_eq!(other.texts()[1].1.as_deref(), Some("192.0.2.0/24,2001:db8::1/128"));
        assert!(other.auth_service().is_some() && open.auth_service().is_none());
        assert_eq!((open.allow, open.compress), (Some(Vec::new()), Some(true)));
        change(&mut own, "/open", &[("allow", NONE), ("forward_auth", NONE)]);
        change(&mut own, "", &[("allow", OFF), ("forward_auth", NONE), ("compress", "false")]);
        assert!(own.visitors.is_empty() && own.path_visitors.is_empty());
        assert!(VisitorChange::default().add("allow", " ").is_err());
    }

    #[test]
    fn another_service_does_not_inherit_the_lack_of_verification() {
        let mut own = site(json!({"backend": "a:1", "paths": {"/same": "a:1", "/other": "a:1"}}));
        change(&mut own, "", &[("forward_auth", "https://sso:443/check"), ("forward_auth_ca", OFF)]);
        change(&mut own, "/other", &[("forward_auth", "https://sso.example.org:443/check")]);
        assert_eq!(["/same", "/other"].map(|path| own.visitors_of(path).forward_auth_ca), [Some(OFF.to_owned()), None]);
    }

    #[test]
    fn options_that_cannot_work_are_refused() {
        for (value, says) in [
            (json!({"visitors": {"forward_auth": "sso:80"}}), "with a path"),
            (json!({"visitors": {"forward_auth": "sso:80/a"}, "require_sign_in": true}), "cannot be combined"),
            (json!({"visitors": {"forward_auth": "sso:80/a", "forward_auth_headers": ["Content_Length"]}}), "cannot be taken"),
            (json!({"visitors": {"forward_auth_sign_in": "/start"}}), "add --forward-auth"),
            (json!({"visitors": {"forward_auth": "https://sso:443/a", "forward_auth_ca": "text"}}), "PEM certificates"),
            (json!({"visitors": {"forward_auth": "https://sso:443/a", "forward_auth_name": "a;b"}}), "not a TLS server name"),
            (json!({"visitors": {"sticky_cookie": "a;b"}}), "not a cookie name"),
            (json!({"path_visitors": {"/a": {"compress": true}}}), "no backend"),
            (json!({"visitors": {"allow": []}, "ingress_visitors": {"": {"allow": ["192.0.2.0/24"]}}}), "remove one"),
        ] {
            let said = site(value).validate_visitors("a.example");
            assert!(said.len() == 1 && said.concat().contains(says), "{says}: {said:?}");
        }
    }
}
