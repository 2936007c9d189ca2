//! `portforward`: connects a client to ports on a pod's loopback address.

use super::upgrade;
use crate::Call;
use axum::{http::request::Parts, response::Response};
use kubeobject::failure::{Failure, Result};
use kubestream::{
    forward::{self, MAX_CONNECTIONS},
    handshake::{Framing, Purpose},
};
use service::{kubernetes::manifests::failure, workloads::instances::Entry};
use wire::Upgraded;

pub(super) fn serve(call: &Call, parts: Parts, entry: Entry) -> Result<Response> {
    let accepted = upgrade::negotiate(&parts, Purpose::PortForward)?;
    let ports = if accepted.protocol.framing == Framing::Channels { parse_ports(&call.query)? } else { Vec::new() };
    upgrade::start(call, parts, accepted, move |connection| {
        forward::serve(connection, ports, move |port| connect(entry.clone(), port))
    })
}

async fn connect(entry: Entry, port: u16) -> Result<Upgraded, String> {
    entry.connect(port).await.map_err(|error| failure(error).message)
}

fn parse_ports(query: &[(String, String)]) -> Result<Vec<u16>> {
    let texts = query.iter().filter(|(key, _)| key == "ports").flat_map(|(_, value)| value.split(','));
    let ports: Option<Vec<u16>> = texts.map(|text| text.parse::<u16>().ok().filter(|port| *port != 0)).collect();
    ports
        .filter(|ports| (1..=MAX_CONNECTIONS).contains(&ports.len()))
        .ok_or_else(|| Failure::bad_request(format!("ports must list 1 to {MAX_CONNECTIONS} numbers from 1 to 65535")))
}

#[cfg(test)]
mod tests {
    use super::parse_ports;

    #[test]
    fn ports_are_a_list_of_numbers() {
        let parse = |text: &str| parse_ports(&[("ports".to_owned(), text.to_owned())]).ok();
        assert_eq!(parse("80,443"), Some(vec![80, 443]));
        assert!(["", "0", "65536", "80,http"].into_iter().all(|text| parse(text).is_none()));
        assert!(parse_ports(&[]).is_err());
    }
}
