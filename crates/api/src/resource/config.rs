//! Configs: texts that containers are given as files.

use super::Resource;
use crate::primitives::quantity::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Largest text: it is sent to each server that has a container which is given it, whole, with everything else that server is told.
const TEXT_MAX: usize = 1 << 20;

/// A text that containers are given as a file. When it changes, they have the new one within a second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The text, at most 1 MiB.
    pub text: Arc<str>,
}

impl Resource for Config {
    fn validate(&self) -> Vec<String> {
        let size = self.text.len();
        let large = size > TEXT_MAX;
        large
            .then(|| format!("the text has {}, and a config at most {}", Bytes(size as u64), Bytes(TEXT_MAX as u64)))
            .into_iter()
            .collect()
    }

    fn size(&self) -> Option<Bytes> {
        Some(Bytes(self.text.len() as u64))
    }
}
