//! Environment variables that contain the values of secrets. The spec has only the secrets' names, and the agent fills in their
//! values when it starts the container.

use crate::spec::{ContainerTemplate, Source, limits};

/// Replaces each `${NAME}` in a text with the value that `value_of` returns for the secret NAME.
pub fn expand(text: &str, value_of: impl Fn(&str) -> Result<String, String>) -> Result<String, String> {
    let (mut filled, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("${") {
        let (name, after) = after.split_once('}').ok_or("a ${ is not closed")?;
        filled += before;
        filled += &value_of(name)?;
        if filled.len() > limits::ENV_VALUE {
            return Err(format!("it is longer than {} bytes", limits::ENV_VALUE));
        }
        rest = after;
    }
    Ok(filled + rest)
}

/// Returns one error message for each problem with a container's `secret_env`. Each secret must also be one of the container's
/// files, which is how it reaches the server, counts as used, and is backed up.
pub fn validate(container: &ContainerTemplate) -> Vec<String> {
    let is_mounted =
        |name: &str| container.files.iter().any(|file| matches!(&file.from, Source::Secret(own) if own.as_str() == name));
    let check = |name: &str| match is_mounted(name) {
        true => Ok(String::new()),
        false => Err(format!("the container does not mount the secret {name:?}")),
    };
    let problem = |key: &String, text: &String| {
        if key.is_empty() || key.contains(['=', '\0']) || text.contains('\0') || text.len() > limits::ENV_VALUE {
            return Some("it is malformed or too long".to_owned());
        }
        expand(text, check).err()
    };
    let (name, all) = (&container.name, &container.secret_env);
    let wrong =
        all.iter().filter_map(|(key, text)| Some(format!("secret_env {key:?} of container {name}: {}", problem(key, text)?)));
    let excess = (all.len() > limits::ENV_ENTRIES)
        .then(|| format!("container {name} has {} entries in secret_env: at most {}", all.len(), limits::ENV_ENTRIES));
    wrong.chain(excess).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_value_is_inserted_once_and_literally() {
        let value = |name: &str| Ok(format!("<${{{name}}}>"));
        assert_eq!(expand("a:${b}@${c}$d", value).unwrap(), "a:<${b}>@<${c}>$d");
        assert!(expand("${b", value).is_err());
        assert!(expand("${a}${a}", |_| Ok("x".repeat(limits::ENV_VALUE))).is_err());
    }

    #[test]
    fn only_mounted_secrets_can_be_named() {
        let files = json!([{"path": "/run/secrets/key", "from": {"secret": "key"}}]);
        let variables = json!({"A": "${key}", "B": "${other}", "C=": "x"});
        let container = json!({"name": "main", "image": {"name": "web"}, "files": files, "secret_env": variables});
        let errors = validate(&crate::json::from_value(container).unwrap());
        assert!(errors.len() == 2 && errors[0].ends_with("does not mount the secret \"other\""), "{errors:?}");
    }
}
