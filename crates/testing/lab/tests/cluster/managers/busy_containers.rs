//! Tests that busy containers cannot starve the managers.

use super::{
    failover::worker_epoch,
    fixture::{Cluster, MANAGERS},
};
use lab::is_long;
use std::time::Duration;

const WRITE_INTERVAL: Duration = Duration::from_millis(100);

#[test]
#[ignore = "long: keeps every core busy, for five minutes with ROOST_LONG=1"]
fn fifty_busy_containers_cause_no_election_and_no_refused_write() {
    let cluster = Cluster::up(4);
    cluster.wait_until_tolerates("s1", 1);
    let (leader, epoch) = (cluster.leader(&MANAGERS), worker_epoch(&cluster));
    let add = lab::command_line::words("job add tiny 50 --name busy --stop-timeout 0 -- /bin/sh -c");
    cluster.lab.ok(&[&add[..], &["while :; do :; done"]].concat());
    let instances = cluster.instances("s1", "busy");
    assert_eq!(instances.len(), 50);

    let (began, duration) = (base::env::instant(), Duration::from_secs(if is_long() { 300 } else { 15 }));
    let (mut writes, mut slowest) = (0, Duration::ZERO);
    for manager in MANAGERS.iter().cycle().take_while(|_| began.elapsed() < duration) {
        let sent = base::env::instant();
        let response = cluster.socket(manager).write("counter", writes + 1, Some(writes));
        assert!(
            response.as_ref().is_some_and(|response| response.status == 200),
            "write {writes} through {manager}: {response:?}"
        );
        (writes, slowest) = (writes + 1, slowest.max(sent.elapsed()));
        std::thread::sleep(WRITE_INTERVAL);
    }
    eprintln!("{writes} writes in {duration:?}, of which the slowest took {slowest:.0?}");
    assert_eq!((cluster.leader(&MANAGERS), worker_epoch(&cluster)), (leader, epoch));
    assert_eq!(cluster.instances("s1", "busy"), instances);
}
