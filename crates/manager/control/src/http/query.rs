//! Query parameters that many routes share.

use schemars::JsonSchema;
use serde::Deserialize;

/// The query parameter for a dry run. If the request body has such a field too, either of them asks for one.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Trying")]
pub struct DryRun {
    /// Report what would be done, without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

impl DryRun {
    /// Combines the parameter with the body's field, and tells the audit log the result.
    pub fn merge_into(self, in_body: &mut bool) {
        *in_body |= self.dry_run;
        cluster::audit::mark_dry_run(*in_body);
    }
}

/// Like [`DryRun`], but rejects other parameters, so that a misspelt dry run does not make the change. Released routes must keep
/// ignoring them.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StrictDryRun {
    /// Report what would be done, without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

/// The query parameters of a removal that is rejected while the object is in use.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Removal")]
pub struct RemoveQuery {
    /// Remove the object even if it is in use, such as a running container or a server that has containers.
    #[serde(default)]
    pub force: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}
