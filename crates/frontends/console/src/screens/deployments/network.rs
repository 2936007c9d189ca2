//! The names, addresses and published ports of containers, and the lists of networks and virtual services.

use super::parts::{self, empty, link, ports};
use crate::context::{Context, search_field};
use crate::screens::parts::server_link;
use api::{
    Result,
    resource::{RecordView, Spec},
    view::ContainerView,
};
use web::{Block, Notice, Page, Table, Text};

pub async fn list(cx: &Context) -> Result<Page> {
    let tabs = parts::tabs(cx, &[["", "Addresses and ports"], ["networks", "Networks"], ["services", "Virtual services"]]);
    let mut page = Page { tabs, filters: vec![search_field(cx), parts::tab_field(cx)], ..Page::new("Network") };
    let (table, about, command) = match cx.value("tab") {
        "networks" => (
            resources(cx, "/v1/networks", &["Name", "Type", "Subnet"]).await?,
            "Containers use the default network unless they join another.",
            "roost network add private",
        ),
        "services" => (
            resources(cx, "/v1/vservices", &["Name", "Address", "Alias"]).await?,
            "A virtual service is one address for several instances. Deploying a Kubernetes Service creates one.",
            "",
        ),
        _ => (addresses(cx).await?, "Each container gets a name and an address.", "roost run -d -p 8080:80 nginx"),
    };
    let notice = Notice { code: command.to_owned(), ..empty("Nothing found", about, super::deploy_button(cx)) };
    page.add("", vec![if table.rows.is_empty() { Block::Empty(notice) } else { Block::Table(table) }]);
    Ok(page)
}

async fn addresses(cx: &Context) -> Result<Table> {
    let (all, paging) = cx.list::<ContainerView>("/v1/containers").await?;
    let row = |one: &ContainerView| {
        let addresses = one.address.iter().map(Text::code).chain(one.ipv6.values().map(|own| Text::code(own.addr())));
        vec![
            link(cx, "/container", &one.name),
            Text::code(one.job.as_ref().map_or(one.name.as_str(), |job| job.as_str())),
            Text::Several(addresses.collect()),
            server_link(cx, one.server.as_ref()),
            ports(&one.publish),
        ]
    };
    let table = Table::new(&["Container", "DNS name", "Addresses", "Server", "Published ports"], all.iter().map(row).collect());
    Ok(Table { columns: table.columns, rows: table.rows, ..paging })
}

async fn resources(cx: &Context, path: &str, titles: &[&str]) -> Result<Table> {
    let (all, paging) = cx.list::<RecordView>(path).await?;
    let row = |view: &RecordView| {
        let (name, spec) = (view.record.name.as_str(), &view.record.spec);
        let title = Text::link(name, cx.href("/object", &[("kind", spec.kind().as_str()), ("name", name)]));
        match spec {
            Spec::Network(own) => Some(vec![title, Text::plain(own.kind), Text::optional(own.subnet)]),
            Spec::Vservice(own) => Some(vec![title, Text::optional(own.address), Text::optional(own.alias.as_ref())]),
            _ => None,
        }
    };
    let table = Table::new(titles, all.iter().filter_map(row).collect());
    Ok(Table { columns: table.columns, rows: table.rows, ..paging })
}
