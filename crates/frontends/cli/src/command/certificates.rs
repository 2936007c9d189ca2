//! `roost certificates`, and the flags that give a site or a load balancer a TLS certificate.

use crate::{
    managed_service::{self, POLL_INTERVAL},
    output::{self, Column, ListArgs, column, message, or_dash},
    progress,
};
use api::{
    Error, Result, path,
    resource::{
        Acme, Lb, Tls,
        frontend::https::{CertificateView, ExternalAccount, LETS_ENCRYPT},
    },
};
use clap::Args;
use std::{sync::OnceLock, time::Duration};
use wire::{
    certificates::site::{self, CertificateFile},
    client::Client,
};

/// The maximum time to wait for a CA to issue a certificate.
const ISSUE_TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Args, Clone)]
pub struct HttpsArgs {
    /// File with the certificate, its intermediates in any order, and optionally its key; or several files, as in site.crt,ca.crt
    #[arg(short, long, value_name = "FILE")]
    pub certificate: Option<String>,
    /// File with the certificate's key (default: the key in the certificate file, or else the current key)
    #[arg(short, long, value_name = "FILE", requires = "certificate")]
    pub key: Option<String>,
    /// Create a self-signed certificate, which browsers warn about
    #[arg(short, long, conflicts_with = "certificate")]
    pub self_signed: bool,
    /// Obtain and renew a certificate over ACME, with this e-mail address. This accepts the CA's terms
    #[arg(long, value_name = "EMAIL")]
    pub acme: Option<String>,
    #[command(flatten)]
    pub ca: AcmeArgs,
}

#[derive(Args, Clone, Default, PartialEq, Eq)]
pub struct AcmeArgs {
    /// URL of the ACME directory (default: Let's Encrypt)
    #[arg(long, value_name = "URL")]
    pub acme_url: Option<String>,
    /// For a private CA: file with the root certificate that verifies the ACME directory's HTTPS
    #[arg(long, value_name = "FILE")]
    pub acme_ca: Option<String>,
    /// Use the DNS challenge; delegate _acme-challenge.HOST to the manager's server with an NS record
    #[arg(long)]
    pub acme_dns: bool,
    /// Use the DNS challenge, and let the program roost-provider-NAME on the managers write its record
    #[arg(long, value_name = "NAME", conflicts_with = "acme_dns")]
    pub acme_dns_provider: Option<String>,
    /// The key identifier of an external account binding, for a CA that requires one
    #[arg(long, value_name = "ID", requires = "acme_eab_key_file", allow_hyphen_values = true)]
    pub acme_eab_kid: Option<String>,
    /// File with the HMAC key of that binding, or - for standard input. The key is stored encrypted
    #[arg(long, value_name = "FILE", requires = "acme_eab_kid")]
    pub acme_eab_key_file: Option<String>,
    /// The cached contents of the key file. The request is built again after an edit conflict, but a pipe can be read only once.
    #[arg(skip)]
    eab_key: OnceLock<String>,
}

impl AcmeArgs {
    /// Builds the ACME settings for this e-mail address. Returns `None` if there is no address and no other ACME flag.
    pub fn to_acme(&self, email: Option<&str>) -> Result<Option<Acme>> {
        let Some(email) = email else {
            return if *self == Self::default() {
                Ok(None)
            } else {
                Err(Error::usage("ACME needs an e-mail address: add --acme you@example.org"))
            };
        };
        Ok(Some(Acme {
            email: email.to_owned(),
            url: self.acme_url.clone().unwrap_or_else(|| LETS_ENCRYPT.to_owned()),
            ca: self.acme_ca.as_deref().map(read_certificates).transpose()?.map(Into::into),
            dns: self.acme_dns,
            dns_provider: self.acme_dns_provider.clone(),
            attempt: base::env::now_millis(),
            eab: self.external_account()?,
        }))
    }

    fn external_account(&self) -> Result<Option<ExternalAccount>> {
        let (Some(key_id), Some(file)) = (&self.acme_eab_kid, &self.acme_eab_key_file) else { return Ok(None) };
        let key = match self.eab_key.get() {
            Some(key) => key,
            None => {
                let key = read_eab_key(file)?;
                self.eab_key.get_or_init(|| key)
            }
        };
        Ok(Some(ExternalAccount { key_id: key_id.clone(), hmac_key: managed_service::secret(key) }))
    }
}

/// Reads and validates the HMAC key of an external account binding.
fn read_eab_key(file: &str) -> Result<String> {
    // Do not print the name of a missing file. Other ACME clients take the key itself as the argument, so the name may be the
    // key.
    if file != "-" && matches!(std::path::Path::new(file).try_exists(), Ok(false)) {
        let error = Error::usage("the file of --acme-eab-key-file does not exist");
        return Err(error.hint("name a file that contains the key, or - for standard input"));
    }
    let key = crate::input::text(file)?;
    ExternalAccount::decode_key(&key).map_err(|error| Error::usage(format!("{file}: {}", error.message)))?;
    Ok(key)
}

impl HttpsArgs {
    /// Returns the supplied certificate, or generates a self-signed one. If no key is supplied, the manager keeps its current
    /// key.
    pub fn tls(&self, host: Option<&str>) -> Result<Option<Tls>> {
        let (certificates, key) = match &self.certificate {
            Some(certificate) => read_pair(certificate, self.key.as_deref().filter(|key| key != certificate))?,
            None if self.self_signed => site::self_signed(host.unwrap_or("localhost")).map(|(chain, key)| (chain, Some(key)))?,
            None => return Ok(None),
        };
        Ok(Some(Tls { certificate: certificates.into(), key: key.map(managed_service::secret).unwrap_or_default() }))
    }

    /// Returns the ACME settings, if `--acme` was given.
    pub fn acme(&self) -> Result<Option<Acme>> {
        self.ca.to_acme(self.acme.as_deref())
    }
}

/// Reads certificates and their key, and checks that they match. The manager checks this too, but its error cannot name the
/// files, and may come only after an image has been built.
fn read_pair(certificate: &str, key_file: Option<&str>) -> Result<(String, Option<String>)> {
    let (certificates, key) =
        site::split_certificates_and_key(&read_files(certificate)?, key_file.map(read_files).transpose()?.as_ref())?;
    if let Some(Err(error)) = key.as_ref().map(|key| site::chain_for(&certificates, key)) {
        let files: Vec<String> = std::iter::once(certificate).chain(key_file).map(crate::input::name).collect();
        return Err(Error { message: format!("{}: {}", files.join(" and "), error.message), ..error });
    }
    Ok((certificates, key))
}

/// Reads one file, or several whose names are separated by commas.
fn read_files(files: &str) -> Result<CertificateFile> {
    let one = |file: &str| CertificateFile::read(&crate::input::bytes(file)?, &crate::input::name(file));
    match files.rsplit_once(',').filter(|_| !std::path::Path::new(files).exists()) {
        Some((others, last)) => read_files(others)?.join(one(last)?),
        None => one(files),
    }
}

/// Stores the certificate in `files` as the load balancer's `next_certificate`, which waits there until its key is supplied. A
/// key in the files is stored as `next_key`.
pub fn stage_certificate(lb: &mut Lb, files: &str) -> Result<()> {
    let (certificates, key) = site::split_certificates_and_key(&read_files(files)?, None)?;
    lb.next_certificate = Some(certificates.into());
    lb.next_key = key.map(managed_service::secret).or(lb.next_key.take());
    Ok(())
}

/// Reads the certificates and the private key in a file, and returns them as PEM.
pub fn read_pem(file: &str) -> Result<String> {
    read_files(file)?.pem()
}

/// Reads the certificates in a file and returns them as PEM, without any private key. Warns if the certificate has expired.
pub fn read_certificates(file: &str) -> Result<String> {
    let chain = read_files(file)?.certificates()?;
    let expires = site::expiry(&chain).ok_or_else(|| Error::usage(format!("the certificate in {file} is damaged")))?;
    if expires.0 < base::env::now_millis() {
        message::note(&format!("the certificate in {file} expired at {expires}: clients will refuse it"));
    }
    Ok(chain)
}

/// Parses a URL argument, and converts an internationalised host name to ASCII.
pub fn ascii_url(url: &str) -> Result<String> {
    Ok(site::ascii_url(url))
}

/// Waits until the CA has issued the certificate for a host name. Fails if the CA refuses, or on timeout.
pub async fn wait_until_issued(client: &Client, host: &str) -> Result<()> {
    message::note(&format!("  waiting for the certificate of {host}"));
    let begun = base::env::timer();
    let (why, expires) = loop {
        let all: Vec<CertificateView> = client.get(path::CERTIFICATES).await?;
        let expires = all.iter().find(|one| one.host == host).and_then(|one| one.expires);
        match all.into_iter().find(|one| one.host == host && one.renews.is_some()) {
            Some(CertificateView { error: Some(why), expires, .. }) => break (why, expires),
            Some(_) => {
                progress::wait_for_routes(client).await;
                return Ok(());
            }
            None if begun.elapsed() > ISSUE_TIMEOUT => break ("the CA has not answered yet".to_owned(), expires),
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    let error = match expires {
        Some(expires) => Error::not_placed(format!("{host} keeps its certificate, which expires at {expires}: {why}")),
        None => Error::not_placed(format!("{host} has no certificate yet: {why}")),
    };
    Err(error.detail("the site is kept, and the order is repeated later").hint("see: roost certificates"))
}

/// List TLS certificates with their dates of expiry and renewal
///
/// Example: roost certificates
#[derive(Args)]
pub struct CertificatesArgs {
    #[command(flatten)]
    list: ListArgs,
}

const COLUMNS: &[Column<CertificateView>] = &[
    column("HOST", |row| row.host.clone()),
    column("SERVED-BY", |row| row.served_by.to_string()),
    column("EXPIRES", |row| or_dash(row.expires)),
    column("RENEWS", |row| or_dash(row.renews)),
    column("MESSAGE", |row| or_dash(row.error.as_ref())),
];

/// Runs `roost certificates`.
pub async fn list(client: &Client, args: &CertificatesArgs) -> Result<()> {
    output::list(client.get::<Vec<CertificateView>>(path::CERTIFICATES).await?, COLUMNS, &args.list)
}
