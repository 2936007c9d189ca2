//! Generates the page with the verdict of each route and field, and compares it with the one in the docs.

use dockermap::fields::{Table, Verdict};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/docker-api.md");
const INTRODUCTION: &str = "# Routes and fields of the Docker Engine API

This page is generated from the tables that the [Docker Engine API](../docker-api.md) checks requests against.

A refused route answers with the status 501, and a refused field or parameter with 400. A field that has no effect, or that is not listed, causes a warning in the response. Where a response cannot carry one, the request fails. A field with a zero or empty value counts as absent.

## Routes

| Route | Verdict | Note |
|---|---|---|
";

fn quoted(names: &str) -> String {
    Vec::from_iter(names.split(' ').map(|name| format!("`{name}`"))).join(", ")
}

fn field_rows(table: Table, parent: &str) -> String {
    let rows = table.iter().map(|(names, verdict)| {
        let shown = if parent.is_empty() { String::new() } else { quoted(parent.trim_end_matches('.')) };
        let row = |verdict: &str, note: &str| format!("| {shown} | {} | {verdict} | {note} |\n", quoted(names));
        let nested = |inner, suffix| names.split(' ').map(|name| field_rows(inner, &format!("{parent}{name}{suffix}"))).collect();
        match *verdict {
            Verdict::Works => row("works", ""),
            Verdict::Differs(note) => row("differs", note),
            Verdict::Ignored(why) => row("no effect", why),
            Verdict::Refused(why) => row("refused", why),
            Verdict::Object(inner) => nested(inner, "."),
            Verdict::Map(inner) => nested(inner, ".*."),
            Verdict::Includes(other) => field_rows(other, parent),
        }
    });
    rows.collect()
}

fn page() -> String {
    let (mut page, mut bodies) = (INTRODUCTION.to_owned(), Vec::<(String, String)>::new());
    for route in dockerapi::routes() {
        let served = if route.note.is_empty() { "works" } else { "differs" };
        page += &format!("| `{}` | {} | {} |\n", route.pattern, if route.is_served() { served } else { "refused" }, route.note);
        for (names, why) in route.refused_parameters {
            page += &format!("| `{}` with {} | refused | {why} |\n", route.pattern, quoted(names));
        }
        let rows = field_rows(route.fields, "");
        match bodies.iter_mut().find(|(_, other)| *other == rows) {
            Some((title, _)) => *title += &format!(", `{}`", route.pattern),
            None => bodies.push((format!("`{}`", route.pattern), rows)),
        }
    }
    for (title, rows) in bodies.iter().filter(|(_, rows)| !rows.is_empty()) {
        page += &format!("\n## {title}\n\n| In | Fields | Verdict | Note |\n|---|---|---|---|\n{rows}");
    }
    page
}

#[test]
fn the_reference_page_is_current() {
    if std::env::var("INSTA_UPDATE").is_ok_and(|value| value == "always") {
        std::fs::write(PAGE, page()).unwrap();
    }
    assert!(std::fs::read_to_string(PAGE).unwrap() == page(), "run this test with INSTA_UPDATE=always to write {PAGE}");
}
