//! The commands: one file for each noun or family of verbs.

pub mod apps;
pub mod backup;
pub mod build;
pub mod chain;
pub mod commit;
pub mod config;
pub mod container;
pub mod context;
pub mod db;
pub mod endpoint;
pub mod events;
mod exists;
pub mod files;
pub mod foreground;
pub mod get;
pub mod getting;
pub mod hosts;
pub mod https;
pub mod image;
pub mod inspect;
mod instance_state;
mod instances;
pub mod ip;
pub mod job;
pub mod keyring;
pub mod lb;
pub mod list;
pub mod login;
pub mod logs;
pub mod making;
pub mod managed;
pub mod network;
pub mod noun;
pub mod own;
pub mod pool;
pub mod proxy;
pub mod prune;
pub mod ps;
pub mod publish;
pub mod put;
pub mod registry;
pub mod rule;
pub mod run;
pub mod secret;
pub mod server;
pub mod service;
pub mod share;
mod shared;
pub mod show;
pub mod site;
pub mod start;
pub mod stats;
pub mod stream;
pub mod subject;
pub mod system;
pub mod template;
pub mod token;
pub mod transfer;
pub mod versions;
pub mod vip;
pub mod volume;
pub mod wait;
pub mod webhook;
pub mod webserver;

use crate::input::read_error;
use api::{Result, view::ChangeSummary};
use http::Method;
use wire::client::Client;

/// Exit code when a dry run would change something.
const WOULD_CHANGE: u8 = 2;

/// Where a change is asked for.
struct Route<'a> {
    method: Method,
    path: &'a str,
}

impl<'a> Route<'a> {
    const fn post(path: &'a str) -> Self {
        Self { method: Method::POST, path }
    }

    const fn put(path: &'a str) -> Self {
        Self { method: Method::PUT, path }
    }

    const fn patch(path: &'a str) -> Self {
        Self { method: Method::PATCH, path }
    }

    const fn delete(path: &'a str) -> Self {
        Self { method: Method::DELETE, path }
    }
}

/// Asks what a change would do, and says it; the exit code of the dry run.
async fn send_dry_run<B: serde::Serialize + Sync>(client: &Client, Route { method, path }: Route<'_>, body: &B) -> Result<u8> {
    let mark = if path.contains('?') { '&' } else { '?' };
    print_dry_run(&client.send(method, &format!("{path}{mark}dry_run=true"), body).await?)
}

/// Makes a change that is true once names and routes have followed, or only says what it would do; its exit code.
async fn apply_change<B: serde::Serialize + Sync>(client: &Client, to: Route<'_>, body: &B, dry_run: bool) -> Result<u8> {
    if dry_run {
        return send_dry_run(client, to, body).await;
    }
    if !client.send::<_, ChangeSummary>(to.method, to.path, body).await?.unchanged {
        crate::progress::wait_for_routes(client).await;
    }
    Ok(0)
}

/// Says what would be done that only its doing could judge.
fn print_planned_action(line: &str) -> Result<u8> {
    crate::output::print(&format!("{line}\n"))?;
    Ok(WOULD_CHANGE)
}

/// Says what a dry run would change; its exit code.
fn print_dry_run(changed: &ChangeSummary) -> Result<u8> {
    let text: String = changed.summary.iter().map(|line| format!("{line}\n")).collect();
    crate::output::print(&text)?;
    Ok(if changed.unchanged { 0 } else { WOULD_CHANGE })
}
