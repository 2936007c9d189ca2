//! Translates the top-level `secrets` and `configs`, and a service's use of them.

use super::{
    layout::Layout,
    upload::{self, Upload},
};
use crate::{
    Position,
    model::FileMount,
    syntax::paths,
    translate::{Entry, Translator},
};
use api::{
    Result,
    spec::{ProjectedFile, Source},
};

/// Reads the value of an entry of the top-level `secrets`.
pub(in crate::translate) fn secret_content(translator: &Translator, key: &str) -> Result<Vec<u8>> {
    let at = translator.project.position(&["secrets", key]);
    match translator.project.model.secrets.get(key) {
        Some(secret) if !secret.external => content(translator, "secrets", key, &secret.file),
        _ => Err(at.error("the value of an external secret cannot be read; give it a file or a variable")),
    }
}

/// Reads a file, or else the variable that an entry names.
fn content(translator: &Translator, section: &'static str, key: &str, file: &str) -> Result<Vec<u8>> {
    let project = translator.project;
    if !file.is_empty() {
        return upload::read(translator, file, project.position(&[section, key, "file"]));
    }
    let unset = || project.position(&[section, key, "environment"]).error("the variable that this entry names is not set");
    project.variable_of(section, key).map(|value| value.as_bytes().to_vec()).ok_or_else(unset)
}

/// Returns the source of a secret. Its name stays the same when its value changes, so that the name reveals nothing.
fn secret(translator: &mut Translator, key: &str) -> Result<Source> {
    let (project, name) = (translator.project, translator.resource_name("secrets", key)?);
    if project.model.secrets.get(key).is_some_and(|secret| secret.external) {
        return Ok(Source::Secret(name));
    }
    let value = secret_content(translator, key)?;
    upload::store_secret(translator, name, Upload { file: key, content: &value, at: project.position(&["secrets", key]) })
}

fn config(translator: &mut Translator, key: &str) -> Result<Source> {
    let project = translator.project;
    let Some(config) = project.model.configs.get(key).filter(|config| !config.external) else {
        return translator.resource_name("configs", key).map(Source::Config);
    };
    let is_inline = config.file.is_empty() && config.environment.is_empty();
    let text = if is_inline { config.content.clone().into_bytes() } else { content(translator, "configs", key, &config.file)? };
    upload::store(translator, key, &text, project.position(&["configs", key]))
}

/// Adds a service's secrets and configs to its layout.
pub(super) fn mount(translator: &mut Translator, entry: Entry, layout: &mut Layout) {
    for (section, directory, mounts) in
        [("secrets", "/run/secrets", &entry.service.secrets), ("configs", "/", &entry.service.configs)]
    {
        for (index, mount) in mounts.iter().enumerate() {
            let is_secret = section == "secrets";
            let source = if is_secret { secret(translator, &mount.source) } else { config(translator, &mount.source) };
            let file = source.and_then(|source| projected(mount, source, directory, entry.item(section, index)));
            let Some(file) = translator.report.check(file) else { continue };
            layout.has_mutable_files |=
                is_secret || entry.project.model.configs.get(&mount.source).is_some_and(|own| own.external);
            layout.files.insert(file.path.clone(), file);
        }
    }
}

fn projected(mount: &FileMount, from: Source, directory: &str, at: &Position) -> Result<ProjectedFile> {
    let id = |text: &str| if text.is_empty() { Ok(0) } else { text.parse().map_err(|_| at.error("uid and gid must be numbers")) };
    Ok(ProjectedFile {
        path: paths::join(directory, if mount.target.is_empty() { &mount.source } else { &mount.target }),
        from,
        mode: mount.mode.map_or(0o444, |mode| mode.0 & 0o777),
        uid: id(&mount.uid)?,
        gid: id(&mount.gid)?,
    })
}
