//! The actions that create and delete web servers and their sites.

use super::parts::{add_words, confirmed, deletion, given, prompt, ready};
use crate::{
    action::{Action, Change, Prompt},
    context::{Context, segment},
};
use api::{
    Error, Result,
    cluster::server::Liveness,
    object::site::SiteChange,
    resource::{Acme, RecordView, Secret, Site, Tls, frontend::https::LETS_ENCRYPT},
    spec::validate,
    view::ServerView,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use std::num::NonZeroU16;
use web::{Field, Input};
use wire::certificates::site::{CertificateFile, self_signed, split_certificates_and_key, split_url};

pub static ADD_WEBSERVER: Action = Action {
    id: "webserver-add",
    label: "Create a web server",
    route: "POST /v1/webservers",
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
    route: "PATCH /v1/sites/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(site_prompt(cx)),
    plan: |cx| ready(add_site(cx)),
};

pub static DELETE: Action = Action {
    id: "site-delete",
    label: "Delete",
    route: "POST /v1/sites:delete",
    is_dangerous: true,
    prompt: |cx| ready(Ok(prompt(cx, "Delete site", "Its paths and its certificate are lost. Its backends stay.", "/site"))),
    plan: |cx| ready(delete_site(cx)),
};

/// Returns the field `server`, which proposes a server that takes containers.
pub async fn server_field(cx: &Context) -> Result<Field> {
    let servers: Vec<ServerView> = cx.get("/v1/servers?limit=50").await?;
    let usable = servers.iter().find(|server| server.liveness == Liveness::Alive && server.spec.takes_workloads());
    Ok(Field::new("server", "Server", Input::Line).value(usable.map_or("", |server| server.spec.name.as_str())).required())
}

/// Returns the port in a field, unless the field is empty.
pub fn port(cx: &Context, key: &str) -> Result<Option<NonZeroU16>> {
    given(cx, key).map(str::parse).transpose().map_err(|_| Error::usage("a port is a number from 1 to 65535"))
}

pub fn image_field() -> Field {
    Field::new("image", "Image in the cluster", Input::Line)
        .help("Optional. By default Roost builds one, which takes a few minutes the first time.")
}

/// Returns the image that the form names, and adds it to the command. An empty name leaves the choice to the manager.
pub fn image(cx: &Context, change: &mut Change) -> serde_json::Value {
    let name = given(cx, "image");
    name.into_iter().for_each(|name| add_words(&mut change.command, &["--image", name]));
    json!({"name": name.unwrap_or_default()})
}

/// Returns the API path that creates the managed service which the form names.
pub fn creation_path(cx: &Context, plural: &str) -> Result<String> {
    Ok(format!("/v1/{plural}?name={}", api::Name::parse("service", cx.required("name")?)?))
}

async fn webserver_prompt(cx: &Context) -> Result<Prompt> {
    let server = server_field(cx).await?;
    let fields = vec![
        Field::new("name", "Name", Input::Line).value("nginx1").required(),
        server,
        Field::new("http_port", "Port for HTTP", Input::Number),
        Field::new("https_port", "Port for HTTPS", Input::Number)
            .help("If both are empty, ports 80 and 443 are published unless they are in use."),
        image_field(),
    ];
    let explanation = "A web server receives the requests for your host names, and passes them to jobs.".to_owned();
    Ok(Prompt { title: "Create a web server".to_owned(), explanation, fields, back: cx.href("/sites", &[]), ..Prompt::default() })
}

fn add_webserver(cx: &Context) -> Result<Change> {
    let (path, server) = (creation_path(cx, "webservers")?, cx.required("server")?);
    let mut change = Change::new("POST", path, &["webserver", "add", server, "--name", cx.value("name")]);
    let mut publish = Vec::new();
    for (key, container) in [("http_port", 80), ("https_port", 443)] {
        let Some(host) = port(cx, key)? else { continue };
        add_words(&mut change.command, &["--publish", &format!("{host}:{container}")]);
        publish.push(json!({"host": host, "container": container}));
    }
    let image = image(cx, &mut change);
    let mut body = json!({"server": server, "image": image});
    if !publish.is_empty() {
        body["publish"] = publish.into();
    }
    Ok(Change { body, ..change })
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
    let mut fields = vec![
        Field::new("host", "Host name", Input::Line).value(cx.value("host")).required().help("Such as shop.example.org."),
        Field::new("backend", "Backend", Input::Line).value(backend).required().help("A job and its port, as in job:web:8080."),
        Field::new("webserver", "Web server", Input::Choice(names)).value(webserver),
        Field::new("https", "HTTPS", modes).value(if is_change { "none" } else { "self-signed" }),
        Field::new("email", "For ACME: e-mail address", Input::Line).help("This accepts the terms of the CA."),
        Field::new("acme_url", "For ACME: directory URL", Input::Line).help("Default: Let's Encrypt."),
        Field::new("acme_dns_provider", "For ACME: DNS provider", Input::Line)
            .help("Optional. The program that writes a DNS challenge, for a wildcard or a private site."),
        Field::new("pem", "For your own certificate: the chain and its key, as PEM", Input::Lines),
    ];
    // The link that opens the form has the site's current backend.
    if is_change {
        for field in fields.iter_mut().take(3) {
            *field = field.clone().current(cx.parameter(&field.name));
        }
    }
    let title = if is_change { "Change a site" } else { "Publish a job" }.to_owned();
    let explanation = "The host name must resolve to the web server. With a certificate, HTTP redirects to HTTPS.".to_owned();
    Ok(Prompt { title, explanation, fields, back: cx.href("/sites", &[]), ..Prompt::default() })
}

fn add_site(cx: &Context) -> Result<Change> {
    if cx.flag("needs_webserver") {
        return Ok(Change { next: Some(cx.href("/do/site-add", &[("job", cx.value("job"))])), ..add_webserver(cx)? });
    }
    let ((host, prefix), backend) = (split_url(cx.required("host")?.trim()), cx.required("backend")?.trim());
    validate::check(Site::default().frontend(&host).validate())?;
    let path = format!("/v1/sites/{}?webserver={}", segment(&host), segment(cx.required("webserver")?));
    let (webserver, url) = (cx.value("webserver"), format!("{host}{prefix}"));
    let mut change = Change::new("PATCH", path, &["site", "add", webserver, &url, backend]);
    let replace = cx.flag("replace");
    if replace {
        add_words(&mut change.command, &["--replace"]);
    }
    let mut site = SiteChange {
        path: prefix.to_owned(),
        backend: backend.to_owned(),
        replace: Some(replace),
        // The form proposes a self-signed certificate, which must not replace another by accident.
        keep_certificate: !replace && cx.value("https") == "self-signed",
        ..SiteChange::default()
    };
    set_certificate(cx, &host, &mut site, &mut change.command)?;
    let next = cx.href("/site", &[("name", host.as_str()), ("webserver", webserver)]);
    Ok(Change { body: json!(site), next: Some(next), ..change })
}

/// Returns the ACME settings of the fields `email`, `acme_url` and `acme_dns_provider`, and adds their flags to a command.
pub fn acme(cx: &Context, command: &mut Vec<String>) -> Result<Acme> {
    let (email, url) = (cx.required("email")?.trim(), given(cx, "acme_url").unwrap_or(LETS_ENCRYPT));
    add_words(command, &["--acme", email]);
    if url != LETS_ENCRYPT {
        add_words(command, &["--acme-url", url]);
    }
    let dns_provider = given(cx, "acme_dns_provider").map(str::to_owned);
    if let Some(provider) = &dns_provider {
        add_words(command, &["--acme-dns-provider", provider.as_str()]);
    }
    Ok(Acme { email: email.to_owned(), url: url.to_owned(), ca: None, dns: false, dns_provider, attempt: cx.now.0, eab: None })
}

fn set_certificate(cx: &Context, host: &str, site: &mut SiteChange, command: &mut Vec<String>) -> Result<()> {
    let (chain, key) = match cx.value("https") {
        "" | "none" => return Ok(()),
        "acme" => {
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
    site.tls = Some(Tls { certificate: chain.into(), key });
    Ok(())
}

fn delete_site(cx: &Context) -> Result<Change> {
    let (host, webserver) = (cx.required("name")?, cx.required("webserver")?);
    let path = format!("/v1/sites:delete?webserver={}", segment(webserver));
    let change = Change::new("POST", path, &["site", "delete", webserver, host]);
    Ok(Change { body: json!({"sites": [host]}), next: Some(cx.href("/sites", &[])), ..change })
}
