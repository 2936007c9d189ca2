//! Generates the directives of a site that requires sign-in. Nginx asks its identity socket about each request, and answers with
//! an error unless the socket admits the visitor.

use super::{block, headers::Module};
use api::{
    identity::{SIGN_IN_PATH, SITE_HEADER, USER_HEADER, socket_path},
    resource::frontend::proxy::{HeaderRules, canonical, set_rule},
};

/// The internal location of the check. No path of a site can contain `@`.
const LOCATION: &str = "/@sign-in";

/// Generates the directives for the site's `server` block.
pub fn check(host: &str) -> String {
    let body = format!(
        "internal;\nproxy_pass_request_body off;\nproxy_pass_request_headers off;\nproxy_set_header Content-Length '';\n\
         proxy_set_header Authorization $http_authorization;\nproxy_set_header {SITE_HEADER} {host};\n\
         proxy_read_timeout 10s;\nproxy_pass http://unix:{}:{SIGN_IN_PATH};\n",
        socket_path()
    );
    let location = block(&format!("location = {LOCATION}"), &body);
    format!("auth_request {LOCATION};\nauth_request_set $roost_user $upstream_http_x_roost_user;\n{location}")
}

/// Keeps the visitor's token, and any name that the visitor claims, from the backend.
pub fn remove_credentials(rules: &mut HeaderRules) {
    set_rule(rules, USER_HEADER, None);
    if rules.keys().all(|name| canonical(name) != "authorization") {
        set_rule(rules, "Authorization", None);
    }
}

/// Generates the directive that tells the backend the visitor's name.
pub fn user_header(module: Module) -> String {
    format!("{}_set_header {USER_HEADER} $roost_user;\n", module.directive_prefix())
}
