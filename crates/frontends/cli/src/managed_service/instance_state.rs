//! The state of a web server or load balancer that has instances on several servers.

use crate::{output::message, resource};
use api::{
    Error, Name, Result,
    readiness::KEPT,
    resource::{Kind, RecordView, ResourceContainer},
    view::InstanceState,
};
use wire::client::Client;

/// Whether a service has instances on several servers.
pub fn has_several_servers(view: &RecordView) -> bool {
    view.record.spec.instance_servers().len() > 1
}

/// Fails if a running instance has not applied a change, or if no instance runs. Warns about the instances that will get the
/// change later.
pub fn confirm_change(view: &RecordView) -> Result<()> {
    let runs_somewhere = view.instances().any(|runs| runs.serves);
    let failed = view
        .instances()
        .find(|runs| runs.message.is_some() && runs.state != InstanceState::Unknown && (runs.serves || !runs_somewhere));
    if let Some(ResourceContainer { name, message: Some(why), .. }) = failed {
        return Err(Error::failed(format!("{name}: {why}")).detail(KEPT).hint(format!("see: roost why {name}")));
    }
    if view.instances().all(|runs| runs.state == InstanceState::Unknown) {
        return Err(Error::unreachable(format!("no server of {} answers: {KEPT}", view.record.name)));
    }
    for ResourceContainer { name, state, .. } in view.instances().filter(|runs| !runs.serves) {
        let why = if *state == InstanceState::Unknown {
            "its server does not answer".to_owned()
        } else {
            format!("its state is {state}")
        };
        message::note(&format!("warning: {name} gets the change later, because {why}"));
    }
    Ok(())
}

/// Returns the containers of the web server or load balancer with this name. The result is empty unless it runs on several
/// servers.
pub async fn containers_of(client: &Client, name: &str) -> Vec<Name> {
    let all = resource::fetch_all(client, &[Kind::Webserver, Kind::Lb]).await.unwrap_or_default();
    let meant = all.iter().filter(|view| view.record.name.as_str() == name && has_several_servers(view));
    meant.flat_map(RecordView::instances).map(|runs| runs.name.clone()).collect()
}
