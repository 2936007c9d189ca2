//! The typed model, with a field for every key of the Compose specification.
//!
//! Values are in their long syntax, with absolute paths and with defaults filled in. An empty string, a zero and an empty
//! collection mean that the key is not set; a key whose zero has a meaning of its own is an `Option`.

mod build;
mod deploy;
mod field;
mod mounts;
mod resources;
pub(crate) mod roost;
mod service;
mod values;

pub use build::*;
pub use deploy::*;
pub use field::Extensions;
pub(crate) use field::{Field, check_keys};
pub use mounts::*;
pub use resources::*;
pub use service::*;
pub use values::*;

use crate::{Format, output::Output};
use api::collections::Order as _;
use field::records;
use std::collections::BTreeMap;

/// A mapping of strings, such as labels or a driver's options.
pub type Strings = BTreeMap<String, String>;

/// Variables for a container or a build. `None` is a variable that is named but has no value anywhere.
pub type Environment = BTreeMap<String, Option<String>>;

records! {
    /// The top level of a project. `version` is ignored, and `include` is already applied.
    Model {
        name: String,
        services: BTreeMap<String, Service> = PRINTED,
        networks: BTreeMap<String, Network>,
        volumes: BTreeMap<String, Volume>,
        secrets: BTreeMap<String, Secret>,
        configs: BTreeMap<String, Config>,
        models: BTreeMap<String, LanguageModel>,
    }
}

impl Model {
    /// Prints the model as a Compose file, in which every `$` is doubled.
    pub fn render(&self, format: Format) -> String {
        let mut output = self.encode(format);
        if let (Format::Json, Output::Map(entries)) = (format, &mut output) {
            // The top level of Docker Compose's JSON is sorted, has the extensions, and lacks the models.
            entries.retain(|(key, _)| key != "models");
            entries.extend(self.extensions.iter().map(|(key, value)| (key.clone(), field::from_json(value))));
            entries.order_by(|(a, _), (b, _)| a.cmp(b));
        }
        output.render(format).replace('$', "$$")
    }
}
