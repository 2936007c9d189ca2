//! What `ADD` fetches from elsewhere: by HTTP, on a thread that is where commands of builds are.

use crate::{
    error::{Error, Result, cannot},
    filesystem::{overlay, work_dir::WorkDir},
    session::BuildSession,
};
use nix::sched::{CloneFlags, setns};
use recipe::effect::{AddEffect, Url};
use sha2::{Digest as _, Sha256};
use std::{
    fs::{self, File, Permissions},
    io::{BufWriter, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    time::{Duration, UNIX_EPOCH},
};

/// Permissions of what is fetched.
const DOWNLOAD_MODE: u32 = 0o600;
/// Most bytes of one file.
const MAX_DOWNLOAD_BYTES: u64 = 16 << 30;
/// A server may take so long to be reached, and to send the next piece.
const HTTP_TIMEOUT: Duration = Duration::from_secs(30);

/// A file that has been fetched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Download {
    /// Where it is, under its own name.
    pub path: PathBuf,
    /// Whether it is unpacked, if it is an archive.
    pub unpack: bool,
    /// Of its content: `sha256:…`.
    pub digest: String,
}

/// Whether what an `ADD` is known by changes with what is fetched: not where a checksum says what it must be.
pub fn affects_cache_key(added: &AddEffect) -> bool {
    added.urls.iter().any(|url| url.checksum.is_none())
}

/// Fetches everything, in order.
pub fn download_all(session: &BuildSession<'_>, added: &AddEffect, work: &WorkDir) -> Result<Vec<Download>> {
    if let Some(repository) = added.repositories.first() {
        let url = &repository.url;
        return Err(Error::Invalid(format!("ADD {url} is a repository, which Roost does not clone: write RUN git clone {url}")));
    }
    added.urls.iter().map(|url| overlay::with_private_cwd(|| download_one(session, url, work))).collect()
}

fn download_one(session: &BuildSession<'_>, url: &Url, work: &WorkDir) -> Result<Download> {
    if let Some(network) = &session.builder.options.network {
        let file = File::open(network).map_err(Error::io(cannot("open", network)))?;
        setns(file, CloneFlags::CLONE_NEWNET).map_err(Error::errno("enter the machine's network"))?;
    }
    let path = work.create_subdir()?.join(&url.name);
    // The client takes the process's provider of cryptography; that there is one already is as good.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(Error::io("begin to fetch"))?;
    let digest = runtime.block_on(download(session, url, &path))?;
    if let Some(wanted) = url.checksum.as_ref().filter(|wanted| **wanted != digest) {
        return Err(Error::Invalid(format!("{} is not what its checksum says: it has {digest}, not {wanted}", url.url)));
    }
    Ok(Download { path, unpack: url.unpack, digest })
}

async fn download(session: &BuildSession<'_>, url: &Url, path: &std::path::Path) -> Result<String> {
    let broken = |error: reqwest::Error| {
        Error::Driver(driver::DriverError::retryable(format!("{} cannot be fetched: {}", url.url, causes(&error))))
    };
    let client = reqwest::Client::builder().connect_timeout(HTTP_TIMEOUT).read_timeout(HTTP_TIMEOUT).build().map_err(broken)?;
    let mut answer = client.get(&url.url).send().await.and_then(reqwest::Response::error_for_status).map_err(broken)?;
    let modified = answer.headers().get(reqwest::header::LAST_MODIFIED).and_then(|value| value.to_str().ok());
    let modified = modified.and_then(|text| jiff::fmt::rfc2822::parse(text).ok()).map(|time| time.timestamp());
    let failed = || Error::io(cannot("write", path));
    let mut file = BufWriter::new(File::create_new(path).map_err(failed())?);
    let (mut hash, mut length) = (Sha256::new(), 0u64);
    while let Some(piece) = answer.chunk().await.map_err(broken)? {
        session.check_cancelled()?;
        length += piece.len() as u64;
        if length > MAX_DOWNLOAD_BYTES {
            return Err(Error::Invalid(format!("{} has more than {}", url.url, api::Bytes(MAX_DOWNLOAD_BYTES))));
        }
        hash.update(&piece);
        file.write_all(&piece).map_err(failed())?;
    }
    let file = file.into_inner().map_err(|error| failed()(error.into_error()))?;
    fs::set_permissions(path, Permissions::from_mode(DOWNLOAD_MODE)).map_err(failed())?;
    if let Some(seconds) = modified.and_then(|time| u64::try_from(time.as_second()).ok()) {
        file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).map_err(failed())?;
    }
    Ok(format!("sha256:{}", hex::encode(hash.finalize())))
}

/// An error with its causes: the first says only that something failed.
fn causes(error: &reqwest::Error) -> String {
    let mut causes = Vec::new();
    let mut next: Option<&dyn std::error::Error> = Some(error);
    while let Some(error) = next {
        let text = error.to_string();
        if !causes.iter().any(|known: &String| known.contains(&text)) {
            causes.push(text);
        }
        next = error.source();
    }
    causes.join(": ")
}
