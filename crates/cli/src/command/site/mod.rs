//! `roost site`: manages the sites of web servers.

mod lookup;

use super::certificates::{self, HttpsArgs};
use crate::{
    managed_service::{
        self,
        http_flags::{self, HttpArgs},
    },
    output::{self, Column, ListArgs, column, message},
    parser::flags::DryRunArgs,
    resource::{self, ResourceRef},
};
use api::{
    Bytes, Error, Name, Result, path,
    resource::{Backend, Kind, Secret, Site, Webserver, frontend::proxy::HttpOptions, webserver::REDIRECT},
    spec::validate,
    view::ServiceView,
};
use clap::{Args, Subcommand};
use serde::Serialize;
use std::{cell::Cell, num::NonZeroU16};
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    Add(Box<SiteArgs>),
    /// List the sites of all web servers, or of one
    ///
    /// Example: roost site list
    #[command(visible_alias = "ls")]
    List {
        /// List only the sites of this web server
        webserver: Option<Name>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Remove sites from a web server
    ///
    /// Example: roost site delete nginx1 blog.example.org
    #[command(visible_alias = "rm", override_usage = "roost site delete [OPTIONS] [WEBSERVER] <URLS>...")]
    Delete {
        /// The web server; optional if each host name is on only one
        webserver: String,
        /// Host names of the sites. With a path, only that path is removed
        urls: Vec<String>,
        #[command(flatten)]
        change: DryRunArgs,
    },
}

/// Serve an app at a host name, or at a path below it, on a web server
///
/// With a certificate, the site is served over HTTPS on port 443, and port 80 redirects there. Certificates, limits and users
/// apply to the whole host name, and are kept when a later command omits them. WebSockets work without a flag.
///
/// Example: roost site add nginx1 blog.example.org wordpress.app:80 --acme me@example.org
///
/// Example: roost site add nginx1 blog.example.org -c renewed.pem -k renewed.key
///
/// Example: roost site add nginx1 blog.example.org/api job:api:8080
#[derive(Args)]
#[command(mut_args(lookup::make_url_optional), override_usage = "roost site add [OPTIONS] [WEBSERVER] <URL> [HOST:PORT]")]
pub struct SiteArgs {
    /// The web server; optional if there is only one, or if only one has the host name
    #[arg(value_name = "WEBSERVER")]
    pub first: String,
    /// The web server, as named by the user or chosen by `lookup::resolve_args`.
    #[arg(skip = lookup::placeholder_name())]
    pub webserver: Name,
    /// The host name, optionally with a path, which is passed to the backend unless --strip-prefix is given
    pub url: String,
    /// The backend: 10.0.5.20:9000, wordpress.app:80, minio.consul:9000, service:NAME or job:NAME:PORT, with an optional
    /// https://, grpc:// or grpcs:// prefix
    #[arg(value_name = "HOST:PORT")]
    pub backend: Option<String>,
    /// Redirect permanently to a URL or a /path instead of using a backend. A URL without a path keeps the request's path
    #[arg(long, value_name = "URL", conflicts_with = "backend")]
    #[arg(value_parser = certificates::ascii_url)]
    pub redirect: Option<String>,
    /// Replace the backend of an existing site
    #[arg(long)]
    pub replace: bool,
    #[command(flatten)]
    pub missing: crate::resource::put::MissingArgs,
    #[command(flatten)]
    pub https: HttpsArgs,
    /// Maximum size of a request body, such as 10M; 0 means unlimited, the default
    #[arg(long, value_name = "SIZE")]
    pub max_body: Option<Bytes>,
    /// Maximum requests per second from one client address, above which requests get status 429; 0 means unlimited, the default
    #[arg(long, value_name = "COUNT")]
    pub rate: Option<u16>,
    /// Require a password: a file of USER:HASH lines from htpasswd or `openssl passwd -6`; none turns this off
    #[arg(long, value_name = "FILE")]
    pub auth: Option<String>,
    /// Require the token of a user with a role in the project, as bearer token or password; the first use restarts the web server
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub require_sign_in: Option<bool>,
    /// Remove the site's path from each request; same as a trailing / on the backend
    #[arg(long, conflicts_with = "redirect")]
    pub strip_prefix: bool,
    #[command(flatten)]
    pub http: HttpArgs,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// A row of `roost site list`: a site, or one of its paths.
#[derive(Serialize)]
struct Row {
    url: String,
    backend: String,
    https: bool,
    /// The site's web server. Set only when the sites of all web servers are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    webserver: Option<Name>,
}

const COLUMNS: &[Column<Row>] = &[
    column("URL", |row| format!("{}://{}", if row.https { "https" } else { "http" }, row.url)),
    column("BACKEND", |row| row.backend.clone()),
    column("WEBSERVER", |row| output::or_dash(row.webserver.as_ref())),
];

/// Runs a `roost site` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add_site(client, &lookup::resolve_args(client, *args).await?).await,
        Command::List { webserver, list } => {
            let all = match &webserver {
                Some(name) => [(name.clone(), resource::get::<Webserver>(client, Kind::Webserver, name).await?.1)].into(),
                None => lookup::webservers(client).await?,
            };
            let sites = all.iter().flat_map(|(name, spec)| spec.sites.iter().map(move |(host, site)| (name, host, site)));
            let is_of_all = webserver.is_none();
            let rows = sites.flat_map(|(name, host, site)| {
                site.routes().map(move |(path, to)| Row {
                    url: format!("{host}{path}"),
                    backend: to.to_owned(),
                    https: is_secure(site),
                    webserver: is_of_all.then(|| name.clone()),
                })
            });
            output::list(rows.collect(), &COLUMNS[..COLUMNS.len() - usize::from(!is_of_all)], &list).map(|()| 0)
        }
        Command::Delete { webserver, urls, change } => {
            let mut code = 0;
            for (webserver, urls) in lookup::group_by_webserver(client, webserver, urls).await? {
                let absent = |url| Error::not_found(format!("{webserver} has no site {url}"));
                let all =
                    |spec: &mut Webserver| urls.iter().try_for_each(|url| remove_site(spec, url).ok_or_else(|| absent(url)));
                code = code.max(
                    managed_service::edit(client, ResourceRef { kind: Kind::Webserver, name: &webserver }, all, &change).await?,
                );
            }
            Ok(code)
        }
    }
}

const fn is_secure(site: &Site) -> bool {
    site.tls.is_some() || site.acme.is_some()
}

/// Splits a URL into its ASCII host name and its path, without a trailing slash.
pub fn split_url(url: &str) -> (String, &str) {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    (wire::certificates::site::ascii_host(host), path.trim_end_matches('/'))
}

/// Returns a copy of `requested`. If the command names no backend, as when it only renews a certificate, the copy gets the
/// current backend of `site` for `path`. Returns `None` if there is none because the site or path is new.
fn with_current_backend(requested: &Site, site: &Site, path: &str) -> Option<Site> {
    let backend = match path {
        _ if !requested.backend.is_empty() => &requested.backend,
        "" if !site.backend.is_empty() || !site.paths.is_empty() => &site.backend,
        _ => site.paths.get(path)?,
    };
    Some(Site { backend: backend.clone(), ..requested.clone() })
}

fn missing_backend_error(webserver: &Name, host: &str, path: &str) -> Error {
    Error::not_found(format!("{webserver} has no site {host}{path}")).hint("to create it, name its backend after the host name")
}

fn remove_site(spec: &mut Webserver, url: &str) -> Option<()> {
    let (host, path) = split_url(url);
    let site = spec.sites.get_mut(&host)?;
    if !path.is_empty() {
        site.paths.remove(path)?;
        site.path_http.remove(path);
    }
    if path.is_empty() || site.backend.is_empty() && site.paths.is_empty() {
        spec.sites.remove(&host);
    }
    Some(())
}

async fn add_site(client: &Client, args: &SiteArgs) -> Result<u8> {
    let ((host, path), name) = (split_url(&args.url), &args.webserver);
    args.check_host_flags(&host, path)?;
    let asked = args.apply_strip_prefix(args.site(&host)?, path)?;
    let options = Cell::new(HttpOptions::default());
    let aliases = service_addresses(client, &asked.backend).await?;
    let (secure, is_closed) = (Cell::new(false), Cell::new(false));
    let add = |spec: &mut Webserver| {
        is_closed.set(!spec.publish.is_empty() && !spec.publish.iter().any(|port| port.container == 443));
        let site = spec.sites.entry(host.clone()).or_default();
        let asked = with_current_backend(&asked, site, path).ok_or_else(|| missing_backend_error(name, &host, path))?;
        // A site's first certificate moves it to the HTTPS port, so it counts as a new site, and its backend may change without
        // `--replace`.
        let is_anew = args.replace || is_secure(&asked) && !is_secure(site);
        let place = if path.is_empty() { &mut site.backend } else { site.paths.entry(path.to_owned()).or_default() };
        let before = std::mem::replace(place, asked.backend.clone());
        if !(is_anew || before.is_empty() || is_same_place(&before, &asked.backend) || aliases.contains(&before)) {
            return Err(
                Error::conflict(format!("{name} has {host}{path} already, at {before}")).hint("add --replace to change it")
            );
        }
        args.merge(&asked, site);
        args.merge_options(site, path)?;
        options.set(site.options(path));
        if args.url.starts_with("https://") && !is_secure(site) {
            return Err(Error::usage(format!("{host} has no certificate for HTTPS: add --acme EMAIL, -c and -k, or -s")));
        }
        secure.set(is_secure(site));
        Ok(())
    };
    let code = managed_service::edit(
        client,
        ResourceRef { kind: Kind::Webserver, name },
        add,
        args.missing.to_put_options(&args.change),
    )
    .await?;
    if !args.change.dry_run {
        if asked.acme.is_some() {
            certificates::wait_until_issued(client, &host).await?;
        }
        message::done(&format!("{host}{path} is at {name} · {}://{host}{path}", if secure.get() { "https" } else { "http" }));
        http_flags::warn_if_unverified(asked.backend.parse::<Backend>().ok().as_slice(), &options.take());
        if args.require_sign_in == Some(true) && !secure.get() {
            message::note("warning: visitors send their tokens unencrypted: add --acme EMAIL, -c and -k, or -s");
        }
        if secure.get() && is_closed.get() {
            message::note(&format!(
                "warning: requests are redirected to HTTPS, whose port is not published: roost publish {name} 8443:443"
            ));
        }
    }
    Ok(code)
}

/// Whether two backends or redirect targets are the same text, or are two spellings of one backend.
fn is_same_place(one: &str, other: &str) -> bool {
    one == other || one.parse::<Backend>().is_ok_and(|one| other.parse::<Backend>().is_ok_and(|other| one == other))
}

/// Returns the addresses of the service that a `NAME.consul` backend refers to. A site may switch from one of these addresses to
/// the service's name without `--replace`.
async fn service_addresses(client: &Client, backend: &str) -> Result<Vec<String>> {
    let Some((service, _)) = backend.split_once(".consul:") else { return Ok(Vec::new()) };
    let all: Vec<ServiceView> = client.get(path::SERVICES).await?;
    Ok(all.into_iter().filter(|one| one.name == service).filter_map(|one| one.address).collect())
}

impl SiteArgs {
    /// Refuses the flags that apply to a whole host name if the command names a path.
    fn check_host_flags(&self, host: &str, path: &str) -> Result<()> {
        let is_given = self.require_sign_in.is_some() || self.auth.is_some() || self.rate.is_some() || self.max_body.is_some();
        if is_given && !path.is_empty() {
            return Err(Error::usage(format!(
                "--require-sign-in, --auth, --rate and --max-body apply to all of {host}: give them without the path {path}"
            )));
        }
        Ok(())
    }

    /// Builds the site settings that the flags request.
    fn site(&self, host: &str) -> Result<Site> {
        validate::check(Site::default().frontend(host).validate())?;
        Ok(Site {
            backend: self.redirect.as_ref().map(|url| format!("{REDIRECT}{url}")).or(self.backend.clone()).unwrap_or_default(),
            paths: Default::default(),
            tls: self.https.tls(Some(host))?,
            acme: self.https.acme()?,
            max_body: self.max_body,
            rate: self.rate.and_then(NonZeroU16::new),
            users: self.auth.as_deref().filter(|file| *file != "none").map(read_users_file).transpose()?,
            ..Site::default()
        })
    }

    /// Applies `--strip-prefix` by giving the backend a path, which then replaces the site's path in requests.
    fn apply_strip_prefix(&self, mut requested: Site, path: &str) -> Result<Site> {
        if self.strip_prefix {
            if path.is_empty() {
                return Err(Error::usage(format!(
                    "--strip-prefix needs a site with a path, as in {}/api",
                    split_url(&self.url).0
                )));
            }
            let backend: Backend = requested.backend.parse()?;
            requested.backend = Backend { path: Some(backend.path.clone().unwrap_or("/".to_owned())), ..backend }.to_string();
        }
        Ok(requested)
    }

    /// Applies the HTTP option flags to a site, or to one of its paths.
    fn merge_options(&self, site: &mut Site, path: &str) -> Result<()> {
        self.http.apply(if path.is_empty() { &mut site.http } else { site.path_http.entry(path.to_owned()).or_default() })?;
        site.path_http.retain(|_, options| !options.is_empty());
        Ok(())
    }

    /// Copies the settings that were given as flags from `requested` into `site`.
    fn merge(&self, requested: &Site, site: &mut Site) {
        if is_secure(requested) {
            // Keep serving the old certificate until the ACME CA has issued a new one.
            (site.tls, site.acme) = (requested.tls.clone().or(site.tls.take()), requested.acme.clone());
        }
        site.max_body = requested.max_body.or(site.max_body);
        site.require_sign_in = self.require_sign_in.unwrap_or(site.require_sign_in);
        if self.rate.is_some() {
            site.rate = requested.rate;
        }
        if self.auth.is_some() {
            site.users.clone_from(&requested.users);
        }
    }
}

fn read_users_file(file: &str) -> Result<Secret> {
    let text = crate::input::text(file)?;
    let lines: Vec<&str> = api::primitives::text::entries(&text, file)?.iter().map(|entry| entry.text).collect();
    if lines.is_empty() || !lines.iter().all(|line| line.split_once(':').is_some_and(|(_, hash)| hash.starts_with(['$', '{']))) {
        return Err(Error::usage(format!("{file} needs lines USER:HASH: create a hash with openssl passwd -6")));
    }
    Ok(managed_service::secret(lines.join("\n") + "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_split_into_host_and_path() {
        for (url, path) in [("myminio.org", ""), ("http://MyMinio.org/", ""), ("https://myminio.org/a/B/", "/a/B")] {
            assert_eq!(split_url(url), ("myminio.org".to_owned(), path));
        }
    }
}
