//! The HTTP options of a load balancer, which `lb add` and `lb set` take as flags.

use crate::managed_service::http_flags::HttpArgs;
use api::{Error, Result, resource::Lb};
use clap::Args;

/// The other flags of sites and web servers that a load balancer lacks.
const SITE_FLAGS: [&str; 6] = ["deny", "compress", "forward-auth", "sticky", "maintenance", "proxy-protocol-from"];

#[derive(Args, Default, PartialEq, Eq)]
pub struct OptionArgs {
    /// Remove this path prefix from requests, as in /api; none turns this off
    #[arg(long, value_name = "PATH")]
    pub strip_prefix: Option<String>,
    #[command(flatten)]
    pub http: HttpArgs,
    /// An option that only sites have, which is refused with advice
    #[arg(long = "allow", hide = true, num_args = 0..=1, default_missing_value = "true", aliases = SITE_FLAGS)]
    pub site_option: Vec<String>,
}

impl OptionArgs {
    /// Applies the options that were given, and keeps the others.
    pub fn apply(&self, spec: &mut Lb) -> Result<()> {
        if !self.site_option.is_empty() {
            let why = "a load balancer has no compression, lists of addresses, forward authentication, sticky cookies or maintenance \
                page, and does not accept the PROXY protocol";
            return Err(Error::usage(why).hint("use a site of a web server: roost site add --help"));
        }
        if let Some(prefix) = &self.strip_prefix {
            let prefix = prefix.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(prefix);
            spec.strip_prefix = (prefix != "none").then(|| prefix.to_owned());
        }
        self.http.apply(&mut spec.http)
    }
}
