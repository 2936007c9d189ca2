//! The logs of an application's recent builds.

use super::parts::{given, named};
use crate::{context::Context, screens::workload_parts};
use api::{
    Span,
    stack::{BuildLog, StackView},
};
use web::{Block, Link};

/// How long an open page reuses the logs.
const REUSE: Span = Span::seconds(2);
/// The last lines that a page shows until the user chooses a build.
const TAIL_LINES: usize = 12;

/// Shows the end of the latest build's log, or the whole log of the image in the parameter `build`.
pub async fn section(cx: &Context, view: &StackView) -> Vec<Block> {
    let is_built = view.stack.git.is_some() || view.stack.history.iter().any(|revision| revision.build.is_some());
    let Some(path) = named(cx, "stacks").ok().filter(|_| is_built && cx.may("GET /v1/stacks/x/builds")) else {
        return Vec::new();
    };
    let logs = match cx.get_part(&format!("{path}/builds"), REUSE).await.and_then(|reply| reply.json::<Vec<BuildLog>>()) {
        Ok(logs) => logs,
        Err(error) => return vec![Block::Paragraph(format!("The logs cannot be read: {}", error.message))],
    };
    let chosen = given(cx, "build").and_then(|image| logs.iter().find(|log| log.image == image));
    let Some(log) = chosen.or(logs.first()) else {
        return vec![Block::Paragraph("No build has run since the manager started.".to_owned())];
    };
    let link = |other: &BuildLog| {
        let tag = other.image.rsplit(':').next().unwrap_or_default();
        let href = cx.with(&[("build", other.image.as_str()), ("period", "")]);
        let text = format!("{tag}, {}", workload_parts::ago(cx, other.started));
        Link { is_current: other.image == log.image, ..Link::new(text, href) }
    };
    let skipped = if chosen.is_some() { 0 } else { log.lines.len().saturating_sub(TAIL_LINES) };
    let note = match (skipped, log.omitted_lines) {
        (0, 0) => None,
        (0, omitted) => Some(format!("The first {omitted} lines were not kept.")),
        _ => Some(format!("These are the last {TAIL_LINES} lines. Choose a build for its whole log.")),
    };
    let lines = Vec::from_iter(log.lines.iter().skip(skipped).map(|line| workload_parts::log_line(line)));
    let mut blocks = vec![Block::Choices("Build", logs.iter().map(link).collect())];
    blocks.extend(note.map(Block::Paragraph));
    blocks.extend((!lines.is_empty()).then(|| Block::Code(lines.join("\n"))));
    blocks
}
