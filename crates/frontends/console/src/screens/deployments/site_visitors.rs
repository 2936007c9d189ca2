//! The actions that change how a site treats its visitors, and which balancers a web server expects the PROXY protocol from.

use super::parts::{add_words, fact, given, named, prompt};
use crate::{
    action::{Action, Change, Prompt},
    context::{Context, segment},
};
use api::{
    Result,
    object::site::{SiteChange, SiteView},
    resource::frontend::visitors::{NONE, OFF, VisitorOptions, parse_ranges},
};
use serde_json::{Value, json};
use web::{Field, Input, Text};

pub static VISITORS: Action = Action {
    id: "site-visitors",
    label: "Visitors",
    route: "PATCH /v1/sites/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(visitors_prompt(cx)),
    plan: |cx| Box::pin(change_visitors(cx)),
};

pub static PROXY_PROTOCOL: Action = Action {
    id: "webserver-proxy-protocol",
    label: "PROXY protocol",
    route: "PUT /v1/webservers/x",
    is_dangerous: false,
    prompt: |cx| Box::pin(balancers_prompt(cx)),
    plan: |cx| Box::pin(change_balancers(cx)),
};

/// The label and the help of each option, in the order of [`VisitorOptions::texts`].
const LABELS: [(&str, &str); 13] = [
    ("Compression", "Streams are passed on as they arrive."),
    ("Allowed addresses", "Such as 192.0.2.0/24,2001:db8::/32. All others get status 403."),
    ("Denied addresses", "These are refused even if they are allowed."),
    ("Authentication service", "A backend with a path, such as job:sso:4180/oauth2/auth."),
    ("Sign-in page", "Default: where the service redirects unknown visitors."),
    ("Headers from the service", "Default: those of Authelia, oauth2-proxy and Authentik."),
    ("CA of the service", "PEM certificates, or off for no verification. Default: the public CAs."),
    ("Name in the service's certificate", "Default: its DNS name, else the site's host name."),
    ("Sticky sessions", "A cookie keeps each visitor on one instance."),
    ("Name of the sticky cookie", "Default: roost_sticky."),
    ("Lifetime of the sticky cookie", "Such as 12h. Default: until the browser closes."),
    ("Maintenance", "Every request gets the maintenance page and status 503."),
    ("Maintenance page", "HTML. Default: a short notice."),
];
const PAGE: &str = "maintenance_page";
const CA: &str = "forward_auth_ca";

/// Returns the options that are set, for a list of facts.
pub fn facts(options: &VisitorOptions) -> Vec<(String, Text)> {
    let all = options.texts().into_iter().zip(LABELS).filter(|((name, _), _)| *name != PAGE);
    let shown = |text: String| match text.as_str() {
        "true" => Text::plain("on"),
        "false" => Text::plain("off"),
        _ if text.contains("BEGIN CERTIFICATE") => Text::plain("own certificates"),
        _ => Text::Code(text),
    };
    all.filter_map(|((_, text), (label, _))| Some(fact(label, shown(text?)))).collect()
}

fn site_path(cx: &Context) -> Result<String> {
    Ok(format!("{}?webserver={}", named(cx, "sites")?, segment(cx.required("webserver")?)))
}

/// Returns the stored options of the site, or of its path that the parameter `path` names.
async fn stored(cx: &Context) -> Result<VisitorOptions> {
    let SiteView { mut spec, .. } = cx.get::<SiteView>(&site_path(cx)?).await?;
    Ok(match given(cx, "path") {
        Some(path) => spec.path_visitors.remove(path).unwrap_or_default(),
        None => spec.visitors,
    })
}

async fn visitors_prompt(cx: &Context) -> Result<Prompt> {
    let options = stored(cx).await?;
    let switch = [("", "Default"), ("true", "On"), ("false", "Off")].map(|(value, label)| (value.to_owned(), label.to_owned()));
    let fields = options.texts().into_iter().zip(LABELS).map(|((name, text), (label, help))| {
        let input = match name {
            "compress" | "sticky" | "maintenance" => Input::Choice(switch.to_vec()),
            PAGE | CA => Input::Lines,
            _ => Input::Line,
        };
        Field::new(name, label, input).current(text.unwrap_or_default()).help(help)
    });
    let explanation =
        "A path inherits from its host name what it leaves empty. The value off exempts it from a list or a service.";
    let form = prompt(cx, "Visitors of", explanation, "/site");
    Ok(Prompt { title: format!("{}{}", form.title, cx.value("path")), fields: fields.collect(), ..form })
}

async fn change_visitors(cx: &Context) -> Result<Change> {
    let options = stored(cx).await?;
    let (host, path, webserver) = (cx.value("name"), cx.value("path"), cx.value("webserver"));
    let mut change = Change::new("PATCH", site_path(cx)?, &["site", "add", webserver, &format!("{host}{path}")]);
    let mut site = SiteChange { path: path.to_owned(), ..SiteChange::default() };
    for (name, before) in options.texts() {
        // A browser sends line ends as CRLF.
        let typed = given(cx, name).map(|text| text.replace("\r\n", "\n"));
        if typed != before.map(|text| text.trim().replace("\r\n", "\n")) {
            let text = typed.as_deref().unwrap_or(NONE);
            site.visitors.add(name, text)?;
            let value = match name {
                PAGE if text != NONE => "page.html",
                CA if text != NONE && text != OFF => "ca.pem",
                _ => text,
            };
            add_words(&mut change.command, &[&format!("--{}={value}", name.replace('_', "-"))]);
        }
    }
    let next = cx.href("/site", &[("name", host), ("webserver", webserver)]);
    Ok(Change { body: json!(site), next: Some(next), ..change })
}

async fn balancers_prompt(cx: &Context) -> Result<Prompt> {
    let record: Value = cx.get(&named(cx, "webservers")?).await?;
    let ranges: Vec<&str> =
        record["spec"]["proxy_protocol_from"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let field =
        Field::new("from", "Addresses of the balancers", Input::Line).current(ranges.join(",")).help("Empty turns it off.");
    let explanation = "The balancers send each visitor's address with the PROXY protocol. All other senders are refused.";
    Ok(Prompt { fields: vec![field], ..prompt(cx, "PROXY protocol of", explanation, "/sites") })
}

async fn change_balancers(cx: &Context) -> Result<Change> {
    let path = named(cx, "webservers")?;
    let mut record: Value = cx.get(&path).await?;
    let mut body = record["spec"].take();
    body["proxy_protocol_from"] = json!(given(cx, "from").map(parse_ranges).transpose()?.unwrap_or_default());
    let command = ["webserver", "set", cx.value("name"), "proxy-protocol-from", given(cx, "from").unwrap_or(NONE)];
    Ok(Change { body, ..Change::new("PUT", format!("{path}?generation={}", record["generation"]), &command) })
}
