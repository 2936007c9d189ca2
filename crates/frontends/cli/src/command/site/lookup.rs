//! Reads the positional arguments of `site` commands, in which the web server is optional.

use super::SiteArgs;
use api::{Error, Name, Result};
use clap::Arg;

/// The placeholder for an omitted second argument. The empty string cannot be used, because empty arguments are rejected.
const ABSENT: &str = "(absent)";

/// Makes the `url` argument optional, because each argument comes one position earlier if the web server is omitted.
/// [`resolve_args`] checks the arguments later.
pub fn make_url_optional(arg: Arg) -> Arg {
    match arg.get_id().as_str() {
        "url" => arg.required(false).default_value(ABSENT).hide_default_value(true),
        _ => arg,
    }
}

/// Parses the first argument as a web server's name. Returns `None` if it is a URL, which always has a dot, a slash or a
/// non-ASCII character.
fn parse_webserver_name(word: &str) -> Result<Option<Name>> {
    if word.contains(['.', '/']) || !word.is_ascii() { Ok(None) } else { Name::parse("web server", word).map(Some) }
}

/// Moves the positional arguments of `site add` into the right fields.
pub fn resolve_args(mut args: SiteArgs) -> Result<SiteArgs> {
    if args.url == ABSENT {
        args.url.clear();
    }
    if let Some(name) = parse_webserver_name(&args.first)? {
        if args.url.is_empty() {
            return Err(Error::usage("the host name of the site is missing").hint("see: roost site add --help"));
        }
        return Ok(SiteArgs { webserver: Some(name), ..args });
    }
    if args.backend.is_some() {
        return Err(Error::usage(format!("{:?} is not the name of a web server, which comes before the host name", args.first)));
    }
    args.backend = Some(std::mem::replace(&mut args.url, args.first.clone())).filter(|backend| !backend.is_empty());
    if args.backend.is_some() && args.redirect.is_some() {
        return Err(Error::usage("a site has a backend or --redirect, not both"));
    }
    Ok(args)
}

/// Returns the web server and the URLs of `site delete`.
pub fn resolve_urls(first: String, rest: Vec<String>) -> Result<(Option<Name>, Vec<String>)> {
    match parse_webserver_name(&first)? {
        Some(name) if rest.is_empty() => {
            Err(Error::usage("the host name of the site is missing").hint(format!("see: roost site list {name}")))
        }
        Some(name) => Ok((Some(name), rest)),
        None => Ok((None, std::iter::once(first).chain(rest).collect())),
    }
}
