//! Derives the names of objects, which are DNS labels, from Compose's names, which may have `_`, `.` and capitals.

use crate::Project;
use api::{Name, Result, primitives::name::NAME_MAX};
use sha2::{Digest, Sha256};

pub use api::stack::{
    names::{PROJECT_LABEL, SERVICE_LABEL},
    services::{MEMBERS_LABEL, services_of},
};

/// The number of hexadecimal digits that tell similar names apart.
const SUFFIX_DIGITS: usize = 8;
/// The number of hexadecimal digits of the digest in the name of an uploaded file.
const CONTENT_DIGITS: usize = 12;

/// Returns the name of a project's stack.
pub fn stack_name(project: &str) -> Result<Name> {
    label(project, NAME_MAX)
}

/// Returns the name of a service's image.
pub fn image_of(project: &Project, service: &str) -> String {
    let named = project.model.services.get(service).and_then(|service| super::given(&service.image));
    named.unwrap_or_else(|| {
        let hash = project.job_suffix(service).map(|hash| format!("-{hash}")).unwrap_or_default();
        format!("{}-{service}{hash}", project.model.name).to_ascii_lowercase()
    })
}

pub fn plain(text: &str) -> String {
    let text: String = text.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).collect();
    text.trim_matches('-').to_owned()
}

/// Returns the first digits of the hash that tells a text apart from similar ones.
pub fn suffix(text: &str) -> String {
    hex::encode(Sha256::digest(text.as_bytes()))[..SUFFIX_DIGITS].to_owned()
}

pub fn with_suffix(text: &str, suffix: &str, most: usize) -> Result<Name> {
    let plain = plain(text);
    let head = plain[..plain.len().min(most - suffix.len() - 1)].trim_end_matches('-');
    Name::parse("valid", format!("{head}-{suffix}").trim_start_matches('-'))
}

/// Converts a text to a name of at most `most` characters. A longer one is cut and ends with a hash.
pub fn label(text: &str, most: usize) -> Result<Name> {
    let plain = plain(text);
    if (1..=most).contains(&plain.len()) { Name::parse("valid", &plain) } else { unique(text, most) }
}

/// Converts a text to a name that no other text has.
pub fn unique(text: &str, most: usize) -> Result<Name> {
    with_suffix(text, &suffix(text), most)
}

/// Returns the name of an uploaded file, which changes with every byte of its content.
pub fn of_content(stack: &Name, file: &str, content: &[u8]) -> Result<Name> {
    let digest = hex::encode(Sha256::new().chain_update(stack.as_str()).chain_update([0]).chain_update(content).finalize());
    with_suffix(&format!("{stack}-{file}"), &digest[..CONTENT_DIGITS], NAME_MAX)
}
