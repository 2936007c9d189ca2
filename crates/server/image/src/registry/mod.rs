//! The client for external registries (OCI distribution specification 1.1).
//!
//! [`Registry`] provides the operations. Below it, `session` chooses the protocol and authorises requests, `transport` sends
//! them, and `retry` repeats requests after temporary failures.

mod auth;
mod failure;
mod headers;
pub mod options;
mod response;
mod retry;
mod session;
mod tls;
mod transport;
mod upload;

pub use session::{Endpoint, Security};
pub use upload::Upload;

use crate::{
    error::{Error, Result},
    format::{
        digest::Digest,
        manifest::{self, MAX_MANIFEST, nullable},
    },
    registry::options::RegistryOptions,
    transfer::fetch::Source,
};
use driver::image::Progress;
use failure::{Attempt, Failure};
use model::{Reason, view::LoginRequest};
use oci_client::Reference;
use reqwest::{
    Method, StatusCode, Url,
    header::{ACCEPT, CONTENT_RANGE, CONTENT_TYPE, LINK, LOCATION, RANGE},
};
use response::Reply;
use retry::Schedule;
use serde::Deserialize;
use session::Session;
use sha2::Digest as _;
use std::{
    collections::BTreeSet,
    io::{self, Read},
};
use transport::{Body, Request};

/// The maximum number of tags listed for one repository. It is limited because each listed tag is then pulled.
const TAGS_MAX: usize = 1000;
/// The maximum number of tag list pages that are read. Pages can be empty, so the tag limit does not bound them.
const PAGES_MAX: usize = 1000;
/// The largest page of a tag list, in bytes. Some registries add a description of every manifest.
const PAGE_MAX: u64 = 16 << 20;
/// The media types of manifests and indexes that are accepted: OCI's and Docker's.
const MANIFEST_TYPES: &str = "application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json, application/vnd.docker.distribution.manifest.list.v2+json";
const CONTENT_DIGEST: &str = "docker-content-digest";

/// The level of access that the client requests for a repository.
#[derive(Clone, Copy)]
pub enum Access {
    /// Read manifests, blobs and tags.
    Pull,
    /// Read and write manifests, blobs and tags.
    Push,
}

/// Checks that a registry accepts a login.
pub fn check_login(options: &RegistryOptions, request: &LoginRequest) -> Result<()> {
    // The repository name is a placeholder. A login check never sends it.
    let reference = Reference::with_tag(request.registry.clone(), "any".to_owned(), "latest".to_owned());
    let endpoint = Endpoint::new(reference, request.insecure, Some(&request.login), &request.connection);
    Session::open(options, endpoint, None, &|_| {})?.check_login()
}

/// A connection to one repository of a registry.
pub struct Registry<'a> {
    reference: Reference,
    session: Session<'a>,
}

#[derive(Deserialize)]
struct TagPage {
    #[serde(default, deserialize_with = "nullable")]
    tags: Vec<String>,
}

impl<'a> Registry<'a> {
    /// Finds out which protocol and authentication the registry uses. Pauses before retries are reported to `progress`.
    pub fn connect(options: &RegistryOptions, endpoint: Endpoint<'a>, access: Access, progress: Progress<'a>) -> Result<Self> {
        let reference = endpoint.reference.clone();
        let actions = match access {
            Access::Pull => "pull",
            Access::Push => "pull,push",
        };
        let scope = format!("repository:{}:{actions}", reference.repository());
        Ok(Self { session: Session::open(options, endpoint, Some(scope), progress)?, reference })
    }

    /// Returns the reference's digest if it has one, or else its tag.
    pub fn target(&self) -> &str {
        self.reference.digest().or(self.reference.tag()).unwrap_or("latest")
    }

    /// Downloads a manifest or index by tag or digest. It is verified against the requested digest and the one in the response
    /// header.
    pub fn manifest(&self, target: &str) -> Result<Vec<u8>> {
        self.session.retry(Schedule::Lookup, |_| {
            let reply = self.manifest_reply(Method::GET, target)?;
            let claimed = reply.header(CONTENT_DIGEST).map(str::to_owned);
            let bytes = reply.bytes(MAX_MANIFEST, "a manifest")?;
            match claimed.as_deref().into_iter().chain([target]).find(|digest| is_digest_mismatch(digest, &bytes)) {
                Some(digest) => {
                    let image = &self.reference;
                    Err(Error::content(format!("the manifest of image {image} is damaged: it has another digest than {digest}"))
                        .into())
                }
                None => Ok(bytes),
            }
        })
    }

    /// Returns the digest that the registry reports for the reference in response to a HEAD request, if any.
    pub fn current_digest(&self) -> Result<Option<String>> {
        self.session.retry(Schedule::Lookup, |attempt| match self.manifest_reply(probe_method(attempt), self.target()) {
            Ok(reply) => Ok(reply.header(CONTENT_DIGEST).map(str::to_owned)),
            Err(Failure { error: Error::Request(_) | Error::Rejected(..) | Error::Denied(_), .. }) => Ok(None),
            Err(failure) => Err(failure),
        })
    }

    fn manifest_reply(&self, method: Method, target: &str) -> Attempt<Reply> {
        let request = Request::new(method, self.url(&format!("manifests/{target}"))?).header(ACCEPT, MANIFEST_TYPES);
        self.require_found(self.session.send(&request)?)
    }

    /// Lists the repository's tags. The list has a further page only if a `Link` header names one.
    pub fn tags(&self) -> Result<Vec<String>> {
        let (mut tags, mut seen, mut visited) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        let mut next = Some(self.url("tags/list")?);
        let repository = self.reference.repository();
        while let Some(url) = next {
            if !visited.insert(url.clone()) || visited.len() > PAGES_MAX {
                let registry = self.reference.registry();
                return Err(Error::content(format!(
                    "the pages of the tag list of {repository} in registry {registry} do not end"
                )));
            }
            let (page, link) = self.session.retry(Schedule::Lookup, |_| self.tag_page(&url))?;
            tags.extend(page.tags.into_iter().filter(|tag| seen.insert(tag.clone())));
            if tags.len() > TAGS_MAX {
                return Err(Error::request(format!("{repository} has more than {TAGS_MAX} tags: name those that are wanted")));
            }
            next = link;
        }
        Ok(tags)
    }

    fn tag_page(&self, url: &Url) -> Attempt<(TagPage, Option<Url>)> {
        let reply = self.require_found(self.session.send(&Request::new(Method::GET, url.clone()))?)?;
        let link = reply.headers(LINK).find_map(headers::next_link).map(|link| reply.resolve(link)).transpose()?;
        Ok((manifest::parse(&reply.bytes(PAGE_MAX, "a tag list")?, "the tag list")?, link))
    }

    /// Uploads a blob unless the registry has it. A failed upload starts over, since not every registry can resume one.
    pub fn put_blob(&self, digest: &Digest, upload: &Upload<'_>) -> Result<()> {
        self.session.retry(Schedule::Transfer, |attempt| {
            let existing = self.session.send(&Request::new(probe_method(attempt), self.url(&format!("blobs/{digest}"))?))?;
            match existing.status() {
                status if status.is_success() => return Ok(()),
                status if failure::is_temporary(status) => return Err(self.session.status_failure(existing)),
                // Ignore a permission error here. The next request fails in the same way, and its response body has the error
                // message.
                _ => drop(existing),
            }
            let begun = self.require_success(self.session.send(&Request::new(Method::POST, self.url("blobs/uploads/")?))?)?;
            let nowhere = || Error::content(format!("registry {} names no location for an upload", self.reference.registry()));
            let mut url = begun.resolve(begun.header(LOCATION).ok_or_else(nowhere)?)?;
            url.query_pairs_mut().append_pair("digest", digest.as_str());
            let request = Request::new(Method::PUT, url).header(CONTENT_TYPE, "application/octet-stream");
            self.require_success(self.session.send(&Request { body: Body::File(upload), ..request })?).map(drop)
        })
    }

    /// Uploads a manifest under a tag or digest.
    pub fn put_manifest(&self, target: &str, bytes: &[u8], media_type: &str) -> Result<()> {
        let request = Request::new(Method::PUT, self.url(&format!("manifests/{target}"))?).header(CONTENT_TYPE, media_type);
        let request = Request { body: Body::Bytes(bytes), ..request };
        self.session.retry(Schedule::Transfer, |_| self.require_success(self.session.send(&request)?).map(drop))
    }

    fn url(&self, path: &str) -> Result<Url> {
        self.session.url(&format!("{}/{path}", self.reference.repository()))
    }

    /// The image as messages name it, without its registry.
    fn image(&self) -> String {
        format!("{}{}{}", self.reference.repository(), if self.reference.digest().is_some() { '@' } else { ':' }, self.target())
    }

    /// Like [`Self::require_success`], but reports status 404 as a missing image.
    fn require_found(&self, reply: Reply) -> Attempt<Reply> {
        match reply.status() {
            StatusCode::NOT_FOUND => {
                let message = format!("no image {} in registry {}", self.image(), self.reference.registry());
                Err(Error::rejected(Reason::NotInRegistry, message).into())
            }
            _ => self.require_success(reply),
        }
    }

    /// Returns the reply if its status is a success, or else converts it to a failure.
    fn require_success(&self, reply: Reply) -> Attempt<Reply> {
        let (registry, image) = (self.reference.registry(), self.image());
        match reply.status() {
            status if status.is_success() => Ok(reply),
            StatusCode::UNAUTHORIZED => Err(Error::denied(registry, Some(image), None).into()),
            // Status 403 is also used for exceeded quotas and immutable tags, so include the registry's message.
            StatusCode::FORBIDDEN => Err(Error::denied(registry, Some(image), self.session.message(reply)).into()),
            _ => Err(self.session.status_failure(reply)),
        }
    }

    fn blob_from(&self, digest: &Digest, offset: u64) -> Attempt<Box<dyn Read + Send>> {
        let mut request = Request::new(Method::GET, self.url(&format!("blobs/{digest}"))?);
        if offset > 0 {
            request = request.header(RANGE, &format!("bytes={offset}-"));
        }
        let reply = self.session.send(&request)?;
        let start = match reply.status() {
            // The previous attempt received the whole blob before its connection broke, so nothing is left to read.
            StatusCode::RANGE_NOT_SATISFIABLE if offset > 0 => return Ok(Box::new(io::empty())),
            StatusCode::PARTIAL_CONTENT => reply.header(CONTENT_RANGE).and_then(headers::range_start).unwrap_or(offset),
            // A registry without support for ranges sends everything again.
            _ => 0,
        };
        let mut reader = self.require_success(reply)?;
        let skipped = io::copy(&mut (&mut reader).take(offset.saturating_sub(start)), &mut io::sink());
        skipped.map_err(|error| Failure::connection_lost(format!("reading {digest} again: {error}")))?;
        Ok(Box::new(reader))
    }
}

impl Source for Registry<'_> {
    fn open(&self, digest: &Digest, offset: u64) -> Result<Box<dyn Read + Send>> {
        self.session.retry(Schedule::Transfer, |_| self.blob_from(digest, offset))
    }

    fn retries(&self) -> bool {
        true
    }
}

/// The method for a request whose body is not needed. Retries use GET, because an answer to HEAD cannot carry an error message.
const fn probe_method(attempt: usize) -> Method {
    if attempt == 0 { Method::HEAD } else { Method::GET }
}

/// Whether `digest` uses a known algorithm and does not match `bytes`. Always false for a tag.
fn is_digest_mismatch(digest: &str, bytes: &[u8]) -> bool {
    match digest.split_once(':') {
        Some(("sha256", stated)) => !Digest::compute(bytes).hex().eq_ignore_ascii_case(stated),
        Some(("sha384", stated)) => !hex::encode(sha2::Sha384::digest(bytes)).eq_ignore_ascii_case(stated),
        Some(("sha512", stated)) => !hex::encode(sha2::Sha512::digest(bytes)).eq_ignore_ascii_case(stated),
        _ => false,
    }
}
