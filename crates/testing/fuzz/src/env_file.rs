//! Properties of Compose's `.env` files and interpolation: messages show no variable's value, line ends and a byte order mark
//! change nothing, and both single quotes and `$$` keep a text as it is.

use crate::compose::load;
use ::compose::model::Environment;

/// Checks the properties. The input is the content of an environment file.
pub fn check(bytes: &[u8]) {
    let Some(text) = crate::as_text(bytes) else { return };
    let variables = read(text);
    if text.contains(|c: char| c != '\n' && c.is_control() || c == '\u{feff}') {
        return;
    }
    assert_eq!(variables, read(&format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"))), "the encoding changes the variables");
    let expected = Some(Environment::from([("A".to_owned(), Some(text.to_owned()))]));
    if !text.contains('\\') {
        assert_eq!(read(&format!("A='{}'", text.replace('\'', "\\'"))), expected, "single quotes change the text");
    }
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "$$");
    assert_eq!(read(&format!("A=\"{escaped}\"")), expected, "escapes in double quotes change the text");
}

fn read(text: &str) -> Option<Environment> {
    let mut project = load(&[("compose.yaml", "services: {a: {image: a, env_file: a.env}}"), ("a.env", text)])?;
    Some(project.model.services.remove("a")?.environment)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_properties_hold_for_the_seeds() {
        super::check(include_bytes!("../seeds/env_file/forms"));
        super::check(include_bytes!("../seeds/env_file/operators"));
    }
}
