//! Finds the web server of a `site` command that names none.

use super::{SiteArgs, split_url};
use crate::{managed_service::join_cell, resource};
use api::{
    Error, Name, Result,
    resource::{Kind, Spec, Webserver},
};
use clap::Arg;
use std::collections::BTreeMap;
use wire::client::Client;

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

/// Returns the placeholder name that is used until [`resolve_args`] has chosen the web server.
pub fn placeholder_name() -> Name {
    match Name::parse("web server", "unchosen") {
        Ok(name) => name,
        Err(_) => unreachable!("unchosen is a name"),
    }
}

/// Parses the first argument as a web server's name. Returns `None` if it is a URL, which always has a dot, a slash or a
/// non-ASCII character.
fn parse_webserver_name(word: &str) -> Result<Option<Name>> {
    if word.contains(['.', '/']) || !word.is_ascii() { Ok(None) } else { Name::parse("web server", word).map(Some) }
}

/// Fetches the specs of all web servers.
pub async fn webservers(client: &Client) -> Result<BTreeMap<Name, Webserver>> {
    let records = resource::fetch_all(client, &[Kind::Webserver]).await?.into_iter().map(|view| view.record);
    Ok(records
        .filter_map(|record| if let Spec::Webserver(spec) = record.spec { Some((record.name, spec)) } else { None })
        .collect())
}

/// Returns the web server that has the URL's host name, if any. Fails if several have it.
fn find_by_host(all: &BTreeMap<Name, Webserver>, url: &str) -> Result<Option<Name>> {
    let (host, _) = split_url(url);
    let having: Vec<&Name> = all.iter().filter(|(_, spec)| spec.sites.contains_key(&host)).map(|(name, _)| name).collect();
    if having.len() > 1 {
        return Err(Error::usage(format!("{host} is on the web servers {}: name one before the host name", join_cell(having))));
    }
    Ok(having.first().map(|name| (*name).clone()))
}

/// Chooses the web server for a new site: the one that has its host name, or else the only one.
fn choose(all: &BTreeMap<Name, Webserver>, url: &str) -> Result<Name> {
    match find_by_host(all, url)?.or_else(|| all.keys().next().filter(|_| all.len() == 1).cloned()) {
        Some(name) => Ok(name),
        None if all.is_empty() => Err(Error::not_found("there is no web server").hint("add one: roost webserver add <server>")),
        None => Err(Error::usage(format!("there are the web servers {}: name one before the host name", join_cell(all.keys())))),
    }
}

/// Moves the positional arguments of `site add` into the right fields, and chooses the web server if none is named.
pub async fn resolve_args(client: &Client, mut args: SiteArgs) -> Result<SiteArgs> {
    if args.url == ABSENT {
        args.url.clear();
    }
    if let Some(name) = parse_webserver_name(&args.first)? {
        if args.url.is_empty() {
            return Err(Error::usage("the host name of the site is missing").hint("see: roost site add --help"));
        }
        return Ok(SiteArgs { webserver: name, ..args });
    }
    if args.backend.is_some() {
        return Err(Error::usage(format!("{:?} is not the name of a web server, which comes before the host name", args.first)));
    }
    args.backend = Some(std::mem::replace(&mut args.url, args.first.clone())).filter(|backend| !backend.is_empty());
    if args.backend.is_some() && args.redirect.is_some() {
        return Err(Error::usage("a site has a backend or --redirect, not both"));
    }
    args.webserver = choose(&webservers(client).await?, &args.url)?;
    Ok(args)
}

/// Groups the URLs of `site delete` by the web server that has them.
pub async fn group_by_webserver(client: &Client, first: String, rest: Vec<String>) -> Result<BTreeMap<Name, Vec<String>>> {
    if let Some(name) = parse_webserver_name(&first)? {
        if rest.is_empty() {
            return Err(Error::usage("the host name of the site is missing").hint(format!("see: roost site list {name}")));
        }
        return Ok([(name, rest)].into());
    }
    let (all, mut found) = (webservers(client).await?, BTreeMap::<Name, Vec<String>>::new());
    for url in std::iter::once(first).chain(rest) {
        let absent = || Error::not_found(format!("no web server has the site {url}")).hint("see: roost site list");
        found.entry(find_by_host(&all, &url)?.ok_or_else(absent)?).or_default().push(url);
    }
    Ok(found)
}
