//! The HTTP options of a load balancer, which `lb add` and `lb set` take as flags.

use crate::managed_service::http_flags::HttpArgs;
use api::{Result, resource::Lb};
use clap::Args;

#[derive(Args, Default, PartialEq, Eq)]
pub struct OptionArgs {
    /// Remove this path prefix from requests, as in /api; none turns this off
    #[arg(long, value_name = "PATH")]
    pub strip_prefix: Option<String>,
    #[command(flatten)]
    pub http: HttpArgs,
}

impl OptionArgs {
    /// Applies the options that were given, and keeps the others.
    pub fn apply(&self, spec: &mut Lb) -> Result<()> {
        if let Some(prefix) = &self.strip_prefix {
            let prefix = prefix.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(prefix);
            spec.strip_prefix = (prefix != "none").then(|| prefix.to_owned());
        }
        self.http.apply(&mut spec.http)
    }
}
