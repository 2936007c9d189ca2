//! `roost site`: manages the sites of web servers.

mod lookup;
mod visitors;

use super::certificates::{self, HttpsArgs};
use crate::{
    client::change::print_dry_run,
    managed_service::{
        self,
        http_flags::{self, HttpArgs},
    },
    output::{self, Column, ListArgs, column, message},
    parser::flags::DryRunArgs,
    resource::{self, ResourceRef},
};
use api::{
    Bytes, Error, Name, Result,
    collections::Order as _,
    object::site::{DELETE_PATH, PATH, SiteChange, SiteRemoval, SiteView},
    path,
    resource::{Backend, Kind, Secret, Site, Spec, webserver::REDIRECT},
    spec::validate,
    view::ChangeSummary,
};
use clap::{Args, Subcommand};
use serde::{Serialize, de::IgnoredAny};
use std::collections::BTreeSet;
use wire::{certificates::site::split_url, client::Client};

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
    /// Show a site's settings, labels and owner
    ///
    /// Example: roost site show blog.example.org
    Show {
        /// The host name of the site
        host: String,
        /// The web server, if several have the host name
        #[arg(long, value_name = "NAME")]
        webserver: Option<Name>,
        /// Output format; table is human-readable text
        #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
        output: output::Format,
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

/// Serve an application at a host name, or at a path below it, on a web server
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
    /// The web server, if the first argument names one.
    #[arg(skip)]
    pub webserver: Option<Name>,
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
    pub visitors: visitors::VisitorArgs,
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
    /// How the site fails its visitors.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

const URL: Column<Row> = column("URL", |row| format!("{}://{}", if row.https { "https" } else { "http" }, row.url));
const BACKEND: Column<Row> = column("BACKEND", |row| row.backend.clone());
const WEBSERVER: Column<Row> = column("WEBSERVER", |row| output::or_dash(row.webserver.as_ref()));
const PROBLEM: Column<Row> = column("PROBLEM", |row| output::or_dash(row.problem.as_ref()));

/// Runs a `roost site` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add_site(client, &lookup::resolve_args(*args)?).await,
        Command::List { webserver, list } => list_sites(client, webserver.as_ref(), &list).await.map(|()| 0),
        Command::Show { host, webserver, output } => {
            let view: SiteView = client.get(&site_path(&split_url(&host).0, webserver.as_ref())).await?;
            output::print_object(view, &[], output).map(|()| 0)
        }
        Command::Delete { webserver, urls, change } => {
            let (webserver, sites) = lookup::resolve_urls(webserver, urls)?;
            delete_sites(client, webserver.as_ref(), &SiteRemoval { sites }, change.dry_run).await
        }
    }
}

/// Returns a path with the start of a query, which names the web server if there is one.
fn with_webserver(path: &str, webserver: Option<&Name>) -> String {
    webserver.map_or(format!("{path}?"), |name| format!("{path}?webserver={name}&"))
}

fn site_path(host: &str, webserver: Option<&Name>) -> String {
    with_webserver(&format!("{PATH}/{}", path::segment(host)), webserver)
}

/// Fetches the sites of one web server, or of all.
async fn fetch_sites(client: &Client, webserver: Option<&Name>) -> Result<Vec<SiteView>> {
    let mut all: Vec<SiteView> = client.get(PATH).await?;
    all.retain(|view| webserver.is_none_or(|name| *name == view.webserver));
    all.order_by_key(|view| view.webserver.clone());
    Ok(all)
}

async fn list_sites(client: &Client, webserver: Option<&Name>, list: &ListArgs) -> Result<()> {
    if let Some(name) = webserver {
        resource::get::<IgnoredAny>(client, Kind::Webserver, name).await?;
    }
    let all = fetch_sites(client, webserver).await?;
    let rows = all.iter().flat_map(|view| {
        view.spec.routes().map(move |(path, to)| Row {
            url: format!("{}{path}", view.name),
            backend: to.to_owned(),
            https: view.spec.is_secure(),
            webserver: webserver.is_none().then(|| view.webserver.clone()),
            problem: view.problem.clone(),
        })
    });
    let mut columns = vec![URL, BACKEND];
    columns.extend(webserver.is_none().then_some(WEBSERVER));
    columns.extend(all.iter().any(|view| view.problem.is_some()).then_some(PROBLEM));
    output::list(rows.collect(), &columns, list)
}

async fn delete_sites(client: &Client, webserver: Option<&Name>, removal: &SiteRemoval, dry_run: bool) -> Result<u8> {
    let hosts: BTreeSet<String> = removal.sites.iter().map(|url| split_url(url).0).collect();
    let sites = fetch_sites(client, webserver).await?.into_iter().filter(|view| hosts.contains(&view.name));
    let affected: BTreeSet<Name> = sites.map(|view| view.webserver).collect();
    let changed = client.post(&format!("{}dry_run={dry_run}", with_webserver(DELETE_PATH, webserver)), removal).await?;
    if dry_run {
        return print_dry_run(&changed);
    }
    for name in &affected {
        managed_service::confirm_applied(client, ResourceRef { kind: Kind::Webserver, name }).await?;
    }
    Ok(0)
}

async fn add_site(client: &Client, args: &SiteArgs) -> Result<u8> {
    let (host, path) = split_url(&args.url);
    let (asked, options) = (args.request(&host, path)?, args.missing.to_put_options(&args.change));
    let target = site_path(&host, args.webserver.as_ref());
    let with_options = format!("{target}allow_missing={}&dry_run={}", options.allow_missing, options.dry_run);
    let changed: ChangeSummary = client.send(http::Method::PATCH, &with_options, &asked).await?;
    options.confirm(client, &changed).await;
    if options.dry_run {
        return print_dry_run(&changed);
    }
    let SiteView { webserver: name, spec: site, .. } = client.get(&target).await?;
    let view = managed_service::confirm_applied(client, ResourceRef { kind: Kind::Webserver, name: &name }).await?;
    if asked.acme.is_some() {
        certificates::wait_until_issued(client, &host).await?;
    }
    message::done(&format!("{host}{path} is at {name} · {}://{host}{path}", if site.is_secure() { "https" } else { "http" }));
    http_flags::warn_if_unverified(asked.backend.parse::<Backend>().ok().as_slice(), &site.options(path));
    if args.require_sign_in == Some(true) && !site.is_secure() {
        message::note("warning: visitors send their tokens unencrypted: add --acme EMAIL, -c and -k, or -s");
    }
    if site.is_secure() && matches!(&view.record.spec, Spec::Webserver(own) if own.lacks_https()) {
        message::note(&format!(
            "warning: requests are redirected to HTTPS, whose port is not published: roost publish {name} 8443:443"
        ));
    }
    Ok(0)
}

impl SiteArgs {
    /// Returns the change that the flags request.
    fn request(&self, host: &str, path: &str) -> Result<SiteChange> {
        validate::check(Site::default().frontend(host).validate())?;
        Ok(SiteChange {
            path: path.to_owned(),
            backend: self.destination(host, path)?,
            replace: self.replace.then_some(true),
            tls: self.https.tls(Some(host))?,
            acme: self.https.acme()?,
            keep_certificate: false,
            require_https: self.url.starts_with("https://"),
            max_body: self.max_body,
            rate: self.rate,
            users: self.auth.as_deref().filter(|file| *file != "none").map(read_users_file).transpose()?,
            remove_users: self.auth.as_deref() == Some("none"),
            require_sign_in: self.require_sign_in,
            http: self.http.change()?,
            visitors: self.visitors.change()?,
        })
    }

    /// Returns the redirect or the backend. `--strip-prefix` gives the backend a path, which replaces the site's in requests.
    fn destination(&self, host: &str, path: &str) -> Result<String> {
        let given = self.redirect.as_ref().map(|url| format!("{REDIRECT}{url}")).or(self.backend.clone()).unwrap_or_default();
        if !self.strip_prefix {
            return Ok(given);
        }
        if path.is_empty() {
            return Err(Error::usage(format!("--strip-prefix needs a site with a path, as in {host}/api")));
        }
        let backend: Backend = given.parse()?;
        Ok(Backend { path: Some(backend.path.clone().unwrap_or("/".to_owned())), ..backend }.to_string())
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
