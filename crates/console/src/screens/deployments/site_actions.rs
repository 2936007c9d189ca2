//! The actions that create and delete web servers and their sites.

use super::{
    default_images,
    parts::{add_words, confirmed, deletion, given, named, prompt, ready},
};
use crate::{
    action::{Action, Change, Prompt},
    context::{Context, segment},
};
use api::{
    Error, Result,
    cluster::server::Liveness,
    resource::{Acme, RecordView, Secret, Site, Spec, Tls, Webserver, frontend::https::LETS_ENCRYPT},
    spec::validate,
    view::ServerView,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use std::num::NonZeroU16;
use web::{Field, Input};
use wire::certificates::site::{CertificateFile, ascii_host, self_signed, split_certificates_and_key};

/// The catalogue app that a web server runs by default.
const APP: &str = "nginx";

pub static ADD_WEBSERVER: Action = Action {
    id: "webserver-add",
    label: "Create a web server",
    route: "PUT /v1/webservers/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(webserver_prompt(cx)),
    plan: |cx| ready(add_webserver(cx)),
};

pub static DELETE_WEBSERVER: Action = Action {
    id: "webserver-delete",
    label: "Delete",
    route: "DELETE /v1/webservers/x",
    is_dangerous: true,
    prompt: |cx| ready(confirmed(cx, prompt(cx, "Delete web server", "Its sites and certificates are lost.", "/sites"))),
    plan: |cx| ready(deletion(cx, "webservers", "webserver", "/sites")),
};

pub static ADD: Action = Action {
    id: "site-add",
    label: "Publish",
    route: "PUT /v1/webservers/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(site_prompt(cx)),
    plan: |cx| Box::pin(add_site(cx)),
};

pub static DELETE: Action = Action {
    id: "site-delete",
    label: "Delete",
    route: "PUT /v1/webservers/x",
    is_dangerous: true,
    prompt: |cx| ready(Ok(prompt(cx, "Delete site", "Its paths and its certificate are lost. Its backends stay.", "/site"))),
    plan: |cx| Box::pin(delete_site(cx)),
};

/// Returns the field `server`, which proposes a server that takes containers.
pub async fn server_field(cx: &Context) -> Result<Field> {
    let servers: Vec<ServerView> = cx.get("/v1/servers?limit=50").await?;
    let usable = servers.iter().find(|server| server.liveness == Liveness::Alive && server.spec.is_schedulable());
    Ok(Field::new("server", "Server", Input::Line).value(usable.map_or("", |server| server.spec.name.as_str())).required())
}

pub fn port(cx: &Context, key: &str) -> Result<NonZeroU16> {
    cx.required(key)?.trim().parse().map_err(|_| Error::usage("a port is a number from 1 to 65535"))
}

async fn webserver_prompt(cx: &Context) -> Result<Prompt> {
    let server = server_field(cx).await?;
    let fields = vec![
        Field::new("name", "Name", Input::Line).value("nginx1").required(),
        server,
        Field::new("http_port", "Port for HTTP", Input::Number).value("80").required(),
        Field::new("https_port", "Port for HTTPS", Input::Number).value("443").required(),
        default_images::field(),
    ];
    let explanation = "A web server receives the requests for your host names, and passes them to jobs.".to_owned();
    Ok(Prompt { title: "Create a web server".to_owned(), explanation, fields, back: cx.href("/sites", &[]), confirmation: None })
}

fn add_webserver(cx: &Context) -> Result<Change> {
    let (path, server) = (named(cx, "webservers")? + "?generation=0", cx.required("server")?);
    let mut change = Change::new("PUT", path, &["webserver", "add", server, "--name", cx.value("name")]);
    let mut publish = Vec::new();
    for (key, container) in [("http_port", 80), ("https_port", 443)] {
        let host = port(cx, key)?;
        add_words(&mut change.command, &["--publish", &format!("{host}:{container}")]);
        publish.push(json!({"host": host, "container": container}));
    }
    let image = default_images::choose(cx, &mut change, APP)?;
    Ok(Change { body: json!({"server": server, "image": image, "publish": publish}), ..change })
}

async fn site_prompt(cx: &Context) -> Result<Prompt> {
    let webservers: Vec<RecordView> = cx.get("/v1/webservers?limit=50").await?;
    let Some(first) = webservers.first() else {
        let mut form = webserver_prompt(cx).await?;
        form.fields.push(Field::new("needs_webserver", "", Input::Hidden).value("true"));
        return Ok(Prompt { title: "Publish, step 1 of 2: create a web server".to_owned(), ..form });
    };
    let names = webservers.iter().map(|view| (view.record.name.to_string(), view.record.name.to_string())).collect();
    let webserver = given(cx, "webserver").unwrap_or(first.record.name.as_str());
    let backend = given(cx, "job").map_or_else(|| cx.value("backend").to_owned(), |job| format!("job:{job}"));
    let is_change = cx.flag("replace");
    let modes = [
        ("self-signed", "Self-signed certificate, which browsers warn about"),
        ("acme", "Certificate from Let's Encrypt or another ACME CA"),
        ("own", "Your own certificate"),
        ("none", "No new certificate"),
    ];
    let modes = Input::Choice(modes.map(|(value, label)| (value.to_owned(), label.to_owned())).into());
    let fields = vec![
        Field::new("host", "Host name", Input::Line).value(cx.value("host")).required().help("Such as shop.example.org."),
        Field::new("backend", "Backend", Input::Line).value(backend).required().help("A job and its port, as in job:web:8080."),
        Field::new("webserver", "Web server", Input::Choice(names)).value(webserver),
        Field::new("https", "HTTPS", modes).value(if is_change { "none" } else { "self-signed" }),
        Field::new("email", "For ACME: e-mail address", Input::Line).help("This accepts the terms of the CA."),
        Field::new("acme_url", "For ACME: directory URL", Input::Line).help("Default: Let's Encrypt."),
        Field::new("pem", "For your own certificate: the chain and its key, as PEM", Input::Lines),
    ];
    let title = if is_change { "Change a site" } else { "Publish a job" }.to_owned();
    let explanation = "The host name must resolve to the web server. With a certificate, HTTP redirects to HTTPS.".to_owned();
    Ok(Prompt { title, explanation, fields, back: cx.href("/sites", &[]), confirmation: None })
}

/// Reads the web server of the form. Also returns the path that replaces it unless it changes meanwhile.
async fn read_webserver(cx: &Context) -> Result<(String, Webserver)> {
    let path = format!("/v1/webservers/{}", segment(cx.required("webserver")?));
    let record = cx.get::<RecordView>(&path).await?.record;
    let Spec::Webserver(spec) = record.spec else { return Err(Error::usage("this is not a web server")) };
    Ok((format!("{path}?generation={}", record.generation), spec))
}

/// Splits a URL into its ASCII host name and its path, without a trailing slash.
fn split_url(url: &str) -> (String, &str) {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    (ascii_host(host), path.trim_end_matches('/'))
}

async fn add_site(cx: &Context) -> Result<Change> {
    if cx.flag("needs_webserver") {
        return Ok(Change { next: Some(cx.href("/do/site-add", &[("job", cx.value("job"))])), ..add_webserver(cx)? });
    }
    let ((host, prefix), backend) = (split_url(cx.required("host")?.trim()), cx.required("backend")?.trim());
    validate::check(Site::default().frontend(&host).validate())?;
    let (path, mut spec) = read_webserver(cx).await?;
    let (webserver, url) = (cx.value("webserver"), format!("{host}{prefix}"));
    let mut change = Change::new("PUT", path, &["site", "add", webserver, &url, backend]);
    let site = spec.sites.entry(host.clone()).or_default();
    let place = if prefix.is_empty() { &mut site.backend } else { site.paths.entry(prefix.to_owned()).or_default() };
    let before = std::mem::replace(place, backend.to_owned());
    if cx.flag("replace") {
        add_words(&mut change.command, &["--replace"]);
    } else if !before.is_empty() && before != backend {
        return Err(Error::conflict(format!("{webserver} has {url} already, at {before}")).hint("change it on its page"));
    } else if cx.value("https") == "self-signed" && (site.tls.is_some() || site.acme.is_some()) {
        return Err(Error::conflict(format!("{host} has a certificate already")).hint("to keep it, choose No new certificate"));
    }
    set_certificate(cx, &host, site, &mut change.command)?;
    let next = cx.href("/site", &[("name", host.as_str()), ("webserver", webserver)]);
    Ok(Change { body: json!(spec), next: Some(next), ..change })
}

/// Returns the ACME settings of the fields `email` and `acme_url`, and adds their flags to a command.
pub fn acme(cx: &Context, command: &mut Vec<String>) -> Result<Acme> {
    let (email, url) = (cx.required("email")?.trim(), given(cx, "acme_url").unwrap_or(LETS_ENCRYPT));
    add_words(command, &["--acme", email]);
    if url != LETS_ENCRYPT {
        add_words(command, &["--acme-url", url]);
    }
    Ok(Acme { email: email.to_owned(), url: url.to_owned(), ca: None, dns: false, attempt: cx.now.0, eab: None })
}

fn set_certificate(cx: &Context, host: &str, site: &mut Site, command: &mut Vec<String>) -> Result<()> {
    let (chain, key) = match cx.value("https") {
        "" | "none" => return Ok(()),
        "acme" => {
            // The current certificate is served until the CA has issued a new one.
            site.acme = Some(acme(cx, command)?);
            return Ok(());
        }
        "self-signed" => {
            add_words(command, &["--self-signed"]);
            self_signed(host).map(|(chain, key)| (chain, Some(key)))?
        }
        "own" => {
            add_words(command, &["--certificate", "site.pem"]);
            split_certificates_and_key(&CertificateFile::read(cx.value("pem").as_bytes(), "the pasted certificate")?, None)?
        }
        _ => return Err(Error::usage("https must be self-signed, acme, own or none")),
    };
    let key = Secret { value: key.map(|key| STANDARD.encode(key)), sealed: None };
    (site.tls, site.acme) = (Some(Tls { certificate: chain.into(), key }), None);
    Ok(())
}

async fn delete_site(cx: &Context) -> Result<Change> {
    let (host, webserver) = (cx.required("name")?, cx.value("webserver"));
    let (path, mut spec) = read_webserver(cx).await?;
    spec.sites.remove(host).ok_or_else(|| Error::not_found(format!("{webserver} has no site {host}")))?;
    let change = Change::new("PUT", path, &["site", "delete", webserver, host]);
    Ok(Change { body: json!(spec), next: Some(cx.href("/sites", &[])), ..change })
}
