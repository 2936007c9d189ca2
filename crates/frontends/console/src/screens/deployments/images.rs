//! The cluster's images, their available updates, and their removal.

use super::{
    parts::{self, deletion, empty, link, prompt, ready, table_or},
    stack_editor::deploy_button,
};
use crate::{
    action::{Action, Change, Prompt},
    context::{Context, search_field},
};
use api::{
    Result,
    collections::Order as _,
    image::{
        ImageRecord,
        updates::{Freshness, ImageUse},
    },
};
use serde_json::json;
use std::collections::BTreeMap;
use web::{Field, Input, Notice, Page, Table, Text, Tone};

pub static PRUNE: Action = Action {
    id: "image-prune",
    label: "Prune",
    route: "POST /v1/prune",
    is_dangerous: true,
    prompt: |cx| ready(Ok(prune_prompt(cx))),
    plan: |cx| ready(Ok(prune(cx))),
};

pub static DELETE: Action = Action {
    id: "image-delete",
    label: "Delete",
    route: "DELETE /v1/images/x",
    is_dangerous: true,
    prompt: |cx| ready(Ok(prompt(cx, "Delete image", "To use it later, you must pull or build it again.", "/images"))),
    plan: |cx| ready(deletion(cx, "images", "image", "/images")),
};

pub async fn list(cx: &Context) -> Result<Page> {
    let tabs = parts::tabs(cx, &[["", "In the cluster"], ["updates", "Updates"]]);
    let mut page = Page { tabs, filters: vec![search_field(cx), parts::tab_field(cx)], ..Page::new("Images") };
    page.buttons.extend(PRUNE.button(cx, &[]));
    if cx.value("tab") == "updates" {
        let mut uses: Vec<ImageUse> = cx.ask("/v1/images:outdated", &json!({"logins": {}})).await?;
        uses.order_by_key(|one| !matches!(one.state, Freshness::Outdated));
        let table = Table::new(&["Used by", "Image", "State"], uses.iter().map(|one| update_row(cx, one)).collect());
        page.add(
            "",
            table_or(
                cx,
                table,
                empty("No image is in use", "Images in use are compared with their registries.", deploy_button(cx)),
            ),
        );
        // Each update of the page would query the registries again.
        return Ok(Page { is_static: true, ..page });
    }
    let all: Vec<ImageRecord> = cx.get("/v1/images").await?;
    let copies: BTreeMap<String, u32> = cx.get("/v1/images:copies").await?;
    let row = |image: &ImageRecord| {
        let problem = image.unusable.clone().map(|why| Text::Status(Tone::Bad, why));
        vec![
            Text::Several(std::iter::once(Text::plain(&image.name)).chain(problem).collect()),
            Text::Code(image.digest.trim_start_matches("sha256:").chars().take(12).collect()),
            Text::plain(image.size),
            Text::optional(copies.get(&image.digest)),
            Text::Plain(cx.age(image.created)),
            Text::Buttons(Vec::from_iter(DELETE.button(cx, &[("name", image.name.as_str())]))),
        ]
    };
    let table = Table::new(&["Name", "Digest", "Size", "Copies", "Age", "Actions"], all.iter().map(row).collect());
    let notice =
        empty("No images yet", "An image is pulled when a stack or job first uses it, or by this command.", deploy_button(cx));
    page.add("", table_or(cx, table, Notice { code: "roost image pull nginx".to_owned(), ..notice }));
    Ok(page)
}

fn update_row(cx: &Context, one: &ImageUse) -> Vec<Text> {
    let (tone, state) = match one.state {
        Freshness::Current => (Tone::Good, "current"),
        Freshness::Outdated => (Tone::Warning, "update available"),
        Freshness::Rejected => (Tone::Bad, "update rolled back"),
        Freshness::Pinned => (Tone::Neutral, "pinned"),
        Freshness::Unknown => (Tone::Neutral, one.message.as_deref().unwrap_or("unknown")),
    };
    vec![
        link(cx, if one.job { "/job" } else { "/container" }, one.name.as_str()),
        Text::code(&one.image),
        Text::status(tone, state),
    ]
}

fn prune_prompt(cx: &Context) -> Prompt {
    let fields = vec![Field::new("all", "Also delete named images that are not in use", Input::Check)];
    Prompt { fields, ..prompt(cx, "Prune images", "Image content without a name is removed from all servers.", "/images") }
}

fn prune(cx: &Context) -> Change {
    let mut change = Change::new("POST", api::prune::PATH.to_owned(), &["image", "prune"]);
    change.command.extend(cx.flag("all").then(|| "--all".to_owned()));
    let images = if cx.flag("all") { "all" } else { "unnamed" };
    Change { body: json!({"images": images}), ..change }
}
