//! The logs of containers, and the parameters that those of services share.

use crate::{
    call::{Call, now},
    lookup,
    reply::{self, Output, Reply},
};
use api::{
    Error, Result,
    stream::LogLine,
    view::{ContainerDetail, ContainerView},
};
use dockermap::{container::engine_view::is_running, output::LogFormat};
use wire::client::{Client, Lines};

/// Returns the query for Roost's API, without the question mark.
pub fn query(call: &Call) -> Result<String> {
    let follow = call.flag("follow") && until(call)?.is_none_or(|until| until > now());
    let since = call.time("since")?.map(|since| format!("&since={}", since.0));
    // Docker reads anything but a count as "all".
    let tail = call.number::<u32>("tail").ok().flatten().map(|count| format!("&tail={count}"));
    Ok(format!("follow={follow}{}{}", since.unwrap_or_default(), tail.unwrap_or_default()))
}

fn until(call: &Call) -> Result<Option<api::Timestamp>> {
    Ok(call.time("until")?.filter(|until| until.0 > 0))
}

pub fn format(call: &Call, terminal: bool) -> Result<LogFormat> {
    let (stdout, stderr) = (call.flag("stdout"), call.flag("stderr"));
    if !stdout && !stderr {
        return Err(Error::usage("choose at least one stream with the parameters stdout and stderr"));
    }
    Ok(LogFormat { stdout, stderr, terminal, timestamps: call.flag("timestamps"), until: until(call)? })
}

pub fn has_terminal(detail: &ContainerDetail) -> bool {
    detail.template.containers.first().is_some_and(|main| main.terminal)
}

pub async fn open(client: &Client, view: &ContainerView, query: &str) -> Result<Lines<LogLine>> {
    let instance = view.id.filter(|_| view.job.is_some()).map(|id| format!("&instance={id}")).unwrap_or_default();
    client.get_lines(&format!("{}/logs?{query}{instance}", lookup::path(view))).await
}

pub async fn copy(mut lines: Lines<LogLine>, format: LogFormat, output: &Output) -> Result<()> {
    while let Some(line) = lines.next().await {
        if let Some(bytes) = format.line(&line?, "") {
            output.send(bytes).await?;
        }
    }
    Ok(())
}

pub async fn of_container(call: Call) -> Reply {
    let found = lookup::find(call.client(), &call.target).await?;
    let (format, mut query) = (format(&call, has_terminal(&found))?, query(&call)?);
    if !is_running(&found.view) {
        query = query.replace("follow=true", "follow=false");
    }
    let lines = open(call.client(), &found.view, &query).await?;
    let left = format.until.filter(|until| *until > now()).map(|until| until.since(now()).duration());
    reply::streamed(format.content_type(call.version), |output| async move {
        tokio::time::timeout(left.unwrap_or(std::time::Duration::MAX), copy(lines, format, &output)).await.unwrap_or(Ok(()))
    })
}
