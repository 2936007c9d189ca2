//! Copies files from and to containers.

use crate::{
    call::Call,
    lookup,
    reply::{self, Reply, TAR},
};
use api::{
    Error, Result, Timestamp,
    path::segment,
    stream::{ChangeKind, FRAME_MAX, FileChange},
};
use axum::{
    body::Body,
    http::{Method, StatusCode},
    response::IntoResponse as _,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use std::{io::Cursor, path::Path};
use tokio::io::AsyncReadExt as _;
use tokio_util::io::ReaderStream;

/// How much of an archive is read to find its first entry, whose extended attributes come before it.
const HEAD_BYTES: u64 = 128 << 10;
/// The bits for a directory and for a symbolic link in a file mode of Go.
const GO_DIRECTORY: u32 = 1 << 31;
const GO_LINK: u32 = 1 << 27;

async fn route(call: &Call, action: &str) -> Result<String> {
    Ok(format!("{}/{action}", lookup::path(&lookup::find_current(call.client(), &call.target).await?.view)))
}

fn requested_path(call: &Call) -> Result<String> {
    let path = call.text("path").ok_or_else(|| Error::usage("the parameter path is missing"))?;
    Ok(format!("/{}", path.trim_start_matches('/')))
}

/// Describes the first entry of an archive, which is the file at `path`.
fn stat(head: &[u8], path: &Path) -> Option<Value> {
    let mut archive = tar::Archive::new(head);
    let entry = archive.entries().ok()?.next()?.ok()?;
    let (header, kind) = (entry.header(), entry.header().entry_type());
    let target = entry.link_name().ok()?.filter(|_| kind.is_symlink()).map(|target| path.with_file_name("").join(target));
    let kind = if kind.is_dir() { GO_DIRECTORY } else { target.as_ref().map_or(0, |_| GO_LINK) };
    Some(json!({
        "name": path.file_name().unwrap_or(path.as_os_str()).to_string_lossy(),
        "size": entry.size(),
        "mode": kind | header.mode().ok()? & 0o777,
        "mtime": dockermap::time::format(Timestamp(header.mtime().ok()?.saturating_mul(1000))),
        "linkTarget": target.unwrap_or_default().to_string_lossy(),
    }))
}

pub async fn download(call: Call) -> Reply {
    let path = requested_path(&call)?;
    let contents = if path.ends_with("/.") { "&contents=true" } else { "" };
    let route = route(&call, &format!("archive?path={}{contents}", segment(&path))).await?;
    let (mut archive, mut head) = (call.client().download(&route).await?, Vec::new());
    let read = (&mut archive).take(HEAD_BYTES).read_to_end(&mut head).await;
    let stat =
        read.ok().and_then(|_| stat(&head, Path::new(&path))).ok_or_else(|| Error::failed(format!("{path} cannot be read")))?;
    let headers = [("x-docker-container-path-stat", STANDARD.encode(stat.to_string())), ("content-type", TAR.to_owned())];
    let whole = Body::from_stream(ReaderStream::with_capacity(Cursor::new(head).chain(archive), FRAME_MAX));
    Ok((headers, if call.parts.method == Method::HEAD { Body::empty() } else { whole }).into_response())
}

pub async fn upload(call: Call) -> Reply {
    let route = route(&call, &format!("archive?path={}", segment(&requested_path(&call)?))).await?;
    call.client().put_stream(&route, call.take_reader()).await.and(reply::empty(StatusCode::OK))
}

pub async fn export(call: Call) -> Reply {
    let archive = call.client().download(&route(&call, "archive?path=/&own=true").await?).await?;
    Ok(([("content-type", TAR)], Body::from_stream(ReaderStream::with_capacity(archive, FRAME_MAX))).into_response())
}

pub async fn changes(call: Call) -> Reply {
    let changes: Vec<FileChange> = call.client().get_list(&route(&call, "diff").await?).await?;
    let number = |kind| match kind {
        ChangeKind::Changed => 0,
        ChangeKind::Added => 1,
        ChangeKind::Deleted => 2,
    };
    reply::ok(&changes.into_iter().map(|one| json!({ "Path": one.path, "Kind": number(one.kind) })).collect())
}
