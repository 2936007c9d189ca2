//! Tests of an agent whose manager is replaced, or does not lead.

use super::*;
use model::cluster::managers::ManagerAddress;

/// A fake manager that serves until it is dropped.
struct Running {
    fake: Arc<FakeManager>,
    address: SocketAddr,
    scope: Scope,
}

impl Running {
    async fn start(authority: Authority, epoch: Option<u64>) -> Self {
        let fake = FakeManager::with_authority(authority).await;
        let (address, scope) = fake.serve(fake.beats.address().unwrap()).await;
        let running = Self { fake, address, scope };
        running.claim(epoch, None);
        running
    }

    fn claim(&self, epoch: Option<u64>, leader: Option<ManagerAddress>) {
        *self.fake.leadership.lock().unwrap() =
            Some(Leadership { server: testing::name("m"), incarnation: 0, epoch, leader, history: None });
    }

    fn listed(&self) -> ManagerAddress {
        ManagerAddress { server: testing::name("m"), address: self.address }
    }

    async fn wait_for_questions(&self, more: usize) {
        let wanted = self.fake.received.lock().unwrap().questions + more;
        self.fake.wait_until("questions", |heard| (heard.questions >= wanted).then_some(())).await;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.scope.stop();
    }
}

/// Starts the leader of epoch 5, whose assignment lists both managers, and a follower.
async fn two_managers() -> (Running, Running) {
    let leader = Running::start(Authority::create("test").unwrap(), Some(5)).await;
    let follower = Running::start(leader.fake.authority.clone(), None).await;
    let managers = Arc::new(vec![leader.listed(), follower.listed()]);
    leader.fake.assign(Assignment { managers, ..assignment_with(5 << 40, |_| ()) });
    (leader, follower)
}

async fn eventually(condition: impl Fn() -> bool) {
    let polling = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), polling).await.unwrap();
}

#[tokio::test]
async fn a_silent_leader_is_left_for_a_newer_one_with_a_fresh_key() {
    let (bed, (first, second)) = (TestBed::new(), two_managers().await);
    let agent = start_agent(&bed, &first.fake, first.address, true);
    let pid = first.fake.wait_for_phase(Phase::Running).await.instances[&POD_ID].pid;
    second.claim(Some(4), None);
    // The leader acknowledges one heartbeat and no more, and its session stays open.
    first.fake.beats.next().await.unwrap();
    second.wait_for_questions(3).await;
    assert!(second.fake.received.lock().unwrap().facts.is_empty(), "a lower epoch is not followed");
    second.claim(Some(6), None);
    assert_eq!(second.fake.wait_for_phase(Phase::Running).await.instances[&POD_ID].pid, pid);
    tokio::time::timeout(Duration::from_secs(10), second.fake.beats.next()).await.unwrap().unwrap();
    let keys = [&first, &second].map(|manager| manager.fake.received.lock().unwrap().keys[0].clone());
    assert_ne!(keys[0], keys[1]);
    let (file, address) = (bed.directory.path().join("leader"), second.address.to_string());
    eventually(|| std::fs::read_to_string(&file).is_ok_and(|saved| saved == address)).await;
    agent.stop();
}

#[tokio::test]
async fn a_server_without_an_assignment_finds_the_leader_through_a_follower() {
    let (bed, (leader, follower)) = (TestBed::new(), two_managers().await);
    follower.claim(None, Some(leader.listed()));
    let agent = start_agent(&bed, &leader.fake, follower.address, true);
    leader.fake.wait_for_phase(Phase::Running).await;
    agent.stop();
}

#[tokio::test]
async fn a_refusal_removes_pods_only_if_it_comes_from_the_leader() {
    let (bed, (first, _second)) = (TestBed::new(), two_managers().await);
    let agent = start_agent(&bed, &first.fake, first.address, true);
    first.fake.wait_for_phase(Phase::Running).await;
    first.scope.stop();
    first.scope.clone().join().await.unwrap();
    first.claim(Some(4), None);
    first.fake.refuse.store(true, std::sync::atomic::Ordering::Relaxed);
    let (_, restarted) = first.fake.serve(first.address).await;
    tokio::time::sleep(REJECTION_GRACE + RECONNECT_BACKOFF.1 * 2).await;
    assert_eq!(bed.runtime.pods().len(), 1);
    first.claim(Some(6), None);
    eventually(|| bed.runtime.pods().is_empty()).await;
    agent.stop();
    restarted.stop();
}

#[tokio::test]
async fn an_outage_lasts_until_the_first_assignment_of_a_session() {
    let (bed, manager) = (TestBed::new(), Running::start(Authority::create("test").unwrap(), Some(1)).await);
    let (agent, options) = (bed.agent().await, agent_options(&bed, &manager.fake, manager.address, false));
    let location = Arc::new(ManagerLocation::new(options.server.clone(), options.identity.clone(), manager.address).unwrap());
    let (contact, began) = (Arc::new(Contact::new()), base::env::timer());
    let callback = Callback { api: options.listen, scope: agent.scope.clone() };
    let session = Session { options, engine: agent.engine.clone(), manager: location, contact: Arc::clone(&contact), callback };
    agent.scope.component("session", session.run());
    for _ in 0..4 {
        tokio::time::timeout(Duration::from_secs(10), manager.fake.beats.next()).await.unwrap().unwrap();
    }
    assert!(began.elapsed() <= contact.silence(), "neither the open session nor acknowledgements count as contact");
    let sent = base::env::timer();
    manager.fake.assign(assignment_with(1, |_| ()));
    manager.fake.wait_for_phase(Phase::Running).await;
    assert!(contact.silence() <= sent.elapsed());
    agent.scope.stop();
}
