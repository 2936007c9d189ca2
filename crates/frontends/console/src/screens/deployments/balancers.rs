//! The list of load balancers, and one load balancer.

use super::{
    new_services::ADD_BALANCER,
    parts::{deletion, detail_page, empty, fact, joined, link, named, ports, prompt, ready, service_state},
    traffic::{self, backend_link},
};
use crate::{
    action::Action,
    context::{Context, search_field},
};
use api::{
    Error, Result,
    resource::{Backend, RecordView, Spec},
};
use web::{Block, Page, Table, Text};

pub static DELETE: Action = Action {
    id: "balancer-delete",
    label: "Delete",
    route: "DELETE /v1/lbs/x",
    is_dangerous: true,
    prompt: |cx| ready(Ok(prompt(cx, "Delete load balancer", "Its settings are lost. Its backends stay.", "/balancer"))),
    plan: |cx| ready(deletion(cx, "lbs", "lb", "/balancers")),
};

pub async fn list(cx: &Context) -> Result<Page> {
    let (all, paging) = cx.list::<RecordView>("/v1/lbs").await?;
    let mut page = Page { filters: vec![search_field(cx)], ..Page::new("Load balancers") };
    let add = ADD_BALANCER.button(cx, &[]);
    page.buttons.extend(add.clone());
    if all.is_empty() {
        let notice = empty("No load balancers found", "A load balancer spreads HTTP, TCP or UDP over instances.", add);
        page.add("", vec![Block::Empty(notice)]);
        return Ok(page);
    }
    let row = |view: &RecordView| {
        let Spec::Lb(lb) = &view.record.spec else { return None };
        Some(vec![
            link(cx, "/balancer", view.record.name.as_str()),
            service_state(view),
            Text::plain(lb.engine.as_str()),
            Text::optional(lb.url.as_ref()),
            ports(&lb.publish),
            Text::plain(lb.backends.len()),
        ])
    };
    let table = Table::new(&["Name", "State", "Engine", "Host name", "Ports", "Backends"], all.iter().filter_map(row).collect());
    page.add("", vec![Block::Table(Table { columns: table.columns, rows: table.rows, ..paging })]);
    Ok(page)
}

pub async fn show(cx: &Context) -> Result<Page> {
    let view: RecordView = cx.get(&named(cx, "lbs")?).await?;
    let Spec::Lb(lb) = &view.record.spec else { return Err(Error::usage("this is not a load balancer")) };
    let mut page = detail_page(cx, "Load balancers", "/balancers");
    page.buttons.extend(DELETE.button(cx, &[("name", cx.value("name"))]));
    let mut facts = vec![
        fact("Engine", Text::Plain(format!("{}, {}", lb.engine.as_str(), lb.mode()))),
        fact("Host name", Text::optional(lb.url.as_ref())),
        fact("Servers", joined(lb.servers.iter().map(ToString::to_string).collect())),
        fact("Port", Text::plain(lb.port)),
        fact("Published ports", ports(&lb.publish)),
    ];
    facts.extend(traffic::certificate_facts(cx, &view, None).await?);
    page.add("", vec![Block::Facts(facts)]);
    traffic::add_sections(cx, &mut page, &view, None).await?;
    let row = |backend: &Backend| vec![backend_link(cx, &backend.to_string()), Text::plain(backend.weight)];
    let table = Table::new(&["Backend", "Weight"], lb.backends.iter().map(row).collect());
    page.add("Backends", vec![Block::Table(cx.paged(table))]);
    Ok(page)
}
