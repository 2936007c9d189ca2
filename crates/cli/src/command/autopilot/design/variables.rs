//! Environment variables, and the secrets that keep credentials out of the job and of exports.
//!
//! Until [`move_secrets`] runs, a marker stands for a secret's value in a variable. It has only letters and digits, so it survives
//! the catalogue's escaping of URLs.

use super::{
    draft::{Draft, label},
    facts::Facts,
};
use crate::managed_service;
use api::{
    Name, Result,
    primitives::credentials::has_url_login,
    resource::{Kind, Secret},
    spec::{ContainerTemplate, OnChange, ProjectedFile, Source},
    stack::{
        StackObject,
        generated::{GENERATE, Generator},
    },
};
use serde_json::json;

const MARKER: &str = "ROOSTSECRET";
/// The endings of the words in the names of variables that hold credentials. This is stricter than
/// [`api::primitives::credentials::is_sensitive_name`], because a wrong guess here takes a setting such as `KEYCLOAK_URL` out of
/// the job and its export.
const CREDENTIAL_WORDS: [&str; 12] =
    ["PASS", "PASSWD", "PASSWORD", "PASSPHRASE", "PWD", "SECRET", "TOKEN", "KEY", "KEYS", "CREDENTIALS", "SALT", "DSN"];

fn marker(secret: &str) -> String {
    format!("{MARKER}{}X", hex::encode(secret))
}

/// Whether a variable's name or value suggests a credential.
pub fn looks_secret(name: &str, value: &str) -> bool {
    let name = name.to_uppercase();
    let is_named = name.split(['_', '.', '-']).any(|word| CREDENTIAL_WORDS.iter().any(|end| word.ends_with(end)));
    has_url_login(value) || is_named && !name.ends_with("_FILE")
}

/// Returns the name of the secret for one of a job's variables.
pub fn secret_name(job: &Name, variable: &str) -> Result<Name> {
    label(&format!("{job}-env-{variable}"))
}

/// Adds a secret whose value the manager generates once, and returns its marker.
pub fn generated(draft: &mut Draft, name: &Name, generator: Generator) -> String {
    let annotations = [(GENERATE.to_owned(), generator.to_string())].into();
    draft.put(StackObject { annotations, ..StackObject::new(Kind::Secret, name.as_str(), json!({})) });
    marker(name.as_str())
}

/// Adds a secret with this value, or without one a reference to the stored value. Returns its marker.
fn stored(draft: &mut Draft, name: &Name, value: Option<&str>) -> String {
    draft.put(StackObject::new(Kind::Secret, name.as_str(), json!(value.map_or_else(Secret::default, managed_service::secret))));
    marker(name.as_str())
}

/// Moves a variable's value into a secret, and returns the text that stands for it.
pub fn hide(draft: &mut Draft, job: &Name, variable: &str, value: &str) -> Result<String> {
    if value.is_empty() || value.contains(MARKER) {
        return Ok(value.to_owned());
    }
    Ok(stored(draft, &secret_name(job, variable)?, Some(value)))
}

/// Returns the variables that the user has given, with markers for credentials. `is_sensitive` names further ones.
pub fn given(draft: &mut Draft, facts: &Facts, is_sensitive: impl Fn(&str) -> bool) -> Result<Vec<(String, String)>> {
    let (job, mut all) = (draft.main.name.clone(), Vec::new());
    for name in &facts.choices.secret_variables {
        all.push((name.clone(), stored(draft, &secret_name(&job, name)?, None)));
    }
    for (name, value) in &facts.choices.variables {
        let is_secret = is_sensitive(name) || looks_secret(name, value);
        all.push((name.clone(), if is_secret { hide(draft, &job, name, value)? } else { value.clone() }));
    }
    Ok(all)
}

/// Sets the user's variables in the main job, in place of those that were worked out.
pub fn add_given(draft: &mut Draft, facts: &Facts) -> Result<()> {
    let hidden = draft.main.container().env.clone();
    let all = given(draft, facts, |name| hidden.get(name).is_some_and(|value| value.contains(MARKER)))?;
    let names = |secret: bool| {
        let chosen = all.iter().filter(|(_, value)| value.contains(MARKER) == secret);
        chosen.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ")
    };
    for (names, why) in [(names(false), "as given"), (names(true), "as given, in secrets, because they look like credentials")] {
        if !names.is_empty() {
            draft.explain("variables", format!("{names} {why}"));
        }
    }
    draft.main.container().env.extend(all);
    Ok(())
}

/// Moves the variables with markers to `secret_env`, and mounts the secrets that they need.
pub fn move_secrets(draft: &mut Draft) -> Result<()> {
    let secrets = draft.all(Kind::Secret).map(|secret| Name::parse("secret", &secret.name)).collect::<Result<Vec<_>>>()?;
    let jobs = std::iter::once(&mut draft.main).chain(&mut draft.others);
    jobs.flat_map(|job| &mut job.definition.template.containers).for_each(|container| move_in(container, &secrets));
    Ok(())
}

fn move_in(container: &mut ContainerTemplate, secrets: &[Name]) {
    let (hidden, plain) = std::mem::take(&mut container.env).into_iter().partition(|(_, value)| value.contains(MARKER));
    (container.secret_env, container.env) = (hidden, plain);
    let mut secrets = secrets.to_vec();
    // The order of the files is part of the template, and must not depend on which flags a run repeats.
    secrets.sort();
    for secret in secrets {
        let marker = marker(secret.as_str());
        let mut users = container.secret_env.values_mut().filter(|value| value.contains(&marker)).peekable();
        if users.peek().is_none() {
            continue;
        }
        users.for_each(|value| *value = value.replace(&marker, &format!("${{{secret}}}")));
        let path = format!("/run/secrets/{secret}");
        container.files.push(ProjectedFile { path, from: Source::Secret(secret), mode: 0o444, uid: 0, gid: 0 });
        // A program reads its variables only when it starts.
        container.on_change = OnChange::Restart;
    }
}
