//! Chooses faults and injects them. Each fault ends by itself, and several may overlap.

use crate::{
    cluster::{Cluster, KillPoint},
    os::{
        self,
        network::{self, Quality},
    },
    random::Random,
};
use api::{cluster::store_key, volume::Volume};
use futures_util::future::join_all;
use std::time::Duration;
use tokio::time::sleep;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Crash,
    CrashAtCommit,
    Outage,
    Pause,
    Takeover,
    PowerCut,
    Reboot,
    Isolation,
    CutLink,
    ResetConnections,
    BadNetwork,
    ClockJump,
    FullDisk,
    PodExit,
    LeaderPowerCut,
    LeaderIsolation,
    SlowDisk,
    LostAnswer,
}

const ALL: [Fault; 14] = [
    Fault::Crash,
    Fault::CrashAtCommit,
    Fault::Outage,
    Fault::Pause,
    Fault::Takeover,
    Fault::PowerCut,
    Fault::Reboot,
    Fault::Isolation,
    Fault::CutLink,
    Fault::ResetConnections,
    Fault::BadNetwork,
    Fault::ClockJump,
    Fault::FullDisk,
    Fault::PodExit,
];
/// The further faults of a cluster with several managers.
const REPLICATED: [Fault; 4] = [Fault::LeaderPowerCut, Fault::LeaderIsolation, Fault::SlowDisk, Fault::LostAnswer];

/// Injects `count` faults that start within `period`, and waits until all have ended. Each run leaves out about half of the kinds
/// of fault, so that the others meet each other more often.
pub async fn run(cluster: &Cluster, random: &Random, count: u64, period: Duration) {
    let further = REPLICATED.into_iter().filter(|_| cluster.managers().len() > 1);
    let kinds: Vec<_> = ALL.into_iter().chain(further).filter(|_| random.chance(50)).collect();
    let faults = (0..count).filter_map(|_| random.pick(&kinds)).map(|fault| async move {
        sleep(random.millis(0..=period.as_millis() as u64)).await;
        // Most faults are short. A long one outlasts the timeouts of connections and leases.
        let length = if random.chance(20) { random.millis(5_000..=13_000) } else { random.millis(10..=2_500) };
        let server = random.within(1..=cluster.servers.len() as u64) as usize;
        let server = if matches!(fault, Fault::LeaderPowerCut | Fault::LeaderIsolation) { cluster.leader() } else { server };
        Injection { cluster, random, server, length }.inject(*fault).await;
    });
    tokio::join!(join_all(faults), lose_a_holder(cluster, random, period));
    cluster.store.cancel_kill();
    cluster.servers.iter().for_each(|server| server.power_on());
}

/// Sometimes takes away a server that holds a replicated volume, for about as long as a failover needs. Faults at random places
/// and of random lengths rarely cause one.
async fn lose_a_holder(cluster: &Cluster, random: &Random, period: Duration) {
    sleep(period + random.millis(0..=1_000)).await;
    let volumes = cluster.store.keys(store_key::VOLUMES).into_iter().filter_map(|key| cluster.store.get::<Volume>(&key));
    let holders: Vec<_> = volumes.filter(|volume| volume.replication.is_some()).filter_map(|volume| volume.holder).collect();
    // Nothing fails over while the only manager's server is away.
    let first = if cluster.managers().len() > 1 { 1 } else { 2 };
    let server = random.pick((first..=cluster.servers.len()).filter(|number| holders.contains(&cluster.server(*number).name)));
    let fault = random.pick([Fault::Isolation, Fault::Isolation, Fault::PowerCut]);
    if let Some((server, fault)) = server.zip(fault).filter(|_| random.chance(70)) {
        Injection { cluster, random, server, length: random.millis(3_000..=10_000) }.inject(fault).await;
    }
}

/// The place and duration of one fault.
struct Injection<'a> {
    cluster: &'a Cluster,
    random: &'a Random,
    server: usize,
    length: Duration,
}

impl Injection<'_> {
    async fn inject(&self, fault: Fault) {
        let (cluster, random, server) = (self.cluster, self.random, self.cluster.server(self.server));
        let leader = cluster.server(cluster.leader());
        let may_be_follower = cluster.managers().len() > 1 && server.role.runs_manager() && random.chance(50);
        let manager = if may_be_follower { &server.manager } else { &leader.manager };
        let daemon = if random.chance(50) { manager } else { &server.agent };
        let other = self.server % cluster.servers.len() + 1;
        os::note(format_args!("fault {fault:?} at {} for {:?}", server.name, self.length));
        match fault {
            Fault::Crash => daemon.crash(),
            Fault::CrashAtCommit => {
                let point = if random.chance(50) { KillPoint::Before } else { KillPoint::After };
                cluster.store.kill_manager_at(random.within(1..=4), point);
            }
            Fault::Outage => self.during(|on| if on { daemon.stop() } else { daemon.start() }).await,
            Fault::Pause => self.during(|on| if on { daemon.pause() } else { daemon.resume() }).await,
            Fault::Takeover => self.take_over().await,
            Fault::PowerCut | Fault::LeaderPowerCut => {
                self.during(|on| if on { server.power_off() } else { server.power_on() }).await
            }
            Fault::Reboot => {
                server.shut_down().await;
                sleep(self.length).await;
                server.power_on();
            }
            Fault::Isolation | Fault::LeaderIsolation => self.during(|on| cluster.set_isolated(self.server, on)).await,
            Fault::CutLink => self.during(|on| cluster.set_cut(self.server, other, on)).await,
            Fault::ResetConnections => network::reset_connections(server.machine.address, 60),
            Fault::BadNetwork => {
                let bad =
                    Quality { lost_percent: random.within(5..=60), repeated_percent: 30, jitter_millis: random.within(0..=300) };
                self.during(|on| network::set_quality(if on { bad } else { Quality::default() })).await;
            }
            Fault::ClockJump => {
                let jump = random.pick([-240_000, -20_000, -500, 500, 20_000, 3_600_000]).unwrap_or_default();
                os::note(format_args!("the clock jumps by {jump} ms"));
                self.during(|on| server.machine.set_clock_skew(if on { jump } else { 0 })).await;
            }
            Fault::FullDisk => self.during(|on| server.machine.set_disk_full(on)).await,
            Fault::SlowDisk => {
                let slow = random.millis(50..=2_000);
                self.during(|on| server.machine.set_flush_time(if on { slow } else { Duration::from_millis(1) })).await;
            }
            Fault::LostAnswer => leader.role.etcd().into_iter().for_each(|etcd| etcd.lose_next_answer()),
            Fault::PodExit => {
                let runtime = &server.fakes.runtime;
                let running = runtime.pods().into_keys().filter(|id| runtime.pid(*id).is_some());
                random.pick(running).into_iter().for_each(|id| runtime.simulate_exit(id, Some(1)));
            }
        }
    }

    /// Switches a fault on, and off again after its length.
    async fn during(&self, switch: impl Fn(bool)) {
        switch(true);
        sleep(self.length).await;
        switch(false);
    }

    /// Deposes the manager and lets it run on. It is replaced afterwards, in case it has not noticed.
    async fn take_over(&self) {
        let leader = self.cluster.server(self.cluster.leader());
        self.cluster.depose_manager().await.unwrap_or_else(os::fail);
        sleep(self.length).await;
        leader.manager.crash();
    }
}
