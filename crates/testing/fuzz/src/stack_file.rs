//! Properties of stack files: an error is one bounded line, neither an error nor an export has a secret's value, and an export is
//! read back as the same objects.

use ::manifest::{File, MemoryHost, Naming, Stack};
use api::stack::StackObject;
use serde_json::Value;

/// The value of the variable `SECRET`, and its Base64.
const SECRET: [&str; 2] = ["zq8-hidden-value!!", "enE4LWhpZGRlbi12YWx1ZSEh"];
/// The longest line, in bytes, of an export that is read back. YAML limits a key to 1,024 characters, including its escapes.
const LINE_MAX: usize = 1_000;

/// Checks the properties. The input is a stack file, which can refer to `a.txt`, `html/` and the variable `SECRET`.
pub fn check(bytes: &[u8]) {
    let Some(text) = crate::as_text(bytes) else { return };
    for error in [::manifest::detect_format(text, "stack.yaml").err(), ::manifest::parse_pod(text, "pod.yaml").err()] {
        error.iter().for_each(|error| crate::check_message(&error.message));
    }
    let is_written = SECRET.iter().any(|secret| text.contains(secret));
    let stack = match load(text) {
        Ok(stack) => stack,
        Err(error) => {
            assert!(is_written || !format!("{error:?}").contains(SECRET[0]), "a message shows a secret: {error:?}");
            return crate::check_message(&error.message);
        }
    };
    let export = ::manifest::export(&stack.objects, Some(&stack.name)).unwrap_or_else(|error| panic!("no export: {error}"));
    assert!(is_written || !export.contains(SECRET[1]), "the export shows a secret:\n{export}");
    if !stack.objects.is_empty()
        && export.lines().all(|line| line.len() < LINE_MAX)
        && export.len() < compose::limits::FILE_BYTES_MAX
    {
        let again = load(&export).unwrap_or_else(|error| panic!("the export is refused: {error}\n{export}"));
        assert_eq!(comparable(again.objects), comparable(stack.objects), "the export means something else:\n{export}");
    }
}

fn load(text: &str) -> api::Result<Stack> {
    let files = [("a.txt", "text\n"), ("html/index.html", "<p>\n"), ("html/run", "#!/bin/sh\n")];
    let files = files.map(|(path, text)| (path.to_owned(), text.as_bytes().to_vec())).into();
    let host = MemoryHost { files, variables: [("SECRET".to_owned(), SECRET[0].to_owned())].into() };
    let file = File { name: "stack.yaml".to_owned(), directory: ".".to_owned(), text: text.to_owned() };
    ::manifest::load(&[file], Naming { given: None, directory: "shop" }, &host)
}

/// Removes what an export leaves out on purpose: positions and the values of secrets.
fn comparable(mut objects: Vec<StackObject>) -> Vec<StackObject> {
    for object in &mut objects {
        object.source = None;
        remove_values(&mut object.spec);
    }
    objects
}

fn remove_values(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.remove("value");
        fields.values_mut().for_each(remove_values);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_properties_hold_for_the_seeds_and_for_each_line_left_out() {
        let seeds = [
            include_str!("../../../formats/manifest/src/tests/samples/every-kind.yaml"),
            include_str!("../../../formats/manifest/src/tests/samples/loaded.yaml"),
        ];
        for seed in seeds {
            assert!(super::load(seed).is_ok());
            super::check(seed.as_bytes());
        }
        let lines: Vec<&str> = seeds[1].lines().collect();
        (0..lines.len()).for_each(|index| super::check([&lines[..index], &lines[index + 1..]].concat().join("\n").as_bytes()));
    }
}
