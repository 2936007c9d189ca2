//! The list of sites and web servers, and one site.

use super::{
    parts::{detail_page, empty, fact, given, joined, link, ports, relabel, service_state, table_or},
    site_actions::{ADD, ADD_WEBSERVER, DELETE, DELETE_WEBSERVER},
    site_visitors::{self, PROXY_PROTOCOL, VISITORS},
    traffic::{self, backend_link, certificate},
};
use crate::context::{Context, search_field};

use api::{
    Error, Result,
    collections::CollectMap as _,
    object::site::SiteView,
    resource::{RecordView, Site, Spec, Webserver, frontend::https::CertificateView},
};
use std::collections::{BTreeMap, BTreeSet};
use web::{Block, Page, Table, Text, Tone};

fn with_spec(view: &RecordView) -> Option<(&RecordView, &Webserver)> {
    if let Spec::Webserver(spec) = &view.record.spec { Some((view, spec)) } else { None }
}

pub async fn list(cx: &Context) -> Result<Page> {
    let all: Vec<RecordView> = cx.get("/v1/webservers").await?;
    let certificates: Vec<CertificateView> = cx.get("/v1/certificates").await?;
    let by_site: BTreeMap<_, _> = certificates.iter().map(|one| ((one.served_by.as_str(), one.host.as_str()), one)).collect_map();
    let views: Vec<SiteView> = cx.get(api::object::site::PATH).await?;
    let failing = views.iter().filter(|one| one.problem.is_some());
    let failing: BTreeSet<(&str, &str)> = failing.map(|one| (one.webserver.as_str(), one.name.as_str())).collect();
    let (mut sites, mut webservers) = (Vec::new(), Vec::new());
    for (view, spec) in all.iter().filter_map(with_spec) {
        let name = view.record.name.as_str();
        for (host, site) in &spec.sites {
            sites.push(vec![
                Text::link(host, cx.href("/site", &[("name", host.as_str()), ("webserver", name)])),
                Text::Several(site.routes().map(|(_, to)| backend_link(cx, to)).collect()),
                certificate(by_site.get(&(name, host.as_str())).copied(), cx.now),
                Text::plain(name),
                if failing.contains(&(name, host.as_str())) {
                    Text::status(Tone::Bad, "fails for visitors")
                } else {
                    Text::optional(None::<&str>)
                },
            ]);
        }
        webservers.push(vec![
            Text::link(name, cx.href("/object", &[("kind", "webserver"), ("name", name)])),
            service_state(view),
            joined(spec.all_servers().iter().map(ToString::to_string).collect()),
            ports(&spec.publish),
            Text::Buttons(
                [&PROXY_PROTOCOL, &DELETE_WEBSERVER].iter().filter_map(|own| own.button(cx, &[("name", name)])).collect(),
            ),
        ]);
    }
    let publish = relabel(ADD.button(cx, &[]), "Publish a job");
    let buttons = publish.clone().into_iter().chain(ADD_WEBSERVER.button(cx, &[])).collect();
    let mut page = Page { buttons, filters: vec![search_field(cx)], ..Page::new("Sites") };
    let notice = empty("No sites yet", "A site serves a job at a host name, over HTTP or HTTPS.", publish);
    page.add("", table_or(cx, Table::new(&["Host name", "Backends", "Certificate", "Web server", "Problem"], sites), notice));
    if !webservers.is_empty() {
        page.add(
            "Web servers",
            vec![Block::Table(
                cx.paged_by("webservers", Table::new(&["Name", "State", "Servers", "Ports", "Actions"], webservers)),
            )],
        );
    }
    Ok(page)
}

/// Returns the URLs of the sites with these host names.
pub async fn urls(cx: &Context, hosts: &[&str]) -> Result<Vec<Text>> {
    let all: Vec<RecordView> = cx.get("/v1/webservers").await?;
    let find = |host: &str| all.iter().filter_map(with_spec).find_map(|(_, spec)| Some(url(spec, host, spec.sites.get(host)?)));
    Ok(hosts.iter().map(|host| find(host).unwrap_or_else(|| Text::plain(host))).collect())
}

/// Returns a site's URL with the port that the web server publishes for it.
fn url(spec: &Webserver, host: &str, site: &Site) -> Text {
    let (scheme, usual) = if site.tls.is_some() || site.acme.is_some() { ("https", 443) } else { ("http", 80) };
    let url = match spec.publish.iter().find(|port| port.container == usual).map(|port| port.host) {
        Some(port) if port == usual => format!("{scheme}://{host}"),
        Some(port) => format!("{scheme}://{host}:{port}"),
        None => return Text::Plain(format!("{scheme}://{host} (port {usual} is not published)")),
    };
    if host.contains('*') { Text::Code(url) } else { Text::link(&url, url.as_str()) }
}

pub async fn show(cx: &Context) -> Result<Page> {
    let host = cx.required("name")?;
    let mut all: Vec<RecordView> = cx.get("/v1/webservers").await?;
    all.retain(|view| given(cx, "webserver").is_none_or(|name| name == view.record.name.as_str()));
    let found = all.iter().filter_map(with_spec).find_map(|(view, spec)| Some((view, spec, spec.sites.get(host)?)));
    let (view, spec, site) = found.ok_or_else(|| Error::not_found(format!("there is no site {host}")))?;
    let webserver = ("webserver", view.record.name.as_str());
    let mut page = detail_page(cx, "Sites", "/sites");
    page.buttons.extend(VISITORS.button(cx, &[("name", host), webserver]));
    page.buttons.extend(DELETE.button(cx, &[("name", host), webserver]));
    let mut facts = vec![fact("URL", url(spec, host, site)), fact("Web server", Text::plain(&view.record.name))];
    facts.extend(site.owner.as_ref().map(|owner| fact("Stack", link(cx, "/stack", owner.stack.as_str()))));
    facts.extend(traffic::certificate_facts(cx, view, Some(host)).await?);
    facts.extend(site_visitors::facts(&site.visitors_of("")));
    page.add("", vec![Block::Facts(facts)]);
    traffic::add_sections(cx, &mut page, view, Some(host)).await?;

    let mut rows = Vec::new();
    for (path, to) in site.routes() {
        let url = format!("{host}{path}");
        let change =
            relabel(ADD.button(cx, &[("host", url.as_str()), ("backend", to), ("replace", "true"), webserver]), "Change");
        if rows.is_empty() && !site.ingress {
            page.buttons.splice(..0, change.clone());
        }
        let visitors = VISITORS.button(cx, &[("name", host), ("path", path), webserver]).filter(|_| !path.is_empty());
        let buttons = change.filter(|_| !site.ingress).into_iter().chain(visitors).collect();
        rows.push(vec![Text::Code(url), backend_link(cx, to), Text::Buttons(buttons)]);
    }
    page.add("Backends", vec![Block::Table(cx.paged(Table::new(&["Path", "Backend", "Actions"], rows)))]);
    Ok(page)
}
