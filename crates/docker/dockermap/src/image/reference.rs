//! Image names as Docker's clients write them.

use crate::identifier;
use api::{
    Error, Result,
    image::{
        normalise,
        registry::external::{HUB, registry_of_image},
    },
};
use serde_json::Value;

/// The start of the generated name of an image that has no tag. Roost keeps and finds only images that have a name.
pub const UNTAGGED_PREFIX: &str = "roost-untagged:";

pub fn is_untagged(name: &str) -> bool {
    name.starts_with(UNTAGGED_PREFIX)
}

/// Removes Docker Hub's host and `library/` from a name, unless that would change its meaning.
pub fn familiar(name: &str) -> &str {
    let path = ["docker.io/", "index.docker.io/"].iter().find_map(|host| name.strip_prefix(host));
    let path = path.filter(|path| registry_of_image(path) == HUB && !path.starts_with("docker.io/")).unwrap_or(name);
    path.strip_prefix("library/").filter(|rest| !rest.contains('/')).unwrap_or(path)
}

/// Returns a name with its registry, as containerd stores it.
pub fn qualified(name: &str) -> String {
    match familiar(name) {
        name if !name.contains('/') => format!("{HUB}/library/{name}"),
        name if name.starts_with(registry_of_image(name)) => name.to_owned(),
        name => format!("{HUB}/{name}"),
    }
}

/// Splits a name into its repository and its tag, which may be empty. A registry's port is part of the repository.
pub fn split_tag(name: &str) -> (&str, &str) {
    let last = name.rfind('/').map_or(0, |at| at + 1);
    let colon = name.get(last..).and_then(|part| part.find(':')).map(|at| last + at);
    colon.map_or((name, ""), |at| (&name[..at], &name[at + 1..]))
}

/// Returns a name without its tag and digest.
pub fn repository(name: &str) -> &str {
    split_tag(name.split_once('@').map_or(name, |(name, _)| name)).0
}

/// Returns the familiar name for two parameters of a request. `version` is a tag or a digest, and replaces that in `name`.
pub fn join(name: &str, version: Option<&str>) -> Result<String> {
    let name = familiar(name);
    let repository = repository(name);
    let joined = match version.or(name.split_once('@').map(|(_, digest)| digest)) {
        Some(digest) if digest.starts_with("sha256:") => format!("{repository}@{digest}"),
        Some(tag) if tag.contains(['/', '@']) || tag.starts_with(['.', '-']) => return Err(Error::usage("invalid tag format")),
        Some(tag) => format!("{repository}:{tag}"),
        None => name.to_owned(),
    };
    if repository.trim_start_matches(registry_of_image(name)).contains(|letter: char| letter.is_ascii_uppercase()) {
        return Err(Error::usage("invalid reference format: repository name must be lowercase"));
    }
    normalise(&joined)
}

/// Like [`join`], for a name that is given to an image.
pub fn new_tag(name: &str, tag: Option<&str>) -> Result<String> {
    let name = join(name, tag)?;
    let is_id =
        name.starts_with("sha256:") || repository(&name).len() == identifier::LENGTH && identifier::is_prefix(repository(&name));
    if is_id || name.contains('@') || is_untagged(&name) {
        return Err(Error::usage(format!("{name} is reserved for ids and digests: use a name such as web:2")));
    }
    Ok(name)
}

/// Matches a name against a pattern in which `*` stands for any text without a slash, and `?` for one such character.
pub fn matches_pattern(pattern: &str, name: &str) -> bool {
    let matches = |(pattern, part): (&str, &str)| matches_part(pattern.as_bytes(), part.as_bytes());
    pattern.split('/').count() == name.split('/').count() && pattern.split('/').zip(name.split('/')).all(matches)
}

/// Returns only to the last `*` after a mismatch, so that many of them do not take exponential time.
fn matches_part(mut pattern: &[u8], mut part: &[u8]) -> bool {
    let mut retry = None;
    loop {
        (pattern, part) = match (pattern, part) {
            ([], []) => return true,
            ([b'*', rest @ ..], _) => {
                retry = part.get(1..).map(|shorter| (pattern, shorter));
                (rest, part)
            }
            ([wanted, rest @ ..], [found, others @ ..]) if wanted == found || *wanted == b'?' => (rest, others),
            _ => match retry.take() {
                Some(earlier) => earlier,
                None => return false,
            },
        };
    }
}

/// Converts a `platform` parameter, which newer routes give as JSON, to `os/architecture`.
pub fn platform(text: &str) -> String {
    let Ok(Value::Object(fields)) = serde_json::from_slice(text.as_bytes()) else { return text.to_owned() };
    ["os", "architecture"].map(|key| fields.get(key).and_then(Value::as_str).unwrap_or_default()).join("/")
}
