//! Fills in the images and passwords that the spec of a managed service leaves to the manager.

use crate::images::{
    defaults::{of_app, of_engine},
    existing_data::for_new_database,
    extensions,
};
use api::{
    ClusterState, Name, Result,
    resource::{Secret, Spec, frontend::DEFAULT_IMAGE, lb::Engine},
    spec::ImageRef,
    stack::generated::Generator,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};

/// The form of a generated password, which never needs quoting.
pub const PASSWORD: Generator = Generator::Characters(24);
/// The form of a VRRP password, which is the longest that the protocol carries.
const VRRP_PASSWORD: Generator = Generator::Characters(8);

/// Returns a random value of the given form.
pub fn generate(generator: Generator) -> String {
    let random = std::iter::repeat_with(base::env::random_bytes::<64>).flatten();
    match generator {
        Generator::Characters(length) => random.filter(u8::is_ascii_alphanumeric).take(length).map(char::from).collect(),
        Generator::Hex(length) => hex::encode(random.take(length).collect::<Vec<u8>>()),
        Generator::Base64(length) => STANDARD.encode(random.take(length).collect::<Vec<u8>>()),
    }
}

/// Wraps plain text as a secret that is not encrypted yet.
pub fn secret(text: &str) -> Secret {
    Secret { value: Some(STANDARD.encode(text)), sealed: None }
}

fn fill(image: &mut ImageRef, stored: Option<&ImageRef>, default: impl FnOnce() -> Result<ImageRef>) -> Result<()> {
    if *image == ImageRef::default() {
        *image = stored.cloned().map_or_else(default, Ok)?;
    }
    Ok(())
}

/// Like [`fill`], for the image of a proxy. A request may also ask for the default one in place of the stored one.
fn fill_proxy(image: &mut ImageRef, stored: Option<&ImageRef>, app: &str) -> Result<()> {
    if image.name == DEFAULT_IMAGE {
        *image = of_app(app)?;
    }
    fill(image, stored, || of_app(app))
}

/// Like [`fill_images`], for the service `name` of a cluster. A new database gets the image that its volume needs.
pub fn fill_images_of(state: &ClusterState, name: &Name, spec: &mut Spec) -> Result<()> {
    let stored = state.records.get(spec.kind(), name).map(|record| &record.spec);
    if let (Spec::Db(db), None) = (&mut *spec, stored) {
        let engine = db.engine;
        fill(&mut db.image, None, || for_new_database(state, name, engine))?;
    }
    fill_images(spec, stored)
}

/// Replaces each image that a spec omits with that of the stored spec, or else with the default one.
pub fn fill_images(spec: &mut Spec, stored: Option<&Spec>) -> Result<()> {
    if let Some(vip) = spec.floating_ip_mut() {
        fill(&mut vip.image, stored.and_then(Spec::floating_ip).map(|vip| &vip.image), || of_app("keepalived"))?;
    }
    let known = match (stored, &*spec) {
        (Some(Spec::Db(before)), _) => Some(&before.image),
        (Some(Spec::Webserver(before)), _) => Some(&before.image),
        (Some(Spec::Lb(before)), Spec::Lb(lb)) if before.engine == lb.engine => before.image.as_ref(),
        _ => None,
    };
    match spec {
        Spec::Db(db) => {
            fill(&mut db.image, known, || of_engine(db.engine, None))?;
            extensions::provide(db, if let Some(Spec::Db(before)) = stored { Some(before) } else { None })
        }
        Spec::Webserver(webserver) => fill_proxy(&mut webserver.image, known, "nginx"),
        Spec::Lb(lb) if lb.engine != Engine::L4 => fill_proxy(lb.image.get_or_insert_default(), known, lb.engine.as_str()),
        _ => Ok(()),
    }
}

/// Generates the passwords that neither a spec nor the stored spec has. The others are inherited when the spec is stored.
pub fn fill_passwords(spec: &mut Spec, stored: Option<&Spec>) {
    let has_vip = stored.and_then(Spec::floating_ip).is_some();
    if let Some(vip) = spec.floating_ip_mut().filter(|vip| !has_vip && vip.password == Secret::default()) {
        vip.password = secret(&generate(VRRP_PASSWORD));
    }
    let Spec::Db(db) = spec else { return };
    let stored = if let Some(Spec::Db(stored)) = stored { Some(stored) } else { None };
    if stored.is_none() && db.replication == Secret::default() {
        db.replication = secret(&generate(PASSWORD));
    }
    for (user, account) in db.users.iter_mut().filter(|(_, account)| account.password == Secret::default()) {
        match stored.and_then(|stored| stored.users.get(user)) {
            Some(known) => account.unseen = known.unseen,
            None => (account.password, account.unseen) = (secret(&generate(PASSWORD)), true),
        }
    }
}
