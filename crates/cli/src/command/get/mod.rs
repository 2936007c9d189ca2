//! `roost get`: an app of the store with all that belongs to it, in one step, or nothing.
//!
//! The manager makes it. Here is what is asked for, and what is shown meanwhile.

pub mod install_progress;

use crate::{
    client::{change::print_planned_action, registry_credentials},
    command::apps::local_catalogue,
    input,
    output::{self, Format},
    parser::values::{PairArg, PortsArg},
};
use api::{
    Name, Result, Span,
    cluster::app::{GetRequest, Origin},
    path,
    view::Login,
};
use catalogue::{Catalogue, Installation};
use clap::{Args, ValueEnum};
use std::{collections::BTreeMap, path::PathBuf};
use wire::client::Client;

/// What an app is made from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OriginArg {
    /// Its makers' image
    Image,
    /// Debian's packages
    Packages,
}

/// Install an app from the app store, with its database, volumes, passwords and address
///
/// Its image is its makers' own; where that cannot be pulled, and always with --from packages, it is made of Debian's packages. A database
/// it needs becomes a container of its own, on another server when there is one. Passwords are generated and remembered: got again after
/// its containers were removed, the app finds its data.
///
/// Example: roost get wordpress -u blog.example.org
///
/// Example: roost get roundcube mail -s ROUNDCUBEMAIL_DEFAULT_HOST=ssl://imap.example.org -s ROUNDCUBEMAIL_SMTP_SERVER=tls://smtp.example.org
#[derive(Args)]
pub struct GetArgs {
    /// Which app: see roost apps
    pub app: String,
    /// What it is to be called; the app's own name when absent
    pub name: Option<Name>,
    /// Host name that people reach it at, through a web server, which is made when there is none. With a port, that port is published instead
    #[arg(short, long, value_parser = super::certificates::ascii_url)]
    pub url: Option<String>,
    /// Serve it by HTTPS, with a self-signed certificate unless --acme is given
    #[arg(long, requires = "url")]
    pub https: bool,
    /// Serve it by HTTPS with a certificate by ACME, with this e-mail address. You agree to the terms of the CA
    #[arg(long, value_name = "EMAIL", requires = "url")]
    pub acme: Option<String>,
    #[command(flatten)]
    pub ca: super::certificates::AcmeArgs,
    /// Set a setting of the app: see roost apps show
    #[arg(short, long = "set", value_name = "KEY=VALUE")]
    pub setting: Vec<PairArg>,
    /// Read settings, a KEY=VALUE on each line, from a file; - for standard input. For passwords, which others could read in arguments
    #[arg(long, value_name = "FILE")]
    pub settings_from: Option<PathBuf>,
    /// Lead a further port of its server to it: 8080:80, 53:53/udp, 8000-8999:8000-8999
    #[arg(short, long = "publish", value_name = "HOST:PORT")]
    pub publish: Vec<PortsArg>,
    /// Server to put the app itself on; chosen when absent
    #[arg(long)]
    pub server: Option<Name>,
    /// What it is made from
    #[arg(long, value_enum)]
    pub from: Option<OriginArg>,
    /// Kind of database: mysql, postgresql, mongodb or redis; the app's first choice when absent
    #[arg(long, value_name = "KIND")]
    pub database: Option<String>,
    /// Wait no longer than this for each of its containers
    #[arg(long, default_value = "10m", value_name = "DURATION")]
    pub timeout: Span,
    /// How to show what came of it
    #[arg(short, long, value_parser = output::format_parser(output::OBJECT_FORMATS), default_value = "yaml")]
    pub output: Format,
    /// Only say what would change: exit code 0 nothing, 1 error, 2 would change
    #[arg(long)]
    pub dry_run: bool,
}

/// `roost get`.
pub async fn get(client: &Client, args: GetArgs) -> Result<u8> {
    let local_catalogue::LocalCatalogue { catalogue, files } = local_catalogue::load_with_files()?;
    let app = catalogue.find(&args.app)?;
    let name = match &args.name {
        Some(name) => name.clone(),
        None => Name::parse("container", &app.id)?,
    };
    let https = args.https || args.acme.is_some();
    let secured = |url: &str| format!("https://{}", url.split_once("://").map_or(url, |(_, rest)| rest));
    let request = GetRequest {
        app: app.id.clone(),
        files,
        url: if https { args.url.as_deref().map(secured) } else { args.url.clone() },
        https,
        acme: args.ca.to_acme(args.acme.as_deref())?,
        settings: collect_settings(&args)?,
        publish: args.publish.iter().map(|ports| ports.with_default_host_port()).collect(),
        server: args.server.clone(),
        from: args.from.map(|from| if from == OriginArg::Image { Origin::Image } else { Origin::Packages }),
        database: args.database.clone(),
        logins: BTreeMap::new(),
        timeout: args.timeout,
        resume: None,
        dry_run: args.dry_run,
    };
    let request = GetRequest { logins: registry_logins(&catalogue, &name, &request), ..request };
    let path = format!("{}/{name}/get", path::APPS);
    match install_progress::install(client, &path, request).await? {
        install_progress::InstallOutcome::Installed(got) => {
            output::print_object(*got, &[], args.output)?;
            match args.acme.and(args.url) {
                Some(url) => super::certificates::wait_until_issued(client, &super::site::split_url(&url).0).await.map(|()| 0),
                None => Ok(0),
            }
        }
        install_progress::InstallOutcome::DryRun(summary) => print_planned_action(&summary.join("\n")),
    }
}

/// Who pulls the images of its parts, where somebody is logged in.
fn registry_logins(catalogue: &Catalogue, name: &Name, request: &GetRequest) -> BTreeMap<String, Login> {
    // What is wrong with it the manager says.
    let parts = Installation { catalogue, name, request, record: None, domain: "" }.parts().unwrap_or_default();
    parts
        .into_iter()
        .filter_map(|part| Some((part.app.image.clone(), registry_credentials::login_for_image(&part.app.image)?)))
        .collect()
}

/// Settings from flags and from a file; flags come last.
fn collect_settings(args: &GetArgs) -> Result<BTreeMap<String, String>> {
    let mut settings = BTreeMap::new();
    if let Some(file) = &args.settings_from {
        settings = parse_settings_file(&input::name(file), &input::text(file)?)?;
    }
    settings.extend(args.setting.iter().map(|PairArg(key, value)| (key.clone(), value.clone())));
    Ok(settings)
}

/// `KEY=VALUE` on each line. Values are not repeated in complaints.
fn parse_settings_file(file: &str, text: &str) -> Result<BTreeMap<String, String>> {
    let mut settings = BTreeMap::new();
    for entry in api::primitives::text::entries(text, file)? {
        let pair = entry.text.split_once('=').filter(|(key, _)| !key.is_empty());
        let (key, value) = pair.ok_or_else(|| entry.error("write KEY=VALUE"))?;
        settings.insert(key.to_owned(), value.to_owned());
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_file_is_parsed() {
        let read = parse_settings_file("f", "# a comment\nA=1\n\nB=x=y\n").unwrap();
        assert_eq!(read, [("A".to_owned(), "1".to_owned()), ("B".to_owned(), "x=y".to_owned())].into());
        let error = parse_settings_file("f", "A=1\nhidden\n").unwrap_err();
        assert_eq!(error.message, "f, line 2: write KEY=VALUE");
    }
}
