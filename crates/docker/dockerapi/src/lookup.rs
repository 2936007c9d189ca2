//! Finds and follows containers by Docker's ids and names.

use api::{
    Error, Result,
    cluster::event::Event,
    path::{self, segment},
    plan::Wanted,
    view::{ContainerDetail, ContainerView},
};
use dockermap::identifier;
use wire::client::{Client, Lines};

/// How many of a container's latest events are searched for its exit code.
const RECENT_EVENTS: usize = 20;
/// The exit code of a program that was killed.
const KILLED: i32 = 137;

async fn list(client: &Client, selection: &str) -> Result<Vec<ContainerDetail>> {
    let mut all: Vec<ContainerDetail> = client.get_list(&format!("{}?detail=true{selection}", path::CONTAINERS)).await?;
    all.retain(|one| one.view.id.is_some());
    Ok(all)
}

/// Returns the containers and instances that have a server.
pub async fn all(client: &Client) -> Result<Vec<ContainerDetail>> {
    list(client, "").await
}

/// Finds a container by its id, else by its name, else by the start of its id.
pub async fn find(client: &Client, text: &str) -> Result<ContainerDetail> {
    let (text, is_id) = (text.trim_start_matches('/'), identifier::is_prefix(text));
    if !(is_id && text.len() == identifier::LENGTH)
        && let Some(named) = find_by_name(client, text).await?
    {
        return Ok(named);
    }
    let mut found = if is_id { list(client, &format!("&docker_id={text}")).await? } else { Vec::new() };
    if found.len() > 1 {
        return Err(Error::usage(format!("the ids of {} containers start with {text}: give more digits", found.len())));
    }
    found.pop().ok_or_else(|| Error::not_found(format!("No such container: {text}")))
}

async fn find_by_name(client: &Client, text: &str) -> Result<Option<ContainerDetail>> {
    if let Some((_, task)) = text.rsplit_once('.').filter(|(_, task)| identifier::split_task(task).is_some())
        && let Some(found) = list(client, &format!("&docker_id={task:.12}")).await?.pop()
        && identifier::container_name(&found.view) == text
    {
        return Ok(Some(found));
    }
    let Ok(name) = identifier::to_name("container", text) else { return Ok(None) };
    let instance = text.rsplit_once('-').filter(|(job, slot)| job.parse::<api::Name>().is_ok() && slot.parse::<u32>().is_ok());
    let instance = instance.map(|(job, slot)| format!(",{job}%2F{slot}")).unwrap_or_default();
    let mut found = list(client, &format!("&names={name}{instance}")).await?;
    // Roost's name works too, because it is the container's host name.
    found.retain(|one| identifier::container_name(&one.view) == text || one.view.name == text);
    Ok(found.into_iter().max_by_key(|one| (one.view.job.is_none(), one.view.wanted == Some(Wanted::Run))))
}

/// Like [`find`], for a request that Roost's API would pass on to the successor of an instance that is being replaced.
pub async fn find_current(client: &Client, text: &str) -> Result<ContainerDetail> {
    let found = find(client, text).await?;
    if found.view.job.is_some() && client.get::<ContainerView>(&path(&found.view)).await?.id != found.view.id {
        return Err(Error::conflict(format!(
            "container {text} is part of an upgrade, and another one serves as {}",
            found.view.name
        )));
    }
    Ok(found)
}

/// Returns a container's path in Roost's API.
pub fn path(view: &ContainerView) -> String {
    format!("{}/{}", path::CONTAINERS, segment(&view.name))
}

/// Returns the exit code of a container that has ended. If it was removed before a watch showed the code, the event log has it.
pub async fn exit_code(client: &Client, last: &ContainerView) -> Result<i32> {
    if let Some(code) = last.exit_code.filter(|_| last.pid.is_none()) {
        return Ok(code);
    }
    let recent = format!("{}?kind=container&name={}&tail={RECENT_EVENTS}", path::EVENTS, segment(&last.name));
    let events: Vec<Event> = client.get(&recent).await?;
    let mut own = events.iter().rev().filter_map(|event| event.instance).filter(|instance| Some(instance.id) == last.id);
    Ok(own.find_map(|instance| instance.exit_code).unwrap_or(KILLED))
}

/// Follows the state of one container, also across a change of its name.
pub struct Watch {
    pub lines: Lines<Vec<ContainerView>>,
    /// The latest state that the container's server has reported.
    pub last: ContainerView,
}

impl Watch {
    pub async fn open(client: &Client, view: &ContainerView) -> Result<Self> {
        let path = format!("{}?watch=true&docker_id={}", path::CONTAINERS, identifier::of_container(view));
        Ok(Self { lines: client.get_lines(&path).await?, last: view.clone() })
    }

    /// Waits until a condition holds, and returns false if the container is gone before that.
    pub async fn until(&mut self, holds: &(dyn Fn(&ContainerView) -> bool + Sync)) -> Result<bool> {
        loop {
            let line = self.lines.next().await.ok_or_else(|| Error::unreachable("the manager has stopped"))?;
            let Some(view) = line?.pop() else { return Ok(false) };
            let is_reached = holds(&view);
            if view.phase.is_some() || is_reached {
                self.last = view;
            }
            if is_reached {
                return Ok(true);
            }
        }
    }
}
