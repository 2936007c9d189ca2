//! Joins a machine to the cluster as `roost join` does.

use super::server::{self, Hardware, Server};
use crate::os::{Machine, Process};
use api::{
    Error, Result, path,
    view::{JoinRequest, JoinResponse},
};
use http::Method;
use wire::{
    client::Client,
    identity::{self, Identity},
    join_token::JoinToken,
};

/// Joins a machine with a token. Returns its server, and the first three bytes of the addresses of its pods. With `picks_subnet`
/// the machine asks for the subnet that has its number.
pub(super) async fn present(token: &str, hardware: Hardware, picks_subnet: bool) -> Result<(Server, [u8; 3])> {
    let (token, (csr, key), number) = (token.parse::<JoinToken>()?, identity::signing_request()?, hardware.number);
    let manager = token.address;
    let request = JoinRequest {
        secret: token.secret.clone(),
        name: hardware.name.clone(),
        address: Some(server::address(number).into()),
        subnet: picks_subnet
            .then(|| format!("10.0.{number}.0/24").parse())
            .transpose()
            .map_err(|_| Error::failed("the subnet is invalid"))?,
        csr,
        worker: false,
        facts: hardware.facts.clone(),
        labels: Default::default(),
    };
    // The request comes from the server's own address, or the manager would conclude that the server is behind a router.
    let joiner = Process::new("join", &Machine::new(server::address(number)));
    let answer: JoinResponse =
        joiner.run(async move { Client::join(&token)?.send(Method::POST, path::JOIN, &request).await }).await?;
    let [a, b, c, _] = answer.server.subnet.network().octets();
    let identity = Identity { certificate: answer.certificate, key, authority: answer.authority };
    Ok((Server::new(Hardware { name: answer.server.name, ..hardware }, identity, manager), [a, b, c]))
}
