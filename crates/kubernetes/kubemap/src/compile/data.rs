//! Compiles a ConfigMap or Secret to a bundle.

use api::primitives::bundle::{self, Entries};
use api::resource::{Config, Secret, Spec};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kubeobject::{Failure, Kind};

use super::output::{Compiled, Input};
use super::read::text_map;
use crate::names;

pub(super) fn compile(input: &Input<'_>, compiled: &mut Compiled) -> Result<(), Failure> {
    // Helm's release records are large and numerous, and no pod reads them.
    if input.name.starts_with("sh.helm.release.v1.") {
        return Ok(());
    }
    let spec = if input.kind == Kind::Secret {
        Spec::Secret(Secret { value: Some(bundle::encode_secret(&decode(input, "data")?)), sealed: None })
    } else {
        let mut entries = decode(input, "binaryData")?;
        entries.extend(text_map(&input.document["data"]).into_iter().map(|(key, value)| (key, value.into_bytes())));
        Spec::Config(Config { text: bundle::encode(&entries).into() })
    };
    let name = names::object(input.name).map_err(|error| input.refuse("metadata.name", error.to_string()))?.into_unqualified();
    compiled.resources.push((name, spec));
    Ok(())
}

fn decode(input: &Input<'_>, field: &str) -> Result<Entries, Failure> {
    let mut entries = Entries::new();
    for (key, value) in text_map(&input.document[field]) {
        let bytes = STANDARD.decode(value).map_err(|_| input.refuse(format!("{field}[{key}]"), "the value is not Base64"))?;
        entries.insert(key, bytes);
    }
    Ok(entries)
}
