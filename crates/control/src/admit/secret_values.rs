//! Admission of what needs a record's secrets: one certificate that cannot be used would keep all sites of a server down.

use super::https;
use api::{
    Error, Result,
    resource::{Record, Secret, Spec},
};
use base64::Engine as _;
use wire::encryption::Keys;

/// Longest password of a database user, in bytes.
const PASSWORD_MAX: usize = 256;

/// Refuses secrets that are missing, and new certificates and keys that are damaged or do not belong together.
pub fn check(mut record: Record, before: Option<&Record>, secrets: &Keys) -> Result<Record> {
    if let Some((what, _)) = record.spec.secrets().into_iter().find(|(_, secret)| secret.sealed.is_none()) {
        let error = Error::usage(format!("{what} is missing"));
        let is_key = what == "the key" || what.starts_with("the key of ");
        return Err(if is_key { error.hint("name its file with -k, or put it into the certificate's file") } else { error });
    }
    match &record.spec {
        Spec::Webhook(webhook) => drop(wire::webhook::Receiver::open(webhook, secrets)?),
        Spec::Db(db) => db.users.values().try_for_each(|account| check_password(&decrypt_secret(&account.password, secrets)?))?,
        _ => {}
    }
    let before = before.map(|before| &before.spec);
    https::check(&mut record.spec, &record.name, before, &|key| decrypt_secret(key, secrets))?;
    https::check_expiry(&record.spec, before, crate::clock::now())?;
    Ok(record)
}

/// The warnings about the certificates that a request changes.
pub fn warnings(requested: &Spec, before: Option<&Record>, secrets: &Keys) -> Vec<String> {
    https::warnings(requested, before.map(|before| &before.spec), &|key| decrypt_secret(key, secrets), crate::clock::now())
}

fn check_password(text: &str) -> Result<()> {
    if text.is_empty() || text.len() > PASSWORD_MAX || text.contains(char::is_control) {
        return Err(Error::usage(format!("a password has 1 to {PASSWORD_MAX} printable characters")));
    }
    Ok(())
}

/// A secret as its owner has it.
pub fn decrypt_secret(secret: &Secret, secrets: &Keys) -> Result<String> {
    decrypt_text(secret.sealed.as_deref().unwrap_or_default(), secrets)
}

/// The same from its encrypted text.
pub fn decrypt_text(sealed: &str, secrets: &Keys) -> Result<String> {
    let wrong = || Error::usage("a key or password is not text in Base64");
    let value = base64::engine::general_purpose::STANDARD.decode(secrets.open(sealed)?).map_err(|_| wrong())?;
    String::from_utf8(value).map_err(|_| wrong())
}
