//! Properties of Compose files: an error is one bounded line without a variable's value, a project's references are defined, its
//! JSON is valid, and its YAML is read back with the same values.

use ::compose::{Format, MemoryFiles, Options, Project};

/// The value of the variable `SECRET`, which no message may contain.
const SECRET: &str = "zq8-hidden-value";

/// Checks the properties. The line `#next` separates the contents of `compose.yaml`, `other.yaml` and `.env`.
pub fn check(bytes: &[u8]) {
    let Some(text) = crate::as_text(bytes) else { return };
    let files: Vec<_> = ["compose.yaml", "other.yaml", ".env"].into_iter().zip(text.split("\n#next\n")).collect();
    let Some(project) = load(&files) else { return };
    let model = &project.model;
    for (name, service) in &model.services {
        assert!(project.position(&["services", name]).line > 0, "{name} has no position");
        assert!(service.networks.keys().all(|key| model.networks.contains_key(key)), "{name} has an undefined network");
        assert!(service.secrets.iter().all(|one| model.secrets.contains_key(&one.source)), "{name} has an undefined secret");
        assert!(service.env_file.iter().all(|file| !file.path.starts_with('.')), "{name} has a relative path");
    }
    assert_eq!(project.list(::compose::Listing::Services).len(), model.services.len(), "the dependencies form a cycle");
    let json = model.render(Format::Json);
    assert!(serde_json::from_str::<serde_json::Value>(&json).is_ok(), "the JSON is invalid");
    check_yaml(&project);
}

/// Checks the YAML writer with the extensions, which can hold any value. A `$` in a key is doubled but never halved.
fn check_yaml(project: &Project) {
    let extensions = project.model.extensions.clone();
    let yaml = ::compose::model::Model { name: "p".into(), extensions, ..Default::default() }.render(Format::Yaml);
    if yaml.len() < 1000 && !yaml.contains('$') {
        let again = load(&[("compose.yaml", &yaml)]).map(|again| again.model.render(Format::Yaml));
        assert_eq!(again.as_ref(), Some(&yaml), "the YAML changes when it is read again");
    }
}

/// Loads files, given by name, and checks the messages. Returns `None` if the files are refused.
pub(crate) fn load(files: &[(&str, &str)]) -> Option<Project> {
    let is_written = files.iter().any(|(_, text)| text.contains(SECRET));
    let files: MemoryFiles = files.iter().map(|(name, text)| (format!("/p/{name}"), text.as_bytes().to_vec())).collect();
    let environment = [("SECRET".to_owned(), SECRET.to_owned())].into();
    let mut warnings = Vec::new();
    let result =
        ::compose::load(&Options { working_directory: "/p".into(), environment, ..Options::default() }, &files, &mut warnings);
    let messages = format!("{warnings:?} {:?}", result.as_ref().err());
    assert!(is_written || !messages.contains(SECRET), "a message shows a variable's value: {messages}");
    result.inspect_err(|error| crate::check_message(&error.message)).ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_properties_hold_for_the_seeds() {
        super::check(include_bytes!("../seeds/compose/three-files"));
        super::check(include_bytes!("../seeds/compose/refused"));
        super::check(include_bytes!("../../../formats/compose/tests/samples/short-syntax/compose.yaml"));
    }
}
