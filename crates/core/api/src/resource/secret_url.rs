//! URLs whose user, path or query may contain a token. They are stored encrypted, and shown with only their host.

/// The placeholder for the redacted part of a URL.
pub const HIDDEN: &str = "/***";
/// The longest URL, in bytes.
pub const URL_MAX: usize = 2_048;
pub const HTTP_SCHEMES: &[&str] = &["http", "https"];

/// Returns a URL's scheme, host and port. Returns `None` if the URL is too long, or lacks a host or one of `schemes`.
pub fn origin(url: &str, schemes: &[&str]) -> Option<String> {
    let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| schemes.contains(scheme))?;
    let host = rest.split(['/', '\\', '?', '#']).next()?.rsplit('@').next()?;
    (!host.is_empty() && url.len() <= URL_MAX).then(|| format!("{scheme}://{host}"))
}
