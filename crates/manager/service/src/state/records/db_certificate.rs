//! Admission of a database's certificates, which needs the cluster's keys.

use super::stored_db;
use crate::managed::managed_services::certificates::{domain, renewal_time};
use admit::secret_values::decrypt_secret;
use api::{
    ClusterState, Error, Result,
    resource::{Db, Record, Secret, Spec, Tls},
};
use base64::Engine as _;
use cluster::{Cluster, clock, keyring};
use wire::certificates::{database_ca, site};

/// Validates the user's certificate. Fills in the database's own CA and a current certificate issued by it.
pub fn with_certificate(cluster: &Cluster, state: &ClusterState, mut record: Record) -> Result<Record> {
    let Spec::Db(Db { tls, .. }) = &mut record.spec else { return Ok(record) };
    let before = stored_db(state, &record.name).map(|db| db.tls.clone()).unwrap_or_default();
    if let Some(custom) = tls.custom.as_ref().filter(|_| tls.custom != before.custom) {
        validate_custom(cluster, custom)?;
    }
    (tls.authority, tls.issued) = (before.authority, before.issued.filter(|_| tls.names == before.names));
    let is_requested = std::mem::take(&mut tls.renew);
    if !tls.uses_authority() || !is_requested && renewal_time(tls).is_some_and(|due| due > clock::now()) {
        return Ok(record);
    }
    let authority = match &tls.authority {
        Some(Tls { certificate, key }) => {
            database_ca::CertifiedKey { certificate: certificate.to_string(), key: decrypt_secret(key, cluster.keys())? }
        }
        None => database_ca::create()?,
    };
    tls.issued = Some(unsealed(database_ca::issue(&authority, &tls.hosts(&record.name, domain(state)))?));
    tls.authority.get_or_insert_with(|| unsealed(authority));
    Ok(Record { spec: keyring::encrypt_secrets(cluster, record.spec)?, ..record })
}

fn unsealed(pair: database_ca::CertifiedKey) -> Tls {
    let value = Some(base64::engine::general_purpose::STANDARD.encode(pair.key));
    Tls { certificate: pair.certificate.into(), key: Secret { value, sealed: None } }
}

fn validate_custom(cluster: &Cluster, custom: &Tls) -> Result<()> {
    if custom.certificate.contains("PRIVATE KEY") {
        return Err(Error::usage("the certificate contains a private key, which every user could read: send the key separately"));
    }
    if custom.key.sealed.is_none() {
        return Err(Error::usage("the key of the certificate is missing: name its file with --key"));
    }
    site::check_pair(&custom.certificate, &decrypt_secret(&custom.key, cluster.keys())?)
}
