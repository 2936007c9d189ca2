//! Tests that changes lose no request, and that a guard tells a bad version from a good one.

use super::{Source, change, cluster, history, page};
use lab::{Lab, OUTSIDE, RequestLoop, Requests, Rng, command_line::words};
use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

/// Sends one POST on a connection, and returns the status. The connection is kept unless the response says otherwise.
fn post(kept: &mut Option<TcpStream>, to: SocketAddr, host: &str) -> io::Result<String> {
    // As every client does, this one notices a connection that was closed while it was idle.
    let is_open = |stream: &TcpStream| {
        stream.set_nonblocking(true).is_ok()
            && stream.peek(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    };
    let stream = kept.take().filter(is_open).map_or_else(|| TcpStream::connect(to), Ok)?;
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    (&stream).write_all(format!("POST /cgi-bin/page HTTP/1.1\r\nHost: {host}\r\nContent-Length: 1\r\n\r\nx").as_bytes())?;
    let (mut reader, mut head) = (BufReader::new(&stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
    reader.read_exact(&mut vec![0; length.ok_or_else(|| io::Error::other(head.clone()))?])?;
    *kept = (!head.contains("Connection: close")).then_some(stream);
    Ok(head[9..12].to_owned())
}

/// Starts a client that keeps its connection, and pauses for up to `pause` milliseconds between its requests.
fn client(lab: &Lab, host: &'static str, seed: u64, pause: u64) -> RequestLoop {
    let (to, mut kept, mut random) = (SocketAddr::from((lab.address("s1"), 80)), None, Rng(seed));
    Requests::start_with(&lab.netns(OUTSIDE), move |_| {
        std::thread::sleep(Duration::from_millis(random.next_below(pause)));
        match post(&mut kept, to, host).map_err(|error| format!("{host}: {error}"))? {
            status if status == "200" => Ok(Some(status)),
            status => Err(format!("{host}: {status}")),
        }
    })
}

#[test]
#[ignore = "long: makes 20 changes under load"]
fn twenty_changes_lose_no_request_on_either_site() {
    let lab = &cluster(2, &[]);
    let [shop, blog] = ["shop", "blog"].map(|name| Source::new(lab, name));
    shop.commit("0 $API_KEY");
    shop.push("shop", "main -o url=http://shop.test -o env=API_KEY=0");
    blog.commit("0");
    blog.push("blog", "main -o url=http://blog.test -o volume=/uploads");
    lab.sandbox(&words("slow s1 --delay 100ms")).run().assert_code(0);
    let clients: Vec<_> =
        (1..=24).map(|seed| client(lab, ["shop.test", "blog.test"][usize::from(seed % 2 == 0)], seed, 2_000)).collect();
    for round in 1..=4 {
        shop.commit(&format!("{round} $API_KEY"));
        shop.push("shop", "main");
        change(lab, &format!("autopilot --name shop -e API_KEY={round} -y"));
        assert_eq!(page(lab, "shop.test"), format!("{round} {round}"));
        change(lab, "stack undo shop");
        assert_eq!(page(lab, "shop.test"), format!("{round} 0"));
        change(lab, &format!("autopilot --name shop --min {0} --max {0} -y", [1, 3][round % 2]));
        blog.commit(&round.to_string());
        blog.push("blog", "main");
        assert_eq!(page(lab, "blog.test"), round.to_string());
    }
    clients.into_iter().for_each(|client| client.stop().assert_none_lost(20));
}

#[test]
#[ignore = "long: makes 22 guarded deployments under load"]
fn a_guard_rolls_back_a_version_that_fails_a_fifth_of_its_requests_and_no_good_one() {
    let lab = &cluster(1, &[]);
    let source = Source::new(lab, "shop");
    let failing = |version: &str, one_in: u32| format!("text={version}; [ $((RANDOM % {one_in})) != 0 ] || status='500 Failed'");
    source.commit_script(&failing("0", 200));
    source.push("shop", "main -o url=http://shop.test -o max=1 -o guard=10s");
    let _clients: Vec<_> = (1..=4).map(|seed| client(lab, "shop.test", seed, 60)).collect();
    for version in 1..=20 {
        source.commit_script(&failing(&version.to_string(), 200));
        source.push("shop", "main");
    }
    source.commit_script(&failing("bad", 5));
    source.refused("shop", "main -o guard=1m", "requests with a 5xx status");
    let failed = history(lab, "shop").into_iter().filter(|revision| revision.error.is_some());
    assert_eq!(failed.map(|revision| revision.number).collect::<Vec<_>>(), [22]);
    assert!((0..50).all(|_| page(lab, "shop.test") != "bad"));
}

#[test]
#[ignore = "long: deploys twice"]
fn scaling_and_deploying_do_not_reload_the_web_server() {
    let lab = &cluster(1, &[]);
    let source = Source::new(lab, "shop");
    source.commit("one");
    source.push("shop", "main -o url=http://shop.test");
    let workers =
        || lab.ok(&["exec", "nginx1", "--", "sh", "-c", "grep -ls '^PPid:.1$' /proc/[0-9]*/status | xargs grep -l nginx"]).stdout;
    let before = workers();
    change(lab, "autopilot --name shop --min 3 -y");
    source.commit("two");
    source.push("shop", "main");
    assert_eq!(page(lab, "shop.test"), "two");
    assert_eq!(workers(), before);
}
