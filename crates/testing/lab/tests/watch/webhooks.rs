//! Tests webhooks with a mock receiver whose responses the test controls. OpenSSL verifies the signatures.

use crate::{TIMEOUT, host_command, ok, restart_manager, run_with_stdin};
use lab::{Lab, eventually, eventually_some};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpListener,
};

const VERIFY: &str = r#"key=$(echo "${0#whsec_}" | base64 -d | od -An -v -tx1 | tr -d ' \n')
openssl dgst -sha256 -mac HMAC -macopt "hexkey:$key" -binary | base64"#;

struct Receiver {
    listener: TcpListener,
    secret: String,
}

impl Receiver {
    fn add(lab: &Lab, name: &str) -> Self {
        let listener = lab.netns("s1").run(|| TcpListener::bind("127.0.0.1:0").unwrap());
        listener.set_nonblocking(true).unwrap();
        let added = ok(lab, &format!("webhook add {name} http://{}/in?token=t0 --event config", listener.local_addr().unwrap()));
        Self { listener, secret: added.text().to_owned() }
    }

    /// Accepts the next request, asserts that it is signed and concerns `name`, and responds with `status`. Returns the request's
    /// webhook id.
    #[track_caller]
    fn respond(&self, name: &str, status: u16) -> String {
        let (stream, _) = eventually_some(TIMEOUT, "a request", || self.listener.accept().ok());
        let mut reader = BufReader::new(&stream);
        let head: Vec<String> = reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        assert_eq!(head[0], "POST /in?token=t0 HTTP/1.1");
        let (headers, mut body): (BTreeMap<_, _>, _) =
            (head.iter().filter_map(|line| line.split_once(": ")).collect(), String::new());
        reader.take(headers["content-length"].parse().unwrap()).read_to_string(&mut body).unwrap();
        let (id, at) = (headers["webhook-id"], headers["webhook-timestamp"]);
        let signature = host_command(&["sh", "-c", VERIFY, &self.secret]).stdin(format!("{id}.{at}.{body}")).run().assert_code(0);
        assert_eq!(headers["webhook-signature"], format!("v1,{}", signature.text()));
        assert!(at.parse::<u64>().unwrap().abs_diff(base::env::now_millis() / 1000) < 300);
        assert_eq!(serde_json::from_str::<Value>(&body).unwrap()["data"]["name"], name);
        let answer = format!("HTTP/1.1 {status} X\r\nlocation: /other\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
        // Ignore write errors, because the manager that sent the request may have been killed.
        let _ = (&stream).write_all(answer.as_bytes());
        id.to_owned()
    }
}

#[test]
fn events_arrive_signed_and_in_order_whatever_the_receiver_does() {
    let lab = &Lab::up(1);
    let event = |name: &str| run_with_stdin(lab, &format!("config add {name}"), "x").assert_code(0);
    let status = || lab.json(&["webhook", "status"])[0].clone();
    event("before");
    let (_never_answers, ops) = (Receiver::add(lab, "stuck"), Receiver::add(lab, "ops"));
    run_with_stdin(lab, "secret add unwanted", "x").assert_code(0);
    event("a");
    event("b");
    assert_eq!(ops.respond("a", 307), ops.respond("a", 204), "a redirect is not followed, and the retry has the same id");
    let waiting = ops.respond("b", 410);
    eventually(TIMEOUT, "it is disabled", || status()["disabled"] == true);
    event("c");
    ok(lab, "secret key rotate");
    restart_manager(lab);
    eventually(TIMEOUT, "it stays disabled", || status()["disabled"] == true);
    ok(lab, "webhook set ops");
    assert_eq!(ops.respond("b", 200), waiting);
    assert_ne!(ops.respond("c", 200), waiting);
    eventually(TIMEOUT, "both are counted", || status()["delivered"] == 2);
    for (answer, code) in [(200, 0), (500, 1)] {
        let test = lab.command(&["webhook", "test", "ops"]).start();
        ops.respond("ops", answer);
        test.wait(TIMEOUT).assert_code(code);
    }
    ok(lab, "webhook delete ops stuck");
    assert!(status().is_null());
}
