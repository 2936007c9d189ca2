//! Fills in the secret values that a stack asks for with annotations. A value is generated once, and then stays.

use crate::state::records::defaults::generate;
use api::{
    ClusterState, Error, Name, Result,
    object::{ObjectKind, ObjectRef},
    project::ProjectId,
    resource::{Kind, Spec},
    stack::{
        StackObject,
        generated::{GENERATE, Generator, PASSWORD_FROM},
    },
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use wire::encryption::Keys;

const SECRET: ObjectKind = ObjectKind::Other(Kind::Secret);

/// Whether an object is a generated secret. The stack's data may depend on its value, so it stays as long as that data.
pub(super) fn is_generated(state: &ClusterState, object: &ObjectRef) -> bool {
    object.kind == SECRET
        && state.metadata.get(&object.path()).is_some_and(|metadata| metadata.annotations.contains_key(GENERATE))
}

/// Returns `length` random letters and digits.
pub(crate) fn random_alphanumeric(length: usize) -> String {
    generate(Generator::Characters(length))
}

/// Returns the value of a stored secret in Base64, or `None` if there is no such secret.
fn stored_value(state: &ClusterState, keys: &Keys, name: &str) -> Result<Option<String>> {
    let record = state.records.get(Kind::Secret, &Name::parse("secret", name)?);
    let Some(Spec::Secret(secret)) = record.map(|record| &record.spec) else { return Ok(None) };
    let opened = secret.sealed.as_ref().map(|sealed| keys.open(sealed)).transpose()?;
    Ok(opened.map(|text| String::from_utf8_lossy(&text).into_owned()))
}

fn about(object: &StackObject, error: Error) -> Error {
    Error { message: api::error::sanitise_message(format!("{}: ", object.reference())) + &error.message, ..error }
}

/// Gives each secret with a generator its value, and then each database user the password that it takes from a secret.
pub(super) fn complete(state: &ClusterState, keys: &Keys, objects: &mut [StackObject]) -> Result<()> {
    for object in objects.iter_mut().filter(|object| object.kind == SECRET && object.spec == json!({})) {
        let Some(generator) = object.annotations.get(GENERATE) else { continue };
        let generator: Generator = generator.parse().map_err(|error| about(object, error))?;
        let stored = stored_value(state, keys, &object.name).map_err(|error| about(object, error))?;
        object.spec = json!({"value": stored.unwrap_or_else(|| STANDARD.encode(generate(generator)))});
    }
    let secrets: Vec<StackObject> = objects.iter().filter(|object| object.kind == SECRET).cloned().collect();
    let value_of = |name: &str| {
        let listed = secrets.iter().find(|secret| secret.name == name).and_then(|secret| secret.spec["value"].as_str());
        listed.map_or_else(|| stored_value(state, keys, name), |value| Ok(Some(value.to_owned())))
    };
    for object in objects.iter_mut().filter(|object| object.kind == ObjectKind::Other(Kind::Db)) {
        let Some(source) = object.annotations.get(PASSWORD_FROM).cloned() else { continue };
        let project = ProjectId::of(&object.name);
        set_password(&mut object.spec, &source, |secret| value_of(&project.qualify(secret)?))
            .map_err(|error| about(object, error))?;
    }
    Ok(())
}

fn set_password(db: &mut Value, source: &str, value_of: impl Fn(&str) -> Result<Option<String>>) -> Result<()> {
    let wrong = || Error::usage(format!("{PASSWORD_FROM} must be USER:SECRET, with a user of this database"));
    let (user, secret) = source.split_once(':').ok_or_else(wrong)?;
    let account = db.get_mut("users").and_then(|users| users.get_mut(user)).and_then(Value::as_object_mut).ok_or_else(wrong)?;
    let value = value_of(secret)?.ok_or_else(|| Error::not_found(format!("there is no secret {secret} for the password")))?;
    account.insert("password".to_owned(), json!({"value": value}));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_the_requested_form() {
        let text = generate(Generator::Characters(100));
        assert!(text.len() == 100 && text.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        assert_ne!(text, generate(Generator::Characters(100)));
        assert_eq!(hex::decode(generate(Generator::Hex(70))).unwrap().len(), 70);
        assert_eq!(STANDARD.decode(generate(Generator::Base64(32))).unwrap().len(), 32);
    }

    #[test]
    fn a_password_needs_its_user_and_its_secret() {
        let mut db = json!({"users": {"app": {"password": {}}}});
        let value_of = |name: &str| Ok((name == "known").then(|| "YQ==".to_owned()));
        assert!(["app", "ann:known", "app:other"].iter().all(|source| set_password(&mut db, source, value_of).is_err()));
        set_password(&mut db, "app:known", value_of).unwrap();
        assert_eq!(db["users"]["app"]["password"]["value"], "YQ==");
    }
}
