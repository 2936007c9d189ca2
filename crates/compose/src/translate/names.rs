//! Derives the names of objects, which are DNS labels, from Compose's names, which may have `_`, `.` and capitals.

use crate::{Project, yaml::Node};
use api::{Name, Result, primitives::name::NAME_MAX, spec::PodTemplate};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The label of jobs and volumes that holds the stack's name.
pub const PROJECT_LABEL: &str = "com.docker.compose.project";
/// The label of a job that holds the name of its first service.
pub const SERVICE_LABEL: &str = "com.docker.compose.service";
/// The label of a job that lists its further services, separated by spaces and in the order of their containers.
pub const MEMBERS_LABEL: &str = "roost.compose.members";

/// The number of hexadecimal digits that tell similar names apart.
const SUFFIX_DIGITS: usize = 8;
/// The number of hexadecimal digits of the digest in the name of an uploaded file.
const CONTENT_DIGITS: usize = 12;

/// Returns the services that a job runs, in the order of their containers. A job that is not from a Compose file has none.
pub fn services_of(template: &PodTemplate) -> impl Iterator<Item = &str> {
    [SERVICE_LABEL, MEMBERS_LABEL].into_iter().filter_map(|key| template.labels.get(key)).flat_map(|names| names.split(' '))
}

/// Returns the name of a project's stack.
pub fn stack_name(project: &str) -> Result<Name> {
    label(project, NAME_MAX)
}

/// Returns the name of a service's image.
pub fn image_of(project: &Project, service: &str) -> String {
    let named = project.model.services.get(service).and_then(|service| super::given(&service.image));
    named.unwrap_or_else(|| format!("{}-{service}", project.model.name).to_ascii_lowercase())
}

fn plain(text: &str) -> String {
    let text: String = text.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).collect();
    text.trim_matches('-').to_owned()
}

/// Returns the first digits of the hash that tells a text apart from similar ones.
pub fn suffix(text: &str) -> String {
    hex::encode(Sha256::digest(text.as_bytes()))[..SUFFIX_DIGITS].to_owned()
}

fn with_suffix(text: &str, suffix: &str, most: usize) -> Result<Name> {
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

/// Names each key `<stack>-<key>`, in at most the given number of characters. If keys such as `a_b` and `a-b` would get the same
/// name, those that had to be changed end with a hash.
pub fn scoped<'a>(stack: &Name, keys: &[(&'a str, usize)]) -> Result<BTreeMap<&'a str, Name>> {
    let mut counts = BTreeMap::<String, usize>::new();
    keys.iter().for_each(|(key, _)| *counts.entry(plain(&format!("{stack}-{key}"))).or_default() += 1);
    let name = |&(key, most): &(&'a str, usize)| {
        let text = format!("{stack}-{key}");
        let plain = plain(&text);
        let collides = plain != text && counts.get(&plain).is_some_and(|count| *count > 1);
        Ok((key, if collides { unique(&text, most)? } else { label(&text, most)? }))
    };
    keys.iter().map(name).collect()
}

/// Names the entries of a top-level section. An entry that is external or has its own `name` gets no prefix.
pub fn of_resources<'a>(project: &'a Project, stack: &Name, section: &str) -> Result<BTreeMap<&'a str, Name>> {
    let entries = || project.node(&[section]).into_iter().flat_map(Node::entries);
    let mut names = scoped(stack, &entries().map(|(key, _)| (key.as_str(), NAME_MAX)).collect::<Vec<_>>())?;
    for (key, entry) in entries() {
        if let Some(own) = entry.get_text("name").filter(|name| *name != format!("{}_{key}", project.model.name)) {
            names.insert(key, label(own, NAME_MAX)?);
        }
    }
    Ok(names)
}
