//! Tests of the simulated operating system, without a cluster.

use base::{
    env,
    supervise::{Scope, block_for},
};
use sim::os::{self, Machine, Process, network};
use std::{
    cell::Cell,
    collections::HashSet,
    io::ErrorKind,
    net::{Ipv4Addr, TcpListener},
    rc::Rc,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::sleep,
};

const SECOND: Duration = Duration::from_secs(1);

fn run<T: Send>(seed: u64, scenario: impl AsyncFnOnce() -> T + Send) -> T {
    let (result, trace) = os::simulate(seed, scenario).unwrap();
    assert_eq!(trace.failures, Vec::<String>::new());
    result
}

#[test]
fn all_randomness_follows_the_seed() {
    let draw = |seed| {
        run(seed, async || {
            let order: Vec<u8> = (0..20).collect::<HashSet<_>>().into_iter().collect();
            (env::seed(), order, wire::identity::signing_request().unwrap())
        })
    };
    let (first, other) = (draw(1), draw(2));
    assert_eq!(first, draw(1));
    assert!(first.0 != other.0 && first.1 != other.1 && first.2 != other.2);
}

#[test]
fn blocking_work_waits_in_simulated_time() {
    run(0, async || {
        let (began, wall, steady) = (env::instant(), env::now_millis(), env::steady_millis());
        Scope::blocking(|| block_for(3_600 * SECOND)).await.unwrap();
        os::current().machine.set_clock_skew(-60_000);
        let seconds = [began.elapsed().as_secs(), (env::now_millis() - wall) / 1_000, (env::steady_millis() - steady) / 1_000];
        assert_eq!(seconds, [3_600, 3_540, 3_600]);
    });
}

#[test]
fn a_paused_process_continues_and_a_killed_one_does_not() {
    run(0, async || {
        let (process, ticks) = (Process::new("counter", &Machine::new(Ipv4Addr::new(192, 0, 2, 1))), Rc::new(Cell::new(0)));
        let counted = Rc::clone(&ticks);
        process.spawn(async move {
            loop {
                counted.set(counted.get() + 1);
                sleep(SECOND).await;
            }
        });
        let mut seen = Vec::new();
        for action in [Process::resume, Process::pause, Process::resume, Process::kill] {
            action(&process);
            sleep(SECOND * 5 / 2).await;
            seen.push(ticks.get());
        }
        assert_eq!(seen, [3, 3, 6, 6]);
    });
}

#[test]
fn data_waits_during_a_short_partition_and_a_long_one_ends_the_connection() {
    run(0, async || {
        let (near, far) = (os::current().machine.address, Ipv4Addr::new(192, 0, 2, 1));
        network::set_powered(far, true);
        Process::new("echo", &Machine::new(far)).spawn(async move {
            let (stream, _) = wire::server::bind((far, 7).into()).await.unwrap().accept().await.unwrap();
            let (mut reader, mut writer) = tokio::io::split(stream);
            tokio::io::copy(&mut reader, &mut writer).await.ok();
        });
        assert_eq!(wire::transport::connect((far, 8).into()).await.err().unwrap().kind(), ErrorKind::ConnectionRefused);
        let mut stream = wire::transport::connect((far, 7).into()).await.unwrap();
        network::set_cut(near, far, true);
        stream.write_u8(42).await.unwrap();
        assert!(tokio::time::timeout(5 * SECOND, stream.read_u8()).await.is_err());
        network::heal();
        assert_eq!(stream.read_u8().await.unwrap(), 42);
        network::set_cut(near, far, true);
        assert_eq!(stream.read_u8().await.unwrap_err().kind(), ErrorKind::TimedOut);
    });
}

#[test]
fn no_real_ip_socket_can_be_opened() {
    let kind = run(0, async || TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap_err().kind());
    assert_eq!(kind, ErrorKind::NetworkUnreachable);
}

#[test]
fn a_busy_loop_fails_the_run() {
    let ((), trace) = os::simulate(0, async || {
        Process::new("spinner", &os::current().machine).spawn(async {
            loop {
                tokio::task::yield_now().await;
            }
        });
        sleep(SECOND).await;
    })
    .unwrap();
    assert!(trace.failures[0].ends_with("the process is in a busy loop"), "{trace:?}");
}
