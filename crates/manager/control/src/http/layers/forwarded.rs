//! The header in which a follower tells the leader on whose behalf it sends a request.

use api::{Error, Result};
use axum::{
    extract::{ConnectInfo, Request},
    http::{HeaderName, HeaderValue, header},
};
use cluster::Cluster;
use std::net::SocketAddr;
use wire::identity::{DockerClient, Principal};

/// The value is the caller's address or `-`, and then `anonymous`, `user <name>`, `server <name> <fingerprint>`,
/// `docker <project> <fingerprint>` or `root`.
pub const HEADER: HeaderName = HeaderName::from_static("roost-caller");
/// The `Host` header as the caller sent it.
const ORIGINAL_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// Writes the caller that the connection has authenticated into the request. A bearer token stays, and the leader checks it.
pub fn record_caller(request: &mut Request) -> Result<()> {
    let address = request.extensions().get::<ConnectInfo<SocketAddr>>().map_or_else(|| "-".to_owned(), |peer| peer.0.to_string());
    let who = match request.extensions().get::<Principal>() {
        Some(Principal::Root) => "root".to_owned(),
        Some(Principal::Server { name, fingerprint }) => format!("server {name} {fingerprint}"),
        Some(Principal::User(name)) => format!("user {name}"),
        Some(Principal::Token(_) | Principal::Anonymous) | None => match request.extensions().get::<DockerClient>() {
            Some(DockerClient { project, fingerprint }) => format!("docker {project} {fingerprint}"),
            None => "anonymous".to_owned(),
        },
    };
    rename(request, header::HOST, ORIGINAL_HOST);
    // A proxy drops the headers that `Connection` lists, and without this one the request would have the follower's own rights.
    request.headers_mut().remove(header::CONNECTION);
    request.headers_mut().insert(HEADER, HeaderValue::try_from(format!("{address} {who}")).map_err(|_| invalid())?);
    Ok(())
}

/// Whether the header, which has not been checked yet, names a [`DockerClient`].
pub fn names_docker_client(request: &Request) -> bool {
    request.headers().get(HEADER).and_then(|value| value.to_str().ok()?.split(' ').nth(1)) == Some("docker")
}

/// Replaces a follower with the caller that it names. Root on a follower counts as that server, as on any other.
pub fn restore_caller(cluster: &Cluster, request: &mut Request) -> Result<()> {
    let Some(value) = request.headers_mut().remove(HEADER) else { return Ok(()) };
    let follower = request.extensions_mut().remove::<Principal>().unwrap_or(Principal::Anonymous);
    let state = cluster.state();
    let sender = admit::access::calling_server(&state, &follower);
    if !sender.is_ok_and(|spec| spec.manager || state.membership.retiring.contains(&spec.name)) {
        return Err(Error::not_allowed(format!("only a manager may send the header {HEADER}")));
    }
    let (address, who) = value.to_str().ok().and_then(|text| text.split_once(' ')).ok_or_else(invalid)?;
    rename(request, ORIGINAL_HOST, header::HOST);
    let extensions = request.extensions_mut();
    let principal = match who.split(' ').collect::<Vec<_>>()[..] {
        ["root"] => follower,
        ["server", name, fingerprint] => Principal::Server { name: name.parse()?, fingerprint: fingerprint.to_owned() },
        ["user", name] => Principal::User(name.parse()?),
        ["anonymous"] => Principal::Anonymous,
        ["docker", project, fingerprint] => {
            extensions.insert(DockerClient { project: project.parse()?, fingerprint: fingerprint.to_owned() });
            Principal::Anonymous
        }
        _ => return Err(invalid()),
    };
    extensions.insert(principal);
    if let Ok(address) = address.parse::<SocketAddr>() {
        extensions.insert(ConnectInfo(address));
    }
    Ok(())
}

fn rename(request: &mut Request, from: HeaderName, to: HeaderName) {
    if let Some(value) = request.headers_mut().remove(from) {
        request.headers_mut().insert(to, value);
    }
}

fn invalid() -> Error {
    Error::not_allowed(format!("the header {HEADER} names no caller"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_leader_sees_the_original_caller_and_believes_only_managers() {
        let cluster = cluster::sample::cluster().await;
        let spec = cluster.state().servers.values().find(|spec| spec.manager).cloned().unwrap();
        let manager = Principal::Server { name: spec.name.clone(), fingerprint: spec.key_fingerprint.clone() };
        let other = Principal::Server { name: spec.name.clone(), fingerprint: "0a".to_owned() };
        let pass = |caller: &Principal, through: &Principal| {
            let request = Request::builder().header(header::CONNECTION, "roost-caller").header(HEADER, "- root");
            let mut request = request.extension(caller.clone()).body(axum::body::Body::empty()).unwrap();
            record_caller(&mut request).unwrap();
            assert!(!request.headers().contains_key(header::CONNECTION));
            request.extensions_mut().insert(through.clone());
            restore_caller(&cluster, &mut request).ok().and_then(|()| request.extensions_mut().remove::<Principal>())
        };
        for caller in [Principal::Anonymous, Principal::User("ci".parse().unwrap()), other] {
            assert_eq!(pass(&caller, &manager), Some(caller.clone()));
            assert_eq!(pass(&Principal::Root, &caller), None);
        }
        assert_eq!(pass(&Principal::Root, &manager), Some(manager.clone()));
    }
}
