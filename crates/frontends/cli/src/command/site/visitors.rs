//! The flags of `site add` for compression, lists of addresses, authentication by a service, sticky sessions and maintenance.

use crate::managed_service::http_flags::read_ca_file;
use api::{
    Result,
    resource::frontend::visitors::{NONE, OFF, VisitorChange},
};
use clap::Args;

#[derive(Args)]
pub struct VisitorArgs {
    /// Compress text with gzip; streams are passed on as they arrive
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    compress: Option<String>,
    /// Serve only these addresses, as in 192.0.2.0/24,2001:db8::/32; none removes the list, and off exempts a path
    #[arg(long, value_name = "RANGE")]
    allow: Vec<String>,
    /// Refuse these addresses, even if they are allowed; none removes the list, and off exempts a path
    #[arg(long, value_name = "RANGE")]
    deny: Vec<String>,
    /// Ask this service about each request, as in job:sso:4180/oauth2/auth; none turns this off, and off exempts a path
    #[arg(long, value_name = "BACKEND/PATH")]
    forward_auth: Option<String>,
    /// Send unknown visitors to this URL or path; none restores the default: where the service redirects them
    #[arg(long, value_name = "URL")]
    forward_auth_sign_in: Option<String>,
    /// Pass these headers of the service's response to the backend; none restores those of Authelia, oauth2-proxy and Authentik
    #[arg(long, value_name = "NAMES")]
    forward_auth_headers: Vec<String>,
    /// Verify an https:// service with the CA certificates in this file; off verifies nothing, and none restores the public CAs
    #[arg(long, value_name = "FILE")]
    forward_auth_ca: Option<String>,
    /// The name in that service's certificate; none restores the default: its DNS name, else the site's host name
    #[arg(long, value_name = "NAME")]
    forward_auth_name: Option<String>,
    /// Keep each visitor on one instance, with a cookie
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    sticky: Option<String>,
    /// The name of that cookie; none restores the default of roost_sticky
    #[arg(long, value_name = "NAME")]
    sticky_cookie: Option<String>,
    /// How long that cookie lasts; none restores the default: until the browser closes
    #[arg(long, value_name = "DURATION")]
    sticky_max_age: Option<String>,
    /// Answer every request with the maintenance page and status 503, until --maintenance=false
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    maintenance: Option<String>,
    /// An HTML file to show during maintenance; none restores a short notice
    #[arg(long, value_name = "FILE")]
    maintenance_page: Option<String>,
}

impl VisitorArgs {
    /// Returns the change that the flags request.
    pub fn change(&self) -> Result<VisitorChange> {
        let list = |values: &[String]| (!values.is_empty()).then(|| values.join(","));
        let page = match self.maintenance_page.as_deref() {
            Some(file) if file != NONE => Some(crate::input::text(file)?),
            other => other.map(str::to_owned),
        };
        let ca = match self.forward_auth_ca.as_deref() {
            Some(file) if file != NONE && file != OFF => Some(read_ca_file(file)?),
            other => other.map(str::to_owned),
        };
        let flags = [
            ("compress", self.compress.clone()),
            ("allow", list(&self.allow)),
            ("deny", list(&self.deny)),
            ("forward_auth", self.forward_auth.clone()),
            ("forward_auth_sign_in", self.forward_auth_sign_in.clone()),
            ("forward_auth_headers", list(&self.forward_auth_headers)),
            ("forward_auth_ca", ca),
            ("forward_auth_name", self.forward_auth_name.clone()),
            ("sticky", self.sticky.clone()),
            ("sticky_cookie", self.sticky_cookie.clone()),
            ("sticky_max_age", self.sticky_max_age.clone()),
            ("maintenance", self.maintenance.clone()),
            ("maintenance_page", page),
        ];
        let mut change = VisitorChange::default();
        for (option, text) in flags {
            text.map_or(Ok(()), |text| change.add(option, &text))?;
        }
        Ok(change)
    }
}
