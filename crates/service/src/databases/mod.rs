//! Admission of a database's settings and certificates, which needs the running engine and the cluster's keys.

use crate::{Control, admit::secret_values::decrypt_secret, clock, keyring, managed_services, view};
use api::{
    ClusterState, Error, Name, Result, Span, Timestamp,
    resource::{Db, Kind, Record, Secret, Spec, Tls, db::DbTls, frontend::https::CertificateView},
};
use base64::Engine as _;
use std::time::Duration;
use tokio::time::timeout;
use wire::certificates::{database_ca, site};

/// The timeout for a trial start of the engine.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);
/// The exit code with which the check script rejects settings (`EX_CONFIG` of sysexits.h).
const EXIT_BAD_CONFIG: i32 = 78;
/// An issued certificate is renewed this long before it expires.
const RENEW_BEFORE: Span = Span::seconds(120 * 86_400);

/// Returns the record's database spec, or `None` for another kind of resource.
pub fn db_spec(record: &Record) -> Option<&Db> {
    if let Spec::Db(db) = &record.spec { Some(db) } else { None }
}

fn stored_db<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a Db> {
    db_spec(state.records.get(Kind::Db, name)?)
}

/// Whether a change takes effect only with a restart of the engine.
#[derive(Clone, Copy)]
pub struct Restart(bool);

impl Restart {
    /// Returns the record with its restart counter incremented, if a restart is needed.
    pub fn applied_to(self, mut record: Record) -> Record {
        if let Spec::Db(db) = &mut record.spec {
            db.history.restarts += u32::from(self.0);
        }
        record
    }
}

/// Whether a change to a database needs a trial start, because the engine may reject it. An upgrade and a replica's promotion
/// check the settings themselves.
fn needs_check(before: &Db, next: &Db) -> bool {
    let has_less_memory = next.limits.memory.is_some_and(|new| before.limits.memory.is_none_or(|old| new.0 < old.0));
    let has_other_tls = (before.tls.mode, &before.tls.custom) != (next.tls.mode, &next.tls.custom);
    let is_same_engine = before.image == next.image && before.server == next.server;
    is_same_engine && (has_less_memory || has_other_tls || before.settings != next.settings)
}

/// Checks changed settings by starting the engine on scratch data inside a running instance. Containers that are not running
/// check their settings when they start.
pub async fn check(
    control: &Control,
    kind: Kind,
    admitted: &(impl Fn(&ClusterState) -> Result<Record> + Sync),
) -> Result<Restart> {
    if kind != Kind::Db {
        return Ok(Restart(false));
    }
    let state = control.cache.current().state;
    let record = admitted(&state)?;
    let name = &record.name;
    let Some(next) = db_spec(&record).filter(|next| stored_db(&state, name).is_some_and(|before| needs_check(before, next)))
    else {
        return Ok(Restart(false));
    };
    let runs = view::record_containers(&state, &record);
    let is_stuck = !next.stopped && !runs.iter().any(|runs| runs.name == *name && runs.serves);
    let Some(running) = runs.iter().find(|runs| runs.serves) else { return Ok(Restart(is_stuck)) };
    let files = managed_services::archive(control, plan::database_validation_files(next))?;
    let unchecked = || Error::failed(format!("{name} cannot check its new settings, so nothing was changed"));
    let checked = timeout(CHECK_TIMEOUT, managed_services::run(control, &running.name, "check", &files)).await;
    let (ended, output) = checked.map_err(|_| unchecked())?.map_err(|error| unchecked().detail(error.message))?;
    let refused = Error::usage(format!("{name} refuses these settings, so nothing was changed"));
    let error = if ended.code == EXIT_BAD_CONFIG { refused } else { unchecked() };
    ended.success_or(error)?;
    Ok(Restart(is_stuck || output.starts_with(b"restart")))
}

/// Returns when the manager will renew the certificate that it issued for a database, or `None` if the database does not use one.
pub fn renewal_time(tls: &DbTls) -> Option<Timestamp> {
    let expires = site::expiry(&tls.issued.as_ref().filter(|_| tls.uses_authority())?.certificate)?;
    Some(Timestamp(expires.0.saturating_sub(RENEW_BEFORE.0)))
}

fn domain(state: &ClusterState) -> &str {
    state.cluster.as_ref().map_or("internal", |cluster| cluster.domain.as_str())
}

/// Validates the user's certificate. Fills in the database's own CA and a current certificate issued by it.
pub fn with_certificate(control: &Control, state: &ClusterState, mut record: Record) -> Result<Record> {
    let Spec::Db(Db { tls, .. }) = &mut record.spec else { return Ok(record) };
    let before = stored_db(state, &record.name).map(|db| db.tls.clone()).unwrap_or_default();
    if let Some(custom) = tls.custom.as_ref().filter(|_| tls.custom != before.custom) {
        validate_custom(control, custom)?;
    }
    (tls.authority, tls.issued) = (before.authority, before.issued.filter(|_| tls.names == before.names));
    let is_requested = std::mem::take(&mut tls.renew);
    if !tls.uses_authority() || !is_requested && renewal_time(tls).is_some_and(|due| due > clock::now()) {
        return Ok(record);
    }
    let authority = match &tls.authority {
        Some(Tls { certificate, key }) => {
            database_ca::CertifiedKey { certificate: certificate.to_string(), key: decrypt_secret(key, &control.secrets)? }
        }
        None => database_ca::create()?,
    };
    tls.issued = Some(unsealed(database_ca::issue(&authority, &tls.hosts(&record.name, domain(state)))?));
    tls.authority.get_or_insert_with(|| unsealed(authority));
    Ok(Record { spec: keyring::encrypt_secrets(control, record.spec)?, ..record })
}

fn unsealed(pair: database_ca::CertifiedKey) -> Tls {
    let value = Some(base64::engine::general_purpose::STANDARD.encode(pair.key));
    Tls { certificate: pair.certificate.into(), key: Secret { value, sealed: None } }
}

fn validate_custom(control: &Control, custom: &Tls) -> Result<()> {
    if custom.certificate.contains("PRIVATE KEY") {
        return Err(Error::usage("the certificate contains a private key, which every user could read: send the key separately"));
    }
    if custom.key.sealed.is_none() {
        return Err(Error::usage("the key of the certificate is missing: name its file with --key"));
    }
    site::check_pair(&custom.certificate, &decrypt_secret(&custom.key, &control.secrets)?)
}

/// Lists the TLS certificates that databases present to their clients.
pub fn certificates(state: &ClusterState) -> impl Iterator<Item = CertificateView> {
    state.records.of_kind(Kind::Db).filter_map(move |record| {
        let tls = &db_spec(record)?.tls;
        Some(CertificateView {
            host: format!("{}.{}", record.name, domain(state)),
            served_by: record.name.clone(),
            expires: site::expiry(&tls.active_certificate()?.certificate),
            renews: renewal_time(tls),
            error: None,
        })
    })
}
