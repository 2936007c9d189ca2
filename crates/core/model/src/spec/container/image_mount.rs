//! Read-only files that reach a container in an image of their own.

use crate::spec::ImageRef;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A read-only mount of the file or directory `/mounted` in the top layer of an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageMount {
    /// The image. The manager resolves it to a digest when it accepts the spec.
    pub image: ImageRef,
    /// The absolute path in the container.
    pub target: String,
}

impl ImageMount {
    /// The name of what is mounted. It is fixed, because a runtime may create mount points in it, and must never do so in a
    /// directory that other containers run from.
    pub const CONTENT: &str = "mounted";
    /// The entry in `ServerFacts::features` of a server that can mount images.
    pub const FEATURE: &str = "image mounts";
}
