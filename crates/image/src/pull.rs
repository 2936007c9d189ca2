//! Pulls from a registry (OCI distribution specification; Docker's registry API, version 2).

use crate::{
    digest::Digest,
    error::{Error, Result},
    fetch::{self, Here, Source},
    held,
    manifest::{Descriptor, MAX_MANIFEST},
    store::{ContentStore, Turn},
};
use api::{
    image::{ImageProgress, LocalImage},
    registry::outside,
    view::{Login, PullRequest},
};
use driver::image::Progress;
use futures_util::{StreamExt as _, stream::BoxStream};
use oci_client::{
    Client, Reference, RegistryOperation,
    client::{BlobResponse, ClientConfig, ClientProtocol},
    errors::{OciDistributionError, OciErrorCode, Result as PushResult},
    secrets::RegistryAuth,
};
use std::{
    io::{self, Read},
    net::IpAddr,
    time::Duration,
};
use tokio::runtime::{Builder, Handle, Runtime};

/// To reach a registry at all.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Its first answer, which says who may ask it: people are told within five seconds that a registry is not there.
pub const GREETING_TIMEOUT: Duration = Duration::from_secs(4);
/// Between two pieces of an answer.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two lines of progress of what is sent.
const PROGRESS_EVERY: Duration = Duration::from_millis(200);
/// Tags that are asked for at a time.
const TAGS_PAGE: usize = 100;
/// Tags of one repository that are listed: nobody pulls more images at once.
const TAGS_MAX: usize = 1000;
/// Media types asked for: OCI's and Docker's, of manifests and indexes.
const ACCEPT: [&str; 4] = [
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
];

/// Pulls an image: from a mirror if one has it, else from its registry.
pub fn pull(store: &ContentStore, request: &PullRequest, progress: Progress<'_>) -> Result<LocalImage> {
    mirrored(request, progress, |there| from(store, request, there, progress))
}

/// The digest of the manifest that a pull would bring, unless the tag still leads to `known`. That case takes one HEAD request, which
/// registries do not count as a pull.
pub fn changed(request: &PullRequest, known: &str) -> Result<Option<String>> {
    mirrored(request, &|_| {}, |there| {
        let mover = Mover::new()?;
        let registry = Registry::new(there, mover.handle()?)?;
        registry.greet(RegistryOperation::Pull)?;
        let head = registry.handle.block_on(registry.client.fetch_manifest_digest(&registry.reference, &registry.auth));
        if head.map_err(|error| sentence(error, &registry.reference))? == known {
            return Ok(None);
        }
        let what = format!("image {}", request.image);
        Ok(Some(registry.resolve(&registry.top(&what)?, &what)?.0.to_string()))
    })
}

/// Asks the mirrors in turn, then the image's own registry.
fn mirrored<T>(request: &PullRequest, progress: Progress<'_>, ask: impl Fn(Address<'_>) -> Result<T>) -> Result<T> {
    let named = reference(&request.image)?;
    for mirror in &request.mirrors {
        let (host, plain) = outside::place(mirror).map_err(|error| Error::request(error.message))?;
        // Whoever has a login at the registry has none there.
        let there = Address { reference: elsewhere(&named, host), insecure: plain, login: None };
        match ask(there) {
            Err(error @ (Error::Content(_) | Error::Request(_) | Error::Elsewhere(_))) => {
                progress(ImageProgress::Working { message: format!("not from mirror {host}: {error}") });
            }
            done => return done,
        }
    }
    ask(Address { reference: named, insecure: request.insecure, login: request.login.as_ref() })
}

/// The same image in another registry.
fn elsewhere(named: &Reference, host: &str) -> Reference {
    let (host, repository) = (host.to_owned(), named.repository().to_owned());
    match named.digest() {
        Some(digest) => Reference::with_digest(host, repository, digest.to_owned()),
        None => Reference::with_tag(host, repository, named.tag().unwrap_or("latest").to_owned()),
    }
}

fn from(store: &ContentStore, request: &PullRequest, there: Address<'_>, progress: Progress<'_>) -> Result<LocalImage> {
    let mover = Mover::new()?;
    let registry = Registry::new(there, mover.handle()?)?;
    let what = format!("image {}", request.image);
    progress(registry.asked(&what));
    registry.greet(RegistryOperation::Pull)?;
    let top = registry.top(&what)?;
    let (digest, manifest) = registry.resolve(&top, &what)?;
    let image = match store.turn(&digest) {
        Turn::Here(image) => *image,
        Turn::Ours(_busy) => {
            let work = store.work(progress)?;
            fetch::image(&work, &manifest, &Here { work: &work, elsewhere: &registry })?
        }
    };
    if Digest::of(&top) == digest {
        return Ok(image);
    }
    held::hold_index(store, &top)?;
    Ok(LocalImage { index: Some(Digest::of(&top).to_string()), ..image })
}

/// Tags that a registry has in the repository of an image.
pub fn tags(request: &PullRequest) -> Result<Vec<String>> {
    let mover = Mover::new()?;
    let there = Address { reference: reference(&request.image)?, insecure: request.insecure, login: request.login.as_ref() };
    let registry = Registry::new(there, mover.handle()?)?;
    registry.greet(RegistryOperation::Pull)?;
    registry.tags()
}

/// One thread that moves bytes; those that wait for layers wait on it.
pub struct Mover(Option<Runtime>);

impl Mover {
    /// Begins.
    pub fn new() -> Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        runtime.map(Some).map(Self).map_err(|source| Error::Io { what: "cannot start a runtime".to_owned(), source })
    }

    /// What others use it by.
    pub fn handle(&self) -> Result<Handle> {
        self.0.as_ref().map(|runtime| runtime.handle().clone()).ok_or_else(|| Error::request("the runtime is gone"))
    }
}

impl Drop for Mover {
    /// A question for a name that no DNS server answers takes longer than anybody waits, and cannot be taken back.
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// The reference, with the well-known registry when it names none.
pub fn reference(text: &str) -> Result<Reference> {
    let bad = |why: &dyn std::fmt::Display| Error::request(format!("{text:?} is not an image in a registry: {why}"));
    api::image::normalise(text).map_err(|e| Error::request(e.to_string()))?;
    let reference: Reference = text.parse().map_err(|e| bad(&e))?;
    // A first part with capital letters but neither dot nor port is no registry, and is taken for a part of the name.
    if !api::registry::is_repository(reference.repository()) {
        return Err(bad(&format_args!("{:?} is not the name of a repository, which has small letters", reference.repository())));
    }
    Ok(reference)
}

/// Where a registry has an image, and how we come to it.
pub struct Address<'a> {
    /// What is named.
    pub reference: Reference,
    /// Plain HTTP will do.
    pub insecure: bool,
    /// Who we are there; nobody in particular when absent.
    pub login: Option<&'a Login>,
}

/// One repository of a registry, and how to speak with it.
pub struct Registry {
    /// What was named.
    pub reference: Reference,
    client: Client,
    auth: RegistryAuth,
    handle: Handle,
}

impl Registry {
    /// Plain HTTP is spoken on loopback, and elsewhere when asked for.
    pub fn new(Address { reference, insecure, login }: Address<'_>, handle: Handle) -> Result<Self> {
        let plain = insecure || is_loopback(reference.resolve_registry());
        let auth = login.map_or(RegistryAuth::Anonymous, |l| RegistryAuth::Basic(l.user.clone(), l.password.clone()));
        let config = ClientConfig {
            protocol: if plain { ClientProtocol::Http } else { ClientProtocol::Https },
            connect_timeout: Some(CONNECT_TIMEOUT),
            read_timeout: Some(READ_TIMEOUT),
            use_monolithic_push: true,
            user_agent: concat!("roost/", env!("CARGO_PKG_VERSION")),
            ..ClientConfig::default()
        };
        // The client takes the process's provider of cryptography. It is the one everything else here uses; that somebody else has
        // installed it already is fine.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let client = Client::try_from(config).map_err(|e| Error::request(format!("cannot set up a registry client: {e}")))?;
        handle.block_on(client.store_auth_if_needed(reference.resolve_registry(), &auth));
        Ok(Self { reference, client, auth, handle })
    }

    /// That it is asked for something.
    pub fn asked(&self, what: &str) -> ImageProgress {
        ImageProgress::Waiting { message: format!("asking registry {} for {what}", self.reference.registry()) }
    }

    /// Asks who may do this. Everything else may take its time, but not this.
    pub fn greet(&self, operation: RegistryOperation) -> Result<()> {
        let asked = self.client.auth(&self.reference, &self.auth, operation);
        let greeted = self.handle.block_on(async { tokio::time::timeout(GREETING_TIMEOUT, asked).await });
        let silent = || Error::Elsewhere(format!("registry {} does not answer", self.reference.registry()));
        greeted.map_err(|_| silent())?.map(drop).map_err(|e| sentence(e, &self.reference))
    }

    /// All tags, which come in pages. One that knows no pages says everything each time.
    fn tags(&self) -> Result<Vec<String>> {
        let mut all: Vec<String> = Vec::new();
        while all.len() < TAGS_MAX {
            let page = self.client.list_tags(&self.reference, &self.auth, Some(TAGS_PAGE), all.last().map(String::as_str));
            let page = self.handle.block_on(page).map_err(|e| sentence(e, &self.reference))?.tags;
            let new: Vec<String> = page.into_iter().filter(|tag| !all.contains(tag)).collect();
            if new.is_empty() {
                return Ok(all);
            }
            all.extend(new);
        }
        let repository = self.reference.repository();
        Err(Error::request(format!("{repository} has more than {TAGS_MAX} tags: name those that are wanted")))
    }

    /// Whether it has a blob.
    pub fn has(&self, digest: &Digest) -> Result<bool> {
        let asked = self.client.blob_exists(&self.reference, digest.as_str());
        self.handle.block_on(asked).map_err(|e| sentence(e, &self.reference))
    }

    /// Sends a blob; `going` is asked now and then whether to go on.
    pub fn put_blob(
        &self,
        digest: &Digest,
        size: u64,
        pieces: BoxStream<'static, PushResult<bytes::Bytes>>,
        mut going: impl FnMut() -> bool,
    ) -> Result<()> {
        let push = self.client.push_blob_stream(&self.reference, pieces, digest.as_str(), Some(size));
        let watched = async {
            tokio::pin!(push);
            let mut clock = tokio::time::interval(PROGRESS_EVERY);
            loop {
                tokio::select! {
                    done = &mut push => return done.map(drop).map_err(|e| sentence(e, &self.reference)),
                    _ = clock.tick() => if !going() {
                        return Err(Error::Elsewhere(format!("sending {digest} was given up because another blob failed")));
                    }
                }
            }
        };
        self.handle.block_on(watched)
    }

    /// Sends a manifest.
    pub fn put_manifest(&self, to: &Reference, bytes: &[u8], media_type: &str) -> Result<()> {
        let kind = media_type.parse().map_err(|_| Error::content(format!("{media_type:?} is not a media type")))?;
        let push = self.client.push_manifest_raw(to, bytes.to_vec(), kind);
        self.handle.block_on(push).map(drop).map_err(|e| sentence(e, to))
    }

    /// The manifest or index that was named.
    fn top(&self, what: &str) -> Result<Vec<u8>> {
        let (bytes, digest) = self.manifest(&self.reference)?;
        if bytes.len() as u64 > MAX_MANIFEST {
            return Err(Error::content(format!("the manifest of {what} has more than {MAX_MANIFEST} bytes")));
        }
        let actual = Digest::of(&bytes);
        if digest.parse::<Digest>().is_ok_and(|claimed| claimed != actual) {
            return Err(Error::content(format!("the manifest of {what} is damaged: it has another digest than {digest}")));
        }
        Ok(bytes)
    }

    fn resolve(&self, top: &[u8], what: &str) -> Result<(Digest, Vec<u8>)> {
        let actual = Digest::of(top);
        let start = Descriptor::new("", actual.clone(), top.len() as u64);
        let open = |wanted: &Digest| {
            if *wanted == actual {
                return Ok(top.to_vec());
            }
            let (bytes, _) = self.manifest(&self.reference.clone_with_digest(wanted.to_string()))?;
            if Digest::of(&bytes) == *wanted {
                return Ok(bytes);
            }
            Err(Error::content(format!("the manifest of {what} is damaged: it has another digest than {wanted}")))
        };
        fetch::resolve(start, &open, what)
    }

    fn manifest(&self, reference: &Reference) -> Result<(Vec<u8>, String)> {
        let answer = self.handle.block_on(self.client.pull_manifest_raw(reference, &self.auth, &ACCEPT));
        answer.map(|(bytes, digest)| (bytes.to_vec(), digest)).map_err(|e| sentence(e, &self.reference))
    }
}

impl Source for Registry {
    fn open(&self, digest: &Digest, offset: u64) -> Result<Box<dyn Read + Send>> {
        let answer = self.handle.block_on(self.client.pull_blob_stream_partial(&self.reference, digest.as_str(), offset, None));
        let (stream, skip) = match answer.map_err(|e| sentence(e, &self.reference))? {
            BlobResponse::Partial(stream) => (stream, 0),
            // It does not know ranges: everything comes again.
            BlobResponse::Full(stream) => (stream, offset),
        };
        let mut reader = Transfer { stream: stream.stream, handle: self.handle.clone(), piece: bytes::Bytes::new() };
        io::copy(&mut (&mut reader).take(skip), &mut io::sink())
            .map_err(|e| Error::Elsewhere(format!("reading {digest} again: {e}")))?;
        Ok(Box::new(reader))
    }
}

/// A body as a reader.
struct Transfer {
    stream: BoxStream<'static, io::Result<bytes::Bytes>>,
    handle: Handle,
    piece: bytes::Bytes,
}

impl Read for Transfer {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.handle.block_on(self.stream.next()) {
                Some(piece) => self.piece = piece?,
                None => return Ok(0),
            }
        }
        let n = self.piece.len().min(into.len());
        let part = self.piece.split_to(n);
        into.get_mut(..n).unwrap_or_default().copy_from_slice(&part);
        Ok(n)
    }
}

/// Whether a registry (host, or host and port) is on this machine, where plain HTTP can be read by nobody else.
pub fn is_loopback(registry: &str) -> bool {
    let host = match registry.rsplit_once(':') {
        _ if registry.parse::<IpAddr>().is_ok() => registry,
        Some((host, port)) if port.bytes().all(|b| b.is_ascii_digit()) && !host.is_empty() => host,
        _ => registry,
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// What went wrong, as a sentence about the image and the registry.
fn sentence(error: OciDistributionError, reference: &Reference) -> Error {
    let registry = reference.registry();
    let image = match (reference.digest(), reference.tag()) {
        (Some(digest), _) => format!("{}@{digest}", reference.repository()),
        (None, tag) => format!("{}:{}", reference.repository(), tag.unwrap_or("latest")),
    };
    let missing = || Error::request(format!("no image {image} in registry {registry}"));
    let denied = || {
        Error::request(format!("registry {registry} refuses us {image}: it does not exist there, or needs a login (roost login)"))
    };
    let status = |code: u16| match code {
        401 | 403 => denied(),
        404 => missing(),
        code => Error::Elsewhere(format!("registry {registry} answered with status {code}")),
    };
    match error {
        OciDistributionError::ImageManifestNotFoundError(_) => missing(),
        OciDistributionError::RegistryError { envelope, .. } => match envelope.errors.first().map(|e| &e.code) {
            Some(OciErrorCode::ManifestUnknown | OciErrorCode::NameUnknown | OciErrorCode::NotFound) => missing(),
            Some(OciErrorCode::Unauthorized | OciErrorCode::Denied) => denied(),
            Some(OciErrorCode::Toomanyrequests) => {
                Error::Elsewhere(format!("registry {registry} takes no more requests for now"))
            }
            _ => Error::Elsewhere(format!("registry {registry} refused {image}: {envelope}")),
        },
        OciDistributionError::UnauthorizedError { .. } | OciDistributionError::AuthenticationFailure(_) => denied(),
        OciDistributionError::ServerError { code, .. } => status(code),
        OciDistributionError::DigestError(e) => {
            Error::content(format!("what registry {registry} sent for {image} is damaged: {e}"))
        }
        OciDistributionError::RequestError(e) => match e.status() {
            Some(code) => status(code.as_u16()),
            None if e.is_timeout() => Error::Elsewhere(format!("registry {registry} does not answer")),
            None => Error::Elsewhere(format!("registry {registry} does not answer: {}", root_cause(&e))),
        },
        other => Error::Elsewhere(format!("registry {registry} cannot be used for {image}: {other}")),
    }
}

/// The innermost cause, which is the one that says something.
pub fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    let text = cause.to_string().to_lowercase();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_loopback() {
        for here in ["localhost", "localhost:5000", "127.0.0.1:5000", "127.3.2.1", "[::1]:5000", "::1"] {
            assert!(is_loopback(here), "{here}");
        }
        for there in ["registry.example", "127.0.0.1.example:5000", "localhost.example", "10.0.0.1:5000", "[fe80::1]:5000"] {
            assert!(!is_loopback(there), "{there}");
        }
    }

    #[test]
    fn a_question_that_nobody_answers_holds_up_nobody() {
        let (mover, began) = (Mover::new().unwrap(), base::env::instant());
        let (asked, asks) = std::sync::mpsc::channel();
        mover.handle().unwrap().spawn_blocking(move || {
            asked.send(()).unwrap();
            std::thread::sleep(Duration::from_secs(60));
        });
        asks.recv().unwrap();
        drop(mover);
        assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    }

    #[test]
    fn references() {
        let full = reference("127.0.0.1:5000/team/web:1.0").unwrap();
        assert_eq!((full.registry(), full.repository(), full.tag()), ("127.0.0.1:5000", "team/web", Some("1.0")));
        assert_eq!(reference("nginx").unwrap().tag(), Some("latest"));
        for bad in ["", "Web", "web:", "a b", "http://x/y", "../x", "x@sha256:12", "Team/web"] {
            assert!(reference(bad).is_err(), "{bad}");
        }
    }
}
