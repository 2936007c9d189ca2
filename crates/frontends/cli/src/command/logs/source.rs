//! An open log stream, and the merging of several.

use api::{Error, InstanceId, Name, Timestamp, stream::LogLine};
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream, Peekable},
};
use std::{pin::Pin, sync::Arc};

/// What a log stream yields.
pub enum Item {
    /// A line of the container or instance with this name. A job's line also has its instance's id and server.
    Line { name: Arc<str>, origin: Option<(InstanceId, Name)>, line: LogLine },
    /// A part of the log cannot be read, and the rest follows.
    Warning(String),
    /// The stream of the container or job with this name has broken off.
    Failed(Arc<str>, Error),
}

/// The open log of one container, or of jobs.
pub struct Source {
    /// The containers and instances whose lines are expected.
    pub names: Vec<Arc<str>>,
    pub items: BoxStream<'static, Item>,
}

/// Merges sources in the order of their lines' times, or in the order of arrival if they are followed.
pub fn merge(sources: Vec<Source>, follow: bool) -> BoxStream<'static, Item> {
    let streams = sources.into_iter().map(|source| source.items);
    if follow {
        return stream::select_all(streams).boxed();
    }
    let oldest = async |mut heads: Vec<Peekable<BoxStream<'static, Item>>>| {
        let mut first: Option<(Timestamp, usize)> = None;
        for (at, items) in heads.iter_mut().enumerate() {
            let Some(item) = Pin::new(items).peek().await else { continue };
            let time = if let Item::Line { line, .. } = item { line.at } else { Timestamp(0) };
            if first.is_none_or(|(least, _)| time < least) {
                first = Some((time, at));
            }
        }
        let item = heads.get_mut(first?.1)?.next().await?;
        Some((item, heads))
    };
    stream::unfold(streams.map(|items| items.peekable()).collect(), oldest).boxed()
}
