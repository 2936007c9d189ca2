//! The config resource: text that is projected into containers as a file.

use super::Resource;
use crate::{
    primitives::{bundle, quantity::Bytes},
    reader::content,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The maximum size of a config. It is limited because the whole text is sent to every server that runs a container with that
/// config.
const TEXT_MAX: usize = 1 << 20;

/// Text that is projected into containers as a file. Containers see a change within a second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The text, at most 1 MiB, or 1.5 MiB for a bundle.
    #[serde(serialize_with = "content::sensitive")]
    pub text: Arc<str>,
}

impl Resource for Config {
    fn validate(&self) -> Vec<String> {
        let size = self.text.len();
        let large = size > TEXT_MAX && bundle::decode(self.text.as_bytes()).is_none();
        large
            .then(|| format!("the text has {}, and the limit for a config is {}", Bytes(size as u64), Bytes(TEXT_MAX as u64)))
            .into_iter()
            .collect()
    }

    fn size(&self) -> Option<Bytes> {
        Some(Bytes(self.text.len() as u64))
    }
}
