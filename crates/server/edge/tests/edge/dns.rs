//! Tests the DNS server over loopback sockets, with hand-built queries and with `dig`.

use base::supervise::Scope;
use driver::NameDemand;
use edge::dns::{DnsServer, Options, Upstreams};
use hickory_proto::{
    op::{Edns, Message, MessageType, OpCode, Query, ResponseCode},
    rr::{Name, RData, RecordType},
};
use model::assignment::NameTable;
use std::{
    collections::BTreeSet,
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    process::Command,
    sync::Arc,
    time::Duration,
};

fn table(entries: &[(&str, &[[u8; 4]])]) -> Arc<NameTable> {
    let names =
        entries.iter().map(|(name, list)| ((*name).to_owned(), list.iter().map(|a| Ipv4Addr::from(*a)).collect::<Vec<_>>()));
    Arc::new(NameTable { names: names.collect(), ..NameTable::default() })
}

fn range() -> ipnet::Ipv4Net {
    "10.88.0.0/16".parse().unwrap()
}

/// Starts a DNS server for `domain` with this name table, on a free port of 127.0.0.1.
async fn serve(scope: &Scope, domain: &str, upstreams: Upstreams, names: Arc<NameTable>) -> (DnsServer, SocketAddr) {
    let addresses = vec!["127.0.0.1:0".parse().unwrap()];
    let options = Options { addresses, domain: domain.into(), range: range(), upstreams };
    let server = DnsServer::bind(options, Arc::default(), scope).await.unwrap();
    server.set_names(names);
    let at = server.addresses()[0];
    (server, at)
}

fn question(name: &str, kind: RecordType) -> Message {
    let mut message = Message::new(4711, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message
}

/// Sends a query over UDP and returns the reply. Asserts that the reply repeats the question, because the C library ignores
/// replies that do not.
async fn send_query(at: SocketAddr, message: &Message) -> Message {
    let (bytes, asked) = (message.to_vec().unwrap(), message.queries.clone());
    let reply = Scope::blocking(move || {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(8))).unwrap();
        socket.send_to(&bytes, at).unwrap();
        let mut buffer = [0; 4096];
        let length = socket.recv(&mut buffer).unwrap();
        Message::from_vec(&buffer[..length]).unwrap()
    });
    let reply = reply.await.unwrap();
    assert_eq!(
        reply.queries.iter().map(ToString::to_string).collect::<Vec<_>>(),
        asked.iter().map(ToString::to_string).collect::<Vec<_>>()
    );
    reply
}

fn addresses(message: &Message) -> Vec<Ipv4Addr> {
    message.answers.iter().map(|record| if let RData::A(a) = &record.data { a.0 } else { panic!("{record}") }).collect()
}

async fn dig(at: SocketAddr, arguments: &'static [&'static str]) -> String {
    Scope::blocking(move || {
        let mut command = Command::new("dig");
        command.arg(format!("@{}", at.ip())).args(["-p", &at.port().to_string(), "+tries=1", "+time=5"]).args(arguments);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    })
    .await
    .unwrap()
}

#[tokio::test]
async fn all_addresses_are_returned_in_round_robin_order() {
    let scope = Scope::new();
    let names = table(&[("web", &[[10, 88, 1, 2], [10, 88, 2, 2], [10, 88, 3, 2]]), ("c1", &[[10, 88, 1, 9]])]);
    let (server, at) = serve(&scope, "internal", Upstreams::Fixed(vec![]), names).await;
    let mut firsts = BTreeSet::new();
    for _ in 0..3 {
        let answer = send_query(at, &question("WEB.internal.", RecordType::A)).await;
        let all = addresses(&answer);
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), 3);
        assert!(answer.metadata.id == 4711 && answer.metadata.authoritative && answer.answers.iter().all(|r| r.ttl == 1));
        firsts.insert(all[0]);
    }
    assert_eq!(firsts.len(), 3);
    // A new table replaces the old one completely, so names that it lacks no longer resolve.
    server.set_names(table(&[("c2", &[[10, 88, 1, 10]])]));
    assert_eq!(send_query(at, &question("c1.internal.", RecordType::A)).await.metadata.response_code, ResponseCode::NXDomain);
    assert_eq!(addresses(&send_query(at, &question("c2.internal.", RecordType::A)).await), [Ipv4Addr::new(10, 88, 1, 10)]);
    scope.stop();
    scope.join().await.unwrap();
}

#[tokio::test]
async fn dig_gets_address_pointer_and_negative_answers() {
    let scope = Scope::new();
    let names = table(&[("web", &[[10, 88, 1, 2], [10, 88, 2, 2]]), ("web-1.web", &[[10, 88, 1, 2]])]);
    let (_server, at) = serve(&scope, "internal", Upstreams::Fixed(vec![]), names).await;
    assert_eq!(dig(at, &["+short", "web-1.web.internal"]).await, "10.88.1.2\n");
    assert_eq!(dig(at, &["+short", "web.internal"]).await.lines().count(), 2);
    assert_eq!(dig(at, &["+short", "-x", "10.88.1.2"]).await, "web-1.web.internal.\n");
    let nothing = dig(at, &["web.internal", "AAAA"]).await;
    assert!(
        nothing.contains("status: NOERROR") && nothing.contains("ANSWER: 0, AUTHORITY: 1") && nothing.contains("SOA"),
        "{nothing}"
    );
    let unknown = dig(at, &["nobody.internal"]).await;
    assert!(unknown.contains("status: NXDOMAIN") && unknown.contains("SOA"), "{unknown}");
    assert!(dig(at, &["-x", "10.88.7.7"]).await.contains("status: NXDOMAIN"));
    assert!(dig(at, &["example.org"]).await.contains("status: REFUSED"));
    assert!(dig(at, &["+edns=1", "+noednsneg", "web.internal"]).await.contains("status: BADVERS"));
    scope.stop();
}

#[tokio::test]
async fn a_hundred_addresses_are_truncated_over_udp_and_complete_over_tcp() {
    let scope = Scope::new();
    let many: Vec<[u8; 4]> = (0..100).map(|i| [10, 88, 1, i]).collect();
    let (_server, at) = serve(&scope, "internal", Upstreams::Fixed(vec![]), table(&[("web", &many)])).await;
    let cut = send_query(at, &question("web.internal.", RecordType::A)).await;
    assert!(cut.metadata.truncation && (20..100).contains(&cut.answers.len()));
    let mut with_edns = question("web.internal.", RecordType::A);
    with_edns.set_edns(Edns::new().set_max_payload(4096).clone());
    let longer = send_query(at, &with_edns).await;
    assert!(longer.metadata.truncation && longer.answers.len() > cut.answers.len() && longer.edns.is_some());
    // `dig` retries over TCP when the UDP reply is truncated.
    let whole = dig(at, &["+short", "web.internal"]).await;
    assert_eq!(whole.lines().collect::<BTreeSet<_>>().len(), 100);
    assert_eq!(dig(at, &["+short", "+tcp", "+keepopen", "web.internal"]).await.lines().count(), 100);
    scope.stop();
}

#[tokio::test]
async fn other_names_are_forwarded_to_each_resolver_in_turn() {
    let scope = Scope::new();
    let many: Vec<[u8; 4]> = (0..100).map(|i| [192, 0, 2, i]).collect();
    let (_other, other) =
        serve(&scope, "example", Upstreams::Fixed(vec![]), table(&[("www", &[[192, 0, 2, 1]]), ("many", &many)])).await;
    // The first resolver's port is closed, the second resolver refuses the query, and the third has the name.
    let silent: SocketAddr = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let (_refusing, refusing) = serve(&scope, "elsewhere", Upstreams::Fixed(vec![]), table(&[])).await;
    let (_server, at) =
        serve(&scope, "internal", Upstreams::Fixed(vec![silent, refusing, other]), table(&[("c1", &[[10, 88, 1, 2]])])).await;
    let answer = send_query(at, &question("www.example.", RecordType::A)).await;
    assert_eq!((addresses(&answer), answer.metadata.id), (vec![Ipv4Addr::new(192, 0, 2, 1)], 4711));
    assert_eq!(addresses(&send_query(at, &question("c1.internal.", RecordType::A)).await), [Ipv4Addr::new(10, 88, 1, 2)]);
    assert!(dig(at, &["nobody.example"]).await.contains("status: NXDOMAIN"));
    assert_eq!(dig(at, &["+short", "many.example"]).await.lines().count(), 100);
    assert_eq!(send_query(at, &question("www.unknown.", RecordType::A)).await.metadata.response_code, ResponseCode::Refused);
    scope.stop();
}

#[tokio::test]
async fn unresponsive_resolvers_cause_only_short_delays() {
    let scope = Scope::new();
    // These sockets receive queries and never reply.
    let [first, second] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    let silent = [&first, &second].map(|socket| socket.local_addr().unwrap());
    let names = table(&[("www", &[[192, 0, 2, 1]]), ("c1", &[[10, 88, 1, 2]])]);
    let (_other, other) = serve(&scope, "example", Upstreams::Fixed(vec![]), Arc::clone(&names)).await;
    let (_server, at) = serve(&scope, "internal", Upstreams::Fixed(vec![silent[0], silent[1], other]), Arc::clone(&names)).await;
    for name in ["www.example.", "WWW.Example."] {
        assert_eq!(addresses(&send_query(at, &question(name, RecordType::A)).await), [Ipv4Addr::new(192, 0, 2, 1)]);
    }
    let (_alone, alone) = serve(&scope, "internal", Upstreams::Fixed(silent.to_vec()), names).await;
    let code =
        |name: &'static str| async move { send_query(alone, &question(name, RecordType::AAAA)).await.metadata.response_code };
    for _ in 0..3 {
        assert_eq!(code("www.example.").await, ResponseCode::ServFail);
    }
    // All resolvers now count as unresponsive. With the full timeout, five more queries would take nine seconds.
    let begun = base::env::instant();
    for _ in 0..5 {
        assert_eq!(code("www.example.").await, ResponseCode::ServFail);
    }
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
    // A single-label name either resolves in the cluster or gets `NXDOMAIN`.
    assert_eq!([code("c1.").await, code("nobody.").await], [ResponseCode::NoError, ResponseCode::NXDomain]);
    scope.stop();
}

#[tokio::test]
async fn the_resolver_file_is_reloaded_and_own_addresses_are_skipped() {
    let scope = Scope::new();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("resolv.conf");
    fs::write(&file, "search example\n").unwrap();
    let addresses = vec!["127.0.77.1:53".parse().unwrap()];
    let options = Options { addresses, domain: "internal".into(), range: range(), upstreams: Upstreams::File(file.clone()) };
    let server = DnsServer::bind(options, Arc::default(), &scope).await.unwrap();
    let other = Options {
        addresses: vec!["127.0.77.2:53".parse().unwrap()],
        domain: "example".into(),
        range: range(),
        upstreams: Upstreams::Fixed(vec![]),
    };
    let other = DnsServer::bind(other, Arc::default(), &scope).await.unwrap();
    other.set_names(table(&[("www", &[[192, 0, 2, 1]])]));
    let at = server.addresses()[0];
    let code = || async { send_query(at, &question("www.example.", RecordType::A)).await.metadata.response_code };
    assert_eq!(code().await, ResponseCode::Refused);
    // Before a name table is set, cluster names get `SERVFAIL` rather than `NXDOMAIN`.
    assert_eq!(send_query(at, &question("c1.internal.", RecordType::A)).await.metadata.response_code, ResponseCode::ServFail);
    fs::write(&file, "nameserver 127.0.77.1\n").unwrap();
    tokio::time::sleep(Duration::from_millis(1100)).await;
    assert_eq!(code().await, ResponseCode::Refused);
    fs::write(&file, "nameserver 127.0.77.1\nnameserver 127.0.77.2\n").unwrap();
    tokio::time::sleep(Duration::from_millis(1100)).await;
    assert_eq!(code().await, ResponseCode::NoError);
    scope.stop();
}

#[tokio::test]
async fn binding_accepts_an_unassigned_address_but_not_one_in_use() {
    let scope = Scope::new();
    let options = |addresses: Vec<SocketAddr>, domain: &str| Options {
        addresses,
        domain: domain.into(),
        range: range(),
        upstreams: Upstreams::Fixed(vec![]),
    };
    let bind = |address: &str| DnsServer::bind(options(vec![address.parse().unwrap()], "internal"), Arc::default(), &scope);
    let absent = bind("192.0.2.77:5300").await.unwrap();
    assert_eq!(absent.addresses()[0].ip(), IpAddr::from([192, 0, 2, 77]));
    let first = bind("127.0.0.1:0").await.unwrap();
    let error = bind(&first.addresses()[0].to_string()).await.err().unwrap();
    assert!(error.to_string().starts_with(&format!("cannot serve names at {}: ", first.addresses()[0])), "{error}");
    assert!(DnsServer::bind(options(vec![], "in..ternal"), Arc::default(), &scope).await.is_err());
    scope.stop();
    scope.clone().join().await.unwrap();
    // Ending the scope closed the sockets, so the address can be bound again.
    bind(&first.addresses()[0].to_string()).await.unwrap();
}

#[tokio::test]
async fn a_slow_resolver_does_not_delay_local_answers() {
    let scope = Scope::new();
    let slow = UdpSocket::bind("127.0.0.1:0").unwrap();
    let upstreams = Upstreams::Fixed(vec![slow.local_addr().unwrap()]);
    let (_server, at) = serve(&scope, "internal", upstreams, table(&[("c1", &[[10, 88, 1, 2]])])).await;
    let waiting = UdpSocket::bind("127.0.0.1:0").unwrap();
    let bytes = question("slow.example.", RecordType::A).to_vec().unwrap();
    // Send more queries than may be in flight, in bursts that fit into the socket's buffer.
    for _ in 0..12 {
        (0..50).for_each(|_| assert!(waiting.send_to(&bytes, at).is_ok()));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let start = base::env::instant();
    let rounds = 2000;
    let rate = Scope::blocking(move || {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        socket.connect(at).unwrap();
        let bytes = question("c1.internal.", RecordType::A).to_vec().unwrap();
        let mut buffer = [0; 512];
        let begun = base::env::instant();
        for _ in 0..rounds / 20 {
            (0..20).for_each(|_| assert!(socket.send(&bytes).is_ok()));
            (0..20).for_each(|_| assert!(socket.recv(&mut buffer).is_ok()));
        }
        f64::from(rounds) / begun.elapsed().as_secs_f64()
    });
    eprintln!("{:.0} answers a second (unoptimised build)", rate.await.unwrap());
    assert!(start.elapsed() < Duration::from_secs(4));
    // Queries above the in-flight limit get `SERVFAIL` at once, and the others when they time out.
    let codes = Scope::blocking(move || {
        waiting.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let mut buffer = [0; 512];
        let code = |length: usize, buffer: &[u8]| Message::from_vec(&buffer[..length]).unwrap().metadata.response_code;
        (0..600).map(|_| waiting.recv(&mut buffer).map(|length| code(length, &buffer)).unwrap()).collect::<Vec<_>>()
    });
    assert_eq!(codes.await.unwrap(), vec![ResponseCode::ServFail; 600]);
    scope.stop();
}

fn partial(covered: &[&str], entries: &[(&str, &[[u8; 4]])]) -> Arc<NameTable> {
    let covered = Some(covered.iter().map(|key| (*key).to_owned()).collect());
    Arc::new(NameTable { covered, ..NameTable::clone(&table(entries)) })
}

/// Starts a server whose partial table covers only `c1`. Its upstream resolver knows `shop.app`.
async fn serve_partial(scope: &Scope) -> (DnsServer, SocketAddr, Arc<NameDemand>) {
    let (_, upstream) = serve(scope, "app", Upstreams::Fixed(vec![]), table(&[("shop", &[[192, 0, 2, 1]])])).await;
    let (addresses, demand) = (vec!["127.0.0.1:0".parse().unwrap()], Arc::<NameDemand>::default());
    let options = Options { addresses, domain: "internal".into(), range: range(), upstreams: Upstreams::Fixed(vec![upstream]) };
    let server = DnsServer::bind(options, Arc::clone(&demand), scope).await.unwrap();
    server.set_names(partial(&["c1"], &[("c1", &[[10, 88, 1, 9]])]));
    let at = server.addresses()[0];
    (server, at, demand)
}

async fn response_code(at: SocketAddr, name: &str) -> ResponseCode {
    send_query(at, &question(name, RecordType::A)).await.metadata.response_code
}

#[tokio::test]
async fn a_held_query_is_answered_when_the_table_covers_its_key() {
    let scope = Scope::new();
    let (server, at, demand) = serve_partial(&scope).await;
    let (asked, mut changes) = (Arc::clone(&demand), demand.changed.listen());
    scope.job(async move {
        while changes.changed().await.is_ok() {
            // A table that does not cover the key yet must not end the wait.
            server.set_names(partial(&[], &[]));
            tokio::task::yield_now().await;
            let keys = asked.keys();
            let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
            let known = [("web", "web"), ("tasks.web", "tasks.web"), ("10.88.1.2", "web-11.web")];
            let entries = known.iter().filter(|(key, _)| keys.contains(key)).map(|(_, name)| (*name, &[[10, 88, 1, 2]][..]));
            server.set_names(partial(&keys, &entries.collect::<Vec<_>>()));
        }
    });
    assert_eq!(dig(at, &["+short", "web.internal"]).await, "10.88.1.2\n");
    assert_eq!(dig(at, &["+short", "+tcp", "tasks.web.internal"]).await, "10.88.1.2\n");
    assert_eq!(dig(at, &["+short", "-x", "10.88.1.2"]).await, "web-11.web.internal.\n");
    assert_eq!(dig(at, &["+short", "shop.app"]).await, "192.0.2.1\n");
    assert_eq!(response_code(at, "nope.internal.").await, ResponseCode::NXDomain);
    assert_eq!(demand.keys(), ["10.88.1.2", "nope", "shop", "tasks.web", "web"]);
    scope.stop();
}

#[tokio::test]
async fn without_the_manager_uncovered_names_fail_and_all_others_resolve() {
    use ResponseCode::{NXDomain, NoError, ServFail};
    let scope = Scope::new();
    let (_server, at, demand) = serve_partial(&scope).await;
    for is_outage_known in [false, true] {
        let begun = base::env::instant();
        let names = ["web.internal.", "web.app.", "shop.app.", "shop.app.internal.", "c1.internal."];
        let codes = futures_util::future::join_all(names.map(|name| response_code(at, name))).await;
        assert_eq!(codes, [ServFail, ServFail, NoError, NXDomain, NoError]);
        assert_eq!(begun.elapsed() < Duration::from_millis(1500), is_outage_known);
        demand.set_outage_check(|| true);
    }
    assert_eq!(dig(at, &["+tcp", "web.internal", "web.app"]).await.matches("status: SERVFAIL").count(), 2);
    scope.stop();
}

#[tokio::test]
async fn each_client_of_a_burst_gets_its_own_reply_and_a_stopped_server_frees_its_port() {
    let scope = Scope::new();
    let (_server, at) = serve(&scope, "internal", Upstreams::Fixed(vec![]), table(&[("c1", &[[10, 88, 1, 9]])])).await;
    // The server's thread starts at the next `await`, so it finds full batches, in which every other datagram gets no reply.
    let send = |n| {
        let (client, query) = (UdpSocket::bind("127.0.0.1:0").unwrap(), question(&format!("c{n}.internal."), RecordType::A));
        client.set_read_timeout(Some(Duration::from_secs(8))).unwrap();
        client.send_to(&[], at).unwrap();
        client.send_to(&query.to_vec().unwrap(), at).unwrap();
        (client, query)
    };
    for (client, query) in (0..40).map(send).collect::<Vec<_>>() {
        let (alone, mut buffer) = (send_query(at, &query).await, [0; 512]);
        let length = client.recv(&mut buffer).unwrap();
        assert_eq!(Message::from_vec(&buffer[..length]).unwrap(), alone);
    }
    scope.stop();
    scope.join().await.unwrap();
    UdpSocket::bind(at).unwrap();
}
