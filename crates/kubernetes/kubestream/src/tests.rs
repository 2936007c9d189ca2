//! Tests of whole sessions over connections in memory.

use crate::{
    Connection,
    command::{self, Input, Options, Output},
    forward,
    handshake::{Framing, Protocol, Purpose, negotiate},
    spdy::{self, Decoder, Event},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use std::{cell::Cell, collections::BTreeMap, future::ready, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex, split},
    sync::mpsc::Receiver,
    time::timeout,
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{Message, protocol::Role},
};

const PIPES: Options = Options { stdin: true, stdout: true, stderr: false, tty: false };

async fn connect(framing: Framing, version: usize) -> (DuplexStream, Connection) {
    let (client, server) = duplex(4096);
    (client, Connection::new(server, Protocol { framing, version }).await)
}

async fn echo(mut inputs: Receiver<Input>, output: Output) -> Result<i32, String> {
    loop {
        match inputs.recv().await {
            Some(Input::Data(bytes)) => output.stdout(&bytes).await,
            Some(Input::Resize(size)) => output.stdout(format!("{}x{}", size.width, size.height).as_bytes()).await,
            Some(Input::End) | None => return Ok(7),
        }
    }
}

/// Sends frames, and returns the content of each stream once stream 1, the error stream, has finished.
async fn exchange(client: DuplexStream, frames: Vec<Bytes>) -> BTreeMap<u32, Vec<u8>> {
    let ((mut from, mut to), request) = (split(client), frames.concat());
    let read = async {
        let (mut decoder, mut streams, mut buffer) = (Decoder::default(), BTreeMap::<u32, Vec<u8>>::new(), [0; 4096]);
        loop {
            match decoder.next_event().unwrap() {
                Some(Event::Finish(1)) => return streams,
                Some(Event::Data(id, bytes)) => streams.entry(id).or_default().extend_from_slice(&bytes),
                Some(_) => {}
                None => {
                    let length = from.read(&mut buffer).await.unwrap();
                    assert_ne!(length, 0);
                    decoder.push(&buffer[..length]);
                }
            }
        }
    };
    tokio::join!(read, to.write_all(&request)).0
}

fn open(types: &[&str]) -> Vec<Bytes> {
    (1..).step_by(2).zip(types).map(|(id, name)| spdy::open(id, &[["streamType", *name], ["port", "80"]])).collect()
}

#[test]
fn the_handshake_matches_the_example_of_rfc_6455() {
    let header = |name: &str| match name {
        "upgrade" => "websocket".to_owned(),
        "sec-websocket-key" => "dGhlIHNhbXBsZSBub25jZQ==".to_owned(),
        "sec-websocket-version" => "13".to_owned(),
        _ => "v9.channel.k8s.io, v4.channel.k8s.io".to_owned(),
    };
    let accepted = negotiate(Purpose::Command, header).unwrap();
    assert_eq!(accepted.protocol, Protocol { framing: Framing::Channels, version: 4 });
    assert!(accepted.headers.contains(&("sec-websocket-accept", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=".to_owned())));
    assert!(negotiate(Purpose::Command, |_| String::new()).is_err());
}

#[test]
fn frames_recorded_from_kubectl_are_decoded() {
    let recorded = "gAMAAQAAAD0AAAABAAAAAAAAePnjxqfCAiU6SPlbBEqrTBYGDAwMnEWQ2MoEpWJGA3A6LClKTcyFFjWsqaCIAAAAAP//\
                    gAMAAQAAABoAAAADAAAAAAAAgmpFlQKVQomEDAQAAAD//w==";
    let mut decoder = Decoder::default();
    decoder.push(&STANDARD.decode(recorded).unwrap());
    for (id, kind) in [(1, "error"), (3, "data")] {
        let headers =
            [("port", "80"), ("requestid", "0"), ("streamtype", kind)].map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(decoder.next_event().unwrap(), Some(Event::Open(id, headers.into())));
    }
    decoder.push(&[0x80, 3, 0, 1, 0, 0xff, 0xff, 0xff]);
    assert!(decoder.next_event().is_err(), "a large control frame is refused before it arrives");
}

#[tokio::test(start_paused = true)]
async fn every_version_over_spdy_carries_data_and_the_exit_code() {
    for version in 1..=5 {
        let ((client, server), data) = (connect(Framing::Spdy, version).await, vec![b'x'; 1 << 20]);
        let frames = [open(&["error", "stdin", "stdout"]), vec![spdy::ping(1), spdy::data(3, &data), spdy::finish(3)]].concat();
        let (streams, ()) = tokio::join!(exchange(client, frames), command::serve(server, PIPES, echo));
        assert!(streams[&5] == data);
        let status = String::from_utf8_lossy(&streams[&1]);
        assert!(status.contains("exit code: 7"));
        assert_eq!(status.contains("NonZeroExitCode"), version >= 4);
    }
}

#[tokio::test(start_paused = true)]
async fn channels_carry_text_sizes_and_the_end_of_input() {
    let (client, server) = connect(Framing::Channels, 5).await;
    let talk = async move {
        let mut socket = WebSocketStream::from_raw_socket(client, Role::Client, None).await;
        for text in ["\x04{\"Width\":100,", "\x04\"Height\":30}\n", "\0hello"] {
            socket.send(Message::text(text)).await.unwrap();
        }
        socket.send(Message::binary(vec![255_u8, 0])).await.unwrap();
        for start in ["\x01", "\x01100x30", "\x01hello", "\x03{"] {
            assert!(socket.next().await.unwrap().unwrap().into_data().starts_with(start.as_bytes()), "{start:?}");
        }
        assert!(socket.next().await.unwrap().unwrap().is_close());
    };
    tokio::join!(talk, command::serve(server, Options { tty: true, ..PIPES }, echo));
}

#[tokio::test(start_paused = true)]
async fn unread_input_stops_the_client_and_its_disconnection_is_noticed() {
    let (mut client, server) = connect(Framing::Spdy, 4).await;
    let talk = async move {
        client.write_all(&open(&["error", "stdin", "stdout"]).concat()).await.unwrap();
        assert!(timeout(Duration::from_secs(10), client.write_all(&spdy::data(3, &vec![0; 1 << 20]))).await.is_err());
    };
    let session = command::serve(server, PIPES, |inputs, _| async move {
        let _unread = inputs;
        std::future::pending::<Result<i32, String>>().await
    });
    tokio::join!(talk, timeout(Duration::from_secs(20), session)).1.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_connection_answers_after_a_half_close() {
    let ((client, server), (near, mut far)) = (connect(Framing::Spdy, 1).await, duplex(4096));
    let (near, data) = (Cell::new(Some(near)), vec![b'x'; 1 << 20]);
    let program = async move {
        let mut request = Vec::new();
        far.read_to_end(&mut request).await.unwrap();
        far.write_all(&request).await.unwrap();
    };
    let frames = [open(&["error", "data"]), vec![spdy::finish(1), spdy::data(3, &data), spdy::finish(3)]].concat();
    let session = forward::serve(server, Vec::new(), |_| ready(near.take().ok_or_else(String::new)));
    let (streams, (), ()) = tokio::join!(exchange(client, frames), session, program);
    assert!(streams == BTreeMap::from([(3, data)]));
}

#[tokio::test(start_paused = true)]
async fn a_refused_port_is_reported_on_its_error_channel() {
    let (client, server) = connect(Framing::Channels, 4).await;
    let talk = async move {
        let mut socket = WebSocketStream::from_raw_socket(client, Role::Client, None).await;
        for expected in ["\0P\0", "\x01P\0", "\x01error forwarding port 80: refused"] {
            assert_eq!(socket.next().await.unwrap().unwrap().into_data(), expected);
        }
        assert!(socket.next().await.unwrap().unwrap().is_close());
    };
    tokio::join!(talk, forward::serve(server, vec![80], |_| ready(Err::<DuplexStream, _>("refused".to_owned()))));
}
