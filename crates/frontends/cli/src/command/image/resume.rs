//! Gets the result of a build, commit or snapshot from its operation when a change of leader ends its stream.

use crate::client::operation;
use api::{Kind, Result, image::ImageProgress, path};
use futures_util::{StreamExt as _, stream};
use std::future::ready;
use wire::client::{Client, Lines};

pub type ResumedLines<'a> = stream::BoxStream<'a, Result<ImageProgress>>;

/// Appends the operation's result to its lines. A reader gets there only if the stream has ended before its last line.
pub fn resumed(client: &Client, lines: Lines<ImageProgress>) -> ResumedLines<'_> {
    let Some(id) = lines.operation.clone() else { return lines.boxed() };
    let waiting = ImageProgress::Waiting { message: format!("waiting for operation {id}") };
    let result = async move {
        let value = operation::outcome(client, &id).await?.value.unwrap_or_default();
        let path = format!("{}/{}", path::IMAGES, path::segment(value["image"].as_str().unwrap_or_default()));
        Ok(ImageProgress::Done { image: Box::new(client.get(&path).await?) })
    };
    let received = lines.filter(|line| ready(!matches!(line, Err(error) if error.kind == Kind::Unreachable)));
    received.chain(stream::iter([Ok(waiting)])).chain(stream::once(result)).boxed()
}
