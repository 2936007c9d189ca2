//! Tests backends that send 1xx responses before the final one, behind every kind of HTTP proxy.

use crate::{TIMEOUT, certificate, cluster, curl, ok};
use lab::{Lab, eventually};
use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    time::Duration,
};

const HINTS: &str = "HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\n\r\n";
const PROCESSING: &str = "HTTP/1.1 102 Processing\r\n\r\n";
const FINAL: &str = "HTTP/1.1 404 Not Found\r\nX-Final: yes\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n";
const PATHS: [&str; 8] = ["apart", "together", "several", "split", "large", "bare", "continue", "plain"];

/// Returns the mock backend's response for `path`, split into the packets in which it is sent.
fn packets(path: &str) -> Vec<String> {
    let all = |parts: &[&str]| parts.iter().map(ToString::to_string).collect();
    match path {
        "apart" => all(&[HINTS, FINAL]),
        "together" => vec![[HINTS, FINAL].concat()],
        "several" => all(&[PROCESSING, &[HINTS, PROCESSING, HINTS].concat(), FINAL]),
        "split" => {
            [PROCESSING, HINTS, FINAL].concat().as_bytes().chunks(11).map(|part| String::from_utf8_lossy(part).into()).collect()
        }
        "large" => vec![HINTS.replace("a.css", &"a".repeat(7000)).repeat(5) + FINAL],
        "bare" => all(&["HTTP/1.1 103\n\n", FINAL]),
        "continue" => all(&["HTTP/1.1 100 Continue\r\n\r\n", FINAL]),
        "flood" => vec![PROCESSING.repeat(10_001) + FINAL],
        "upgrade" => {
            all(&[HINTS, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n", PROCESSING])
        }
        _ => all(&[FINAL]),
    }
}

/// Serves the requests of one keep-alive connection.
fn serve_connection(mut stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    loop {
        let head: Vec<String> = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let Some(path) = head.first().and_then(|line| line.split(['/', ' ']).nth(2)) else { return Ok(()) };
        let length = head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        io::copy(&mut reader.by_ref().take(length.unwrap_or(0)), &mut io::sink())?;
        for packet in packets(path) {
            stream.write_all(packet.as_bytes())?;
            // Pause so that TCP does not merge the packets.
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// Requests every path with GET and then with POST, and asserts that each final response arrives.
#[track_caller]
fn final_responses_arrive(lab: &Lab, flags: &str, url: &str) {
    let ask = |more: &str, path: &str| curl(lab, &format!("-k --connect-to ::10.200.0.1: {flags} {more} {url}/{path}"));
    eventually(TIMEOUT, url, || ask("", "plain") == "ok");
    for method in ["", "-d body"] {
        let answers = ask(&format!("{method} -w :%{{http_code}}:%header{{x-final}},"), &format!("{{{}}}", PATHS.join(",")));
        assert_eq!(answers, "ok:404:yes,".repeat(PATHS.len()), "{flags} {method} {url}");
    }
}

/// Checks that a WebSocket handshake succeeds after early hints, and that later bytes are not parsed as HTTP.
fn upgrades_still_work(lab: &Lab) {
    let mut stream = lab.netns(lab::OUTSIDE).run(|| TcpStream::connect("10.200.0.1:80")).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
        .write_all(b"GET /upgrade HTTP/1.1\r\nHost: plain.example\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
        .unwrap();
    let statuses = BufReader::new(stream).lines().map(Result::unwrap).filter(|line| line.starts_with("HTTP/"));
    assert_eq!(statuses.take(2).collect::<Vec<_>>(), ["HTTP/1.1 101 Switching Protocols", PROCESSING.trim_end()]);
}

#[test]
#[ignore = "long: builds two images from packages"]
fn the_final_response_arrives_after_interim_ones() {
    let lab = &cluster(1, &["nginx", "haproxy"]);
    ok(lab, "run -d --name app --network-alias alias --stop-timeout 0 tiny /bin/sleep 900");
    let listener = lab.container_netns("s1", &["/bin/sleep", "900"]).run(|| TcpListener::bind("0.0.0.0:80")).unwrap();
    std::thread::spawn(move || {
        listener.incoming().flatten().for_each(|stream| drop(std::thread::spawn(move || serve_connection(&stream))))
    });
    let address = lab.container("app").address.unwrap();
    let [certificate, key] = certificate(lab, "lb", "DNS:lb.example");
    for line in [
        "webserver add s1 -n ws".to_owned(),
        format!("site add ws plain.example {address}:80"),
        "site add ws secure.example app.app:80 -s".to_owned(),
        // Nginx passes each request for this backend to a local relay server, which resolves the name.
        "site add ws named.example alias.internal:80".to_owned(),
        "lb add nginx s1 -n ng -u lb.example -b app.app:80 -p 8001:80".to_owned(),
        format!("lb add haproxy s1 -n ha -b app.app:80 -c {certificate} -k {key} -p 8443:443"),
    ] {
        ok(lab, &line);
    }
    final_responses_arrive(lab, "", "http://named.example");
    final_responses_arrive(lab, "", "http://plain.example");
    final_responses_arrive(lab, "", "http://lb.example:8001");
    for version in ["--http1.1", "--http2"] {
        final_responses_arrive(lab, version, "https://secure.example");
        final_responses_arrive(lab, version, "https://lb.example:8443");
    }
    upgrades_still_work(lab);
    assert!(curl(lab, "--connect-to ::10.200.0.1: plain.example/flood").contains("502"));
}
