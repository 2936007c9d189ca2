//! Pulls from a registry or from its mirrors.

use crate::{
    error::{Error, Result},
    format::{digest::Digest, manifest::Descriptor},
    registry::{Access, Endpoint, Registry, Security},
    store::{ContentStore, ImageClaim, verbatim},
    transfer::fetch::{self, LocalFirst},
};
use driver::image::Progress;
use model::{
    image::{ImageProgress, LocalImage, registry::external},
    view::PullRequest,
};
use oci_client::Reference;

/// Pulls an image: from a mirror if one has it, else from its registry.
pub fn pull(store: &ContentStore, request: &PullRequest, progress: Progress<'_>) -> Result<LocalImage> {
    try_mirrors_then_origin(request, progress, |endpoint| pull_from(store, request, endpoint, progress))
}

/// Returns the manifest digest that a pull would fetch, or `None` if the tag still points to `known`. An unchanged tag costs only
/// one HEAD request, which registries do not count as a pull.
pub fn check_for_update(store: &ContentStore, request: &PullRequest, known: &str) -> Result<Option<String>> {
    try_mirrors_then_origin(request, &|_| {}, |endpoint| {
        let registry = Registry::connect(&store.options().registry, endpoint, Access::Pull, &|_| {})?;
        if registry.current_digest()?.as_deref() == Some(known) {
            return Ok(None);
        }
        let top = registry.manifest(registry.target())?;
        if Digest::compute(&top).as_str() == known {
            return Ok(None);
        }
        Ok(Some(resolve(&registry, &top, request)?.0.to_string()))
    })
}

/// Lists the tags of the image's repository in its registry.
pub fn tags(store: &ContentStore, request: &PullRequest) -> Result<Vec<String>> {
    Registry::connect(&store.options().registry, origin(request)?, Access::Pull, &|_| {})?.tags()
}

/// Calls `ask` once for each mirror, and then for the image's own registry, until one succeeds.
///
/// If the image's own registry is unreachable, a mirror that failed only temporarily is tried again, this time with retries.
fn try_mirrors_then_origin<T>(
    request: &PullRequest,
    progress: Progress<'_>,
    ask: impl Fn(Endpoint<'_>) -> Result<T>,
) -> Result<T> {
    let mut temporarily_down = None;
    for url in &request.mirrors {
        let endpoint = Endpoint { repeats_lookups: false, ..mirror(request, url)? };
        let host = endpoint.reference.registry().to_owned();
        match ask(endpoint) {
            Err(
                error @ (Error::Content(_)
                | Error::Request(_)
                | Error::Rejected(..)
                | Error::Denied(_)
                | Error::Remote(_)
                | Error::Unreachable(_)),
            ) => {
                progress(ImageProgress::Working { message: format!("not from mirror {host}: {error}") });
                temporarily_down = temporarily_down.or(matches!(error, Error::Remote(_)).then_some(url));
            }
            done => return done,
        }
    }
    match (ask(origin(request)?), temporarily_down) {
        (Err(Error::Unreachable(unreachable)), Some(url)) => ask(mirror(request, url)?).map_err(|error| match error {
            Error::Remote(outage) => Error::Remote(format!("{outage}, and {unreachable}")),
            error => error,
        }),
        (outcome, _) => outcome,
    }
}

/// Returns the endpoint of the image in its own registry, as opposed to a mirror.
fn origin(request: &PullRequest) -> Result<Endpoint<'_>> {
    Ok(Endpoint::new(reference(&request.image)?, request.insecure, request.login.as_ref(), &request.connection))
}

/// Returns the endpoint of the image in a mirror. The login is only for the image's own registry, and is not sent to mirrors.
fn mirror<'a>(request: &'a PullRequest, url: &str) -> Result<Endpoint<'a>> {
    let named = reference(&request.image)?;
    let (host, is_plain) = external::parse_address(url).map_err(|error| Error::request(error.message))?;
    let (host, repository) = (host.to_owned(), named.repository().to_owned());
    let there = match named.digest() {
        Some(digest) => Reference::with_digest(host, repository, digest.to_owned()),
        None => Reference::with_tag(host, repository, named.tag().unwrap_or("latest").to_owned()),
    };
    let security = if is_plain { Security::Plain } else { Security::Verified };
    Ok(Endpoint { security, ..Endpoint::new(there, false, None, &request.connection) })
}

fn pull_from(store: &ContentStore, request: &PullRequest, endpoint: Endpoint<'_>, progress: Progress<'_>) -> Result<LocalImage> {
    let message = format!("asking registry {} for image {}", endpoint.reference.registry(), request.image);
    progress(ImageProgress::Waiting { message });
    let registry = Registry::connect(&store.options().registry, endpoint, Access::Pull, progress)?;
    let top = registry.manifest(registry.target())?;
    let (digest, manifest) = resolve(&registry, &top, request)?;
    if let Some(reusable) = &request.reusable {
        fetch::verify_source(store, &manifest, &registry, reusable)?;
    }
    let image = match store.claim_image(&digest) {
        ImageClaim::Stored(image) => *image,
        ImageClaim::Acquired(_busy) => {
            let work = store.start_work(progress)?;
            fetch::fetch_image(&work, &manifest, &LocalFirst { work: &work, fallback: &registry })?
        }
    };
    if Digest::compute(&top) == digest {
        return Ok(image);
    }
    verbatim::hold_index(store, &top)?;
    Ok(LocalImage { index: Some(Digest::compute(&top).to_string()), ..image })
}

/// Follows indexes from the manifest or index `top` to the manifest for this machine.
fn resolve(registry: &Registry<'_>, top: &[u8], request: &PullRequest) -> Result<(Digest, Vec<u8>)> {
    let digest = Digest::compute(top);
    let open = |wanted: &Digest| if *wanted == digest { Ok(top.to_vec()) } else { registry.manifest(wanted.as_str()) };
    fetch::resolve(Descriptor::new("", digest.clone(), top.len() as u64), &open, &format!("image {}", request.image))
}

/// Parses an image reference. The registry defaults to Docker Hub.
pub fn reference(text: &str) -> Result<Reference> {
    let bad = |why: &dyn std::fmt::Display| Error::request(format!("{text:?} is not an image in a registry: {why}"));
    model::image::normalise(text).map_err(|e| Error::request(e.to_string()))?;
    let reference: Reference = text.parse().map_err(|e| bad(&e))?;
    // Reject upper case here. The parser accepts an upper-case first component without a dot or port as part of the repository
    // name.
    if !model::image::registry::is_repository(reference.repository()) {
        return Err(bad(&format_args!("{:?} is not the name of a repository: use lower-case letters", reference.repository())));
    }
    Ok(reference)
}

#[cfg(test)]
mod tests {
    use super::*;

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
