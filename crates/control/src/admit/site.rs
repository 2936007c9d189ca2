//! Admission of what needs a record's secrets: one certificate that cannot be used would keep all sites of a server down.

use api::{
    Error, Result,
    noun::{Lb, Record, Secret, Spec, Tls},
};
use base64::Engine as _;
use std::collections::BTreeMap;
use wire::{
    seal::Keys,
    site::{check_pair, expiry},
};

/// Longest password of a database user, in bytes.
const PASSWORD_MAX: usize = 256;

/// Refuses secrets that are missing, and new certificates and keys that are damaged or do not belong together.
pub fn check(mut record: Record, before: Option<&Record>, secrets: &Keys) -> Result<Record> {
    if let Some((what, _)) = record.spec.secrets().into_iter().find(|(_, secret)| secret.sealed.is_none()) {
        return Err(Error::usage(format!("{what} is missing")));
    }
    match &mut record.spec {
        Spec::Lb(lb) => pair_up(lb, secrets)?,
        Spec::Webhook(webhook) => drop(wire::webhook::Receiver::open(webhook, secrets)?),
        Spec::Db(db) => db.users.values().try_for_each(|account| password(&opened(&account.password, secrets)?))?,
        _ => {}
    }
    let known: BTreeMap<_, _> =
        before.iter().flat_map(|before| before.spec.fronts()).map(|front| (front.host, front.tls)).collect();
    for front in record.spec.fronts().into_iter().filter(|front| known.get(&front.host) != Some(&front.tls)) {
        let said = |why: Error| Error::usage(format!("{}: {}", front.host.unwrap_or(record.name.as_str()), why.message));
        front.tls.iter().try_for_each(|tls| fits(tls, secrets)).map_err(said)?;
    }
    Ok(record)
}

fn password(text: &str) -> Result<()> {
    if text.is_empty() || text.len() > PASSWORD_MAX || text.contains(char::is_control) {
        return Err(Error::usage(format!("a password has 1 to {PASSWORD_MAX} printable characters")));
    }
    Ok(())
}

fn fits(tls: &Tls, secrets: &Keys) -> Result<()> {
    if tls.certificate.contains("PRIVATE KEY") {
        return Err(Error::usage("the certificate contains a private key, which everybody would see: give the key apart"));
    }
    check_pair(&tls.certificate, &opened(&tls.key, secrets)?)
}

/// `setlb cert` and `setlb key` come one after the other. The old pair stays in use until the new one is whole.
fn pair_up(lb: &mut Lb, secrets: &Keys) -> Result<()> {
    if lb.next_certificate.as_ref().is_some_and(|text| expiry(text).is_none()) {
        return Err(Error::usage("the certificate is not in PEM form"));
    }
    if lb.next_key.as_ref().is_some_and(|key| !opened(key, secrets).is_ok_and(|text| text.contains("PRIVATE KEY-----"))) {
        return Err(Error::usage("the key is not in PEM form"));
    }
    let halves = usize::from(lb.next_certificate.is_some()) + usize::from(lb.next_key.is_some());
    let certificate = lb.next_certificate.as_ref().or(lb.tls.as_ref().map(|tls| &tls.certificate)).cloned();
    let key = lb.next_key.as_ref().or(lb.tls.as_ref().map(|tls| &tls.key)).cloned();
    let Some(next) = certificate.zip(key).filter(|_| halves > 0).map(|(certificate, key)| Tls { certificate, key }) else {
        return Ok(());
    };
    match fits(&next, secrets) {
        Ok(()) => (lb.tls, lb.acme, lb.next_certificate, lb.next_key) = (Some(next), None, None, None),
        Err(error) if halves == 2 => return Err(error),
        Err(_) => {}
    }
    Ok(())
}

/// A secret as its owner has it.
pub fn opened(secret: &Secret, secrets: &Keys) -> Result<String> {
    plain(secret.sealed.as_deref().unwrap_or_default(), secrets)
}

/// The same from its encrypted text.
pub fn plain(sealed: &str, secrets: &Keys) -> Result<String> {
    let wrong = || Error::usage("a key or password is not text in Base64");
    let value = base64::engine::general_purpose::STANDARD.decode(secrets.open(sealed)?).map_err(|_| wrong())?;
    String::from_utf8(value).map_err(|_| wrong())
}
