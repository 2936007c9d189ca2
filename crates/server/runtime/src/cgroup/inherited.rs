//! Passes the cgroup layout from the agent to its shims. They would otherwise read the mount table, which has a line for every pod.

use super::CgroupLayout;
use crate::Result;
use std::{process::Command, sync::OnceLock};

/// The environment variable that holds the layout as JSON.
const VARIABLE: &str = "ROOST_SHIM_CGROUPS";

impl CgroupLayout {
    /// Makes [`Self::cached`] return this layout in the command's process.
    pub fn pass_to(&self, command: &mut Command) {
        command.envs(serde_json::to_string(self).ok().map(|text| (VARIABLE, text)));
    }

    /// Returns the layout that the parent process has passed, or else detects it once.
    pub fn cached() -> Result<Self> {
        static LAYOUT: OnceLock<CgroupLayout> = OnceLock::new();
        if let Some(layout) = LAYOUT.get() {
            return Ok(layout.clone());
        }
        let passed = std::env::var(VARIABLE).ok().and_then(|text| serde_json::from_slice(text.as_bytes()).ok());
        passed.map_or_else(Self::detect, Ok).map(|layout| LAYOUT.get_or_init(|| layout).clone())
    }
}
