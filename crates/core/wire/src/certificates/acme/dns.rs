//! Answers one DNS-01 challenge (RFC 8555, 8.4) while its order lasts. The owner of the domain delegates `_acme-challenge.<host>` to this
//! server by an NS record, so Roost needs no credentials of a DNS provider.

use futures_util::future::join_all;
use hickory_proto::{
    op::{Message, MessageType, ResponseCode},
    rr::{RData, Record, RecordType, rdata::TXT},
};
use model::{Error, Result};
use std::{convert::Infallible, net::IpAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, UdpSocket},
};

/// The maximum number of concurrent TCP connections.
const MAX_CONNECTIONS: usize = 32;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the fully qualified name of a host name's challenge.
pub fn record_name(host: &str) -> String {
    format!("_acme-challenge.{}.", host.trim_start_matches("*."))
}

/// A DNS server on port 53 of one address. Queries queue in its sockets until [`Self::serve`] is called.
pub struct Responder {
    name: String,
    udp: UdpSocket,
    tcp: TcpListener,
}

impl Responder {
    pub async fn bind(address: IpAddr, host: &str) -> Result<Self> {
        let taken = |error| Error::failed(format!("cannot answer the DNS challenge at {address}:53: {error}"));
        let (udp, tcp) = tokio::try_join!(UdpSocket::bind((address, 53)), TcpListener::bind((address, 53))).map_err(taken)?;
        Ok(Self { name: record_name(host), udp, tcp })
    }

    /// Answers queries with the challenge's TXT value, `proof`, until the future is dropped.
    pub async fn serve(&self, proof: &str) -> Infallible {
        let streams = join_all((0..MAX_CONNECTIONS).map(|_| self.serve_tcp(proof)));
        tokio::join!(self.serve_udp(proof), streams);
        std::future::pending().await
    }

    async fn serve_tcp(&self, proof: &str) {
        while let Ok((stream, _)) = self.tcp.accept().await {
            let _ = tokio::time::timeout(CONNECTION_TIMEOUT, self.serve_connection(stream, proof)).await;
        }
    }

    async fn serve_udp(&self, proof: &str) {
        let mut question = [0; 1_232];
        while let Ok((length, from)) = self.udp.recv_from(&mut question).await {
            if let Some(reply) = answer(&question[..length], &self.name, proof) {
                let _ = self.udp.send_to(&reply, from).await;
            }
        }
    }

    async fn serve_connection(&self, mut stream: TcpStream, proof: &str) -> Option<()> {
        loop {
            let mut question = vec![0; stream.read_u16().await.ok()?.into()];
            stream.read_exact(&mut question).await.ok()?;
            let reply = answer(&question, &self.name, proof)?;
            stream.write_all(&[&u16::try_from(reply.len()).ok()?.to_be_bytes()[..], &reply].concat()).await.ok()?;
        }
    }
}

/// Builds the reply to one DNS query. The name is echoed unchanged, because resolvers randomise its case and expect the same case
/// back.
fn answer(question: &[u8], name: &str, proof: &str) -> Option<Vec<u8>> {
    let asked = Message::from_vec(question).ok().filter(|asked| asked.metadata.message_type == MessageType::Query)?;
    let query = asked.queries.first()?;
    let mut reply = Message::response(asked.metadata.id, asked.metadata.op_code);
    reply.add_query(query.clone());
    reply.metadata.authoritative = query.name.to_ascii().eq_ignore_ascii_case(name);
    if !reply.metadata.authoritative {
        reply.metadata.response_code = ResponseCode::Refused;
    } else if query.query_type == RecordType::TXT {
        reply.add_answer(Record::from_rdata(query.name.clone(), 0, RData::TXT(TXT::new(vec![proof.to_owned()]))));
    }
    reply.to_vec().ok()
}
