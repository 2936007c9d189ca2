//! Fills in the environment variables that contain the values of secrets.

use super::projected_writer::decrypt;
use crate::pod::desired::Desired;
use driver::{DriverError, runtime::PodRun};
use model::{assignment::ProjectedText, resource::Kind, spec::expand_secrets};
use wire::encryption::Keys;

/// Adds each container's `secret_env` to its environment. It replaces the image's variables, but not those of the template's
/// `env`.
pub fn add(run: &mut PodRun, told: Desired<'_>, keys: &Keys) -> Result<(), DriverError> {
    let value_of = |name: &str| {
        let source = told.file_sources.get(&format!("{}/{name}", Kind::Secret.as_str()));
        let Some(ProjectedText::Sealed(sealed)) = source.map(|source| &source.text) else {
            return Err(format!("the secret {name} has not reached this server"));
        };
        let text = String::from_utf8(decrypt(keys, sealed)?).ok().filter(|text| !text.contains('\0'));
        text.ok_or_else(|| format!("the secret {name} is not text"))
    };
    for (container, template) in run.containers.iter_mut().zip(&told.template.containers) {
        for (key, text) in template.secret_env.iter().filter(|(key, _)| !template.env.contains_key(*key)) {
            let value = expand_secrets(text, value_of).map_err(|why| DriverError::retryable(format!("variable {key}: {why}")))?;
            container.env.retain(|entry| entry.split_once('=').is_none_or(|(other, _)| other != key));
            container.env.push(format!("{key}={value}"));
        }
    }
    Ok(())
}
