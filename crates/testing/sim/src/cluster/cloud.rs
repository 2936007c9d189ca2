//! A simulated cloud, which is the provider of every fleet and floating IP. Its machines run real agents, and it can misbehave.
//!
//! It fails the run if it is asked for a machine that has no stored record, or to delete a server of the cluster.

use super::{
    joining,
    programs::Programs,
    routing::Routing,
    server::{self, Hardware, Server},
    store::DurableStore,
};
use crate::os::{self, Machine, Process};
use api::{
    Bytes, Cpu, Kind, Name, Span,
    cluster::{
        install::cloud_init::token_in,
        server::{ServerFacts, ServerSpec},
        store_key,
    },
    resource::fleet::{
        FleetState, Phase,
        protocol::{AssignRequest, CreateRequest, FLOATING_IP, MachineKind, Offer, ProviderMachine, USER_DATA},
    },
};
use control::provider::{Answer, Caller, Failure, Providers};
use serde_json::{Value, json};
use std::{
    cell::{Cell, OnceCell, RefCell},
    collections::BTreeSet,
    rc::{Rc, Weak},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::oneshot, time::sleep};

/// The kinds of machine, each with its cores, its memory in GiB and its price. A server reports 1 GiB less, as real ones do.
const KINDS: [(&str, u32, u64, f64); 2] = [("small", 8, 32, 1.0), ("large", 16, 64, 3.0)];
/// The boot time that the cloud states, in seconds.
const BOOT_S: u64 = 2;
/// The last bytes of the addresses of the cloud's machines. The cloud itself has the next one.
const NUMBERS: std::ops::RangeInclusive<u8> = 60..=250;
/// How often a new machine tries to join while the manager is unreachable.
const JOIN_ATTEMPTS: usize = 5;
/// The name of the one provider that does not exist.
const MISSING: &str = "missing";

thread_local! {
    /// The run's cloud, for the manager's handle, which cannot hold an `Rc`.
    static CLOUD: RefCell<Weak<Cloud>> = const { RefCell::new(Weak::new()) };
}

/// How the cloud misbehaves. Each number without a unit is the percentage of the calls that are affected.
#[derive(Clone, Copy, Debug, Default)]
pub struct CloudFaults {
    /// A call takes up to three seconds before it has any effect.
    pub slow: u64,
    /// `create` never answers.
    pub hangs: u64,
    /// `create` is refused for the moment.
    pub out_of_quota: u64,
    /// The machine never joins.
    pub never_joins: u64,
    /// `create` makes two machines, and `list` returns each machine twice.
    pub duplicates: u64,
    /// `create` fails although it makes the machine, at once or some seconds later. The error quotes the join token.
    pub crashes: u64,
    /// `delete` or `list` fails.
    pub fails: u64,
    /// A kind of which no machine can be created.
    pub sold_out: Option<&'static str>,
}

/// One machine of the cloud.
pub struct CloudMachine {
    pub listed: ProviderMachine,
    /// Whether the machine came into being when its fleet had stopped waiting for it.
    is_late: bool,
    is_deleted: Cell<bool>,
    /// The server, once the machine has joined.
    pub server: OnceCell<Server>,
}

/// The cloud's machines and faults.
pub struct Cloud {
    pub faults: Cell<CloudFaults>,
    pub routing: Routing,
    machines: RefCell<Vec<Rc<CloudMachine>>>,
    /// The most differently named machines that existed at once, without the late ones.
    peak: Cell<usize>,
    /// The kind of each `create`, with its time.
    requests: RefCell<Vec<(String, Duration)>>,
    next_number: Cell<u8>,
    process: Rc<Process>,
    programs: Rc<Programs>,
    store: Rc<DurableStore>,
}

fn happens(percent: u64) -> bool {
    percent > 0 && os::choose(|random| random.chance(percent))
}

impl Cloud {
    pub(super) fn start(store: &Rc<DurableStore>, programs: &Rc<Programs>) -> Rc<Self> {
        let process = Process::new("cloud", &Machine::new(server::address(NUMBERS.end() + 1)));
        let (faults, routing, machines, peak, requests) = Default::default();
        let (next_number, programs, store) = (Cell::new(*NUMBERS.start()), Rc::clone(programs), Rc::clone(store));
        let cloud = Rc::new(Self { faults, routing, machines, peak, requests, next_number, process, programs, store });
        CLOUD.set(Rc::downgrade(&cloud));
        cloud
    }

    /// Returns the machines that exist, the oldest first.
    pub fn machines(&self) -> Vec<Rc<CloudMachine>> {
        self.machines.borrow().clone()
    }

    /// Returns the most machines that existed at once. Duplicates, and machines that appeared after their request had been given
    /// up, are not counted, because no fleet can prevent them.
    pub fn peak(&self) -> usize {
        self.peak.get()
    }

    /// Returns the kind and the time of every request for a machine.
    pub fn requests(&self) -> Vec<(String, Duration)> {
        self.requests.borrow().clone()
    }

    /// Adds a machine that has the cluster's label, and that no fleet has asked for. It never joins.
    pub fn add_stranger(&self, name: &str) {
        self.add(name, KINDS[0].0);
    }

    /// Deletes a machine, as its owner might in the cloud's console.
    pub fn destroy(&self, id: &str) {
        for machine in self.machines().iter().filter(|machine| machine.listed.id == id) {
            os::note(format_args!("machine {id} ({}) is deleted", machine.listed.name));
            machine.is_deleted.set(true);
            machine.server.get().into_iter().for_each(Server::power_off);
        }
        self.machines.borrow_mut().retain(|machine| machine.listed.id != id);
    }

    fn phase_of(&self, name: &str) -> Option<Phase> {
        let mut fleets = self.store.keys(store_key::FLEETS).into_iter().filter_map(|key| self.store.get::<FleetState>(&key));
        fleets.find_map(|fleet| Some(fleet.machines.get(name)?.phase))
    }

    async fn delay(&self) {
        let longest = if happens(self.faults.get().slow) { 3_000 } else { 50 };
        sleep(os::choose(|random| random.millis(10..=longest))).await;
    }

    fn add(&self, name: &str, kind: &str) -> (Rc<CloudMachine>, u8) {
        let number = self.next_number.get();
        if !NUMBERS.contains(&number) {
            os::fail("the cloud has been asked for more machines than it has addresses");
        }
        self.next_number.set(number.saturating_add(1));
        os::note(format_args!("machine {number} ({name}) is created"));
        let addresses = vec![server::address(number).to_string()];
        let listed = ProviderMachine { id: number.to_string(), name: name.to_owned(), kind: kind.to_owned(), addresses };
        let is_late = !self.phase_of(name).is_some_and(Phase::is_pending);
        let machine = Rc::new(CloudMachine { listed, is_late, is_deleted: Cell::new(false), server: OnceCell::new() });
        self.machines.borrow_mut().push(Rc::clone(&machine));
        let all = self.machines();
        let names: BTreeSet<&str> = all.iter().filter(|one| !one.is_late).map(|one| one.listed.name.as_str()).collect();
        self.peak.set(self.peak.get().max(names.len()));
        (machine, number)
    }

    /// Creates a machine, which boots and presents the token of its user data.
    fn launch(self: &Rc<Self>, request: &CreateRequest) -> ProviderMachine {
        let (machine, number) = self.add(request.name.as_str(), &request.kind);
        let (listed, token) = (machine.listed.clone(), request.user_data.as_deref().and_then(token_in).unwrap_or_default());
        if !happens(self.faults.get().never_joins) {
            self.process.spawn(Rc::clone(self).boot(machine, number, token));
        }
        listed
    }

    async fn boot(self: Rc<Self>, machine: Rc<CloudMachine>, number: u8, token: String) {
        let (_, cores, gigabytes, _) = KINDS.into_iter().find(|kind| kind.0 == machine.listed.kind).unwrap_or(KINDS[0]);
        let facts = ServerFacts { cpu: Cpu(cores * 1000), memory: Bytes((gigabytes - 1) << 30), ..server::facts() };
        // The machine does not know its name, which the manager takes from the token.
        let Ok(name) = "localhost".parse::<Name>() else { return };
        for _ in 0..JOIN_ATTEMPTS {
            sleep(os::choose(|random| random.millis(500..=1_500))).await;
            if machine.is_deleted.get() {
                return;
            }
            let hardware = Hardware { name: name.clone(), number, facts: facts.clone(), providers: Arc::new(CloudApi) };
            match joining::present(&token, hardware, false).await {
                Ok((server, subnet)) if !machine.is_deleted.get() => {
                    self.programs.add_host(server.host(subnet));
                    return machine.server.get_or_init(|| server).power_on();
                }
                Err(error) if error.kind == Kind::Unreachable => {}
                _ => return,
            }
        }
    }

    async fn create(self: Rc<Self>, request: CreateRequest) -> Result<ProviderMachine, Failure> {
        if self.phase_of(request.name.as_str()).is_none() {
            os::fail(format!("the machine {} is requested before its record is stored", request.name));
        }
        self.requests.borrow_mut().push((request.kind.clone(), os::elapsed()));
        let faults = self.faults.get();
        if happens(faults.hangs) {
            return std::future::pending().await;
        }
        self.delay().await;
        if faults.sold_out == Some(request.kind.as_str()) || happens(faults.out_of_quota) {
            return Err(Failure { message: "the quota is used up".to_owned(), retry_after: Some(Span::seconds(1)) });
        }
        if let Some(known) = self.machines().iter().find(|machine| machine.listed.name == request.name.as_str()) {
            return Ok(known.listed.clone());
        }
        if happens(faults.duplicates) {
            self.launch(&request);
        }
        if !happens(faults.crashes) {
            return Ok(self.launch(&request));
        }
        let token = request.user_data.as_deref().and_then(token_in).unwrap_or_default();
        let (cloud, lag) = (Rc::clone(&self), os::choose(|random| random.millis(0..=if random.chance(50) { 0 } else { 3_000 })));
        self.process.spawn(async move {
            sleep(lag).await;
            cloud.launch(&request);
        });
        Err(Failure::new(format!("crashed at {token}")))
    }

    /// Returns the machines as they were when the call began.
    async fn list(self: Rc<Self>) -> Result<Vec<ProviderMachine>, Failure> {
        let mut all: Vec<_> = self.machines().iter().map(|machine| machine.listed.clone()).collect();
        if happens(self.faults.get().duplicates) {
            all.extend(all.clone());
        }
        self.delay().await;
        if happens(self.faults.get().fails) { Err(Failure::new("the API is down")) } else { Ok(all) }
    }

    async fn delete(self: Rc<Self>, id: String) -> Result<(), Failure> {
        self.delay().await;
        if happens(self.faults.get().fails) {
            return Err(Failure::new("the machine is locked"));
        }
        for machine in self.machines().iter().filter(|machine| machine.listed.id == id) {
            let member = self.store.get::<ServerSpec>(&format!("{}{}", store_key::SERVERS, machine.listed.name));
            if member.is_some_and(|member| machine.listed.addresses.contains(&member.address.to_string())) {
                os::fail(format!("the machine {} is deleted while it is a server of the cluster", machine.listed.name));
            }
        }
        self.destroy(&id);
        Ok(())
    }
}

/// The manager's handle on the cloud.
pub(super) struct CloudApi;

/// Runs a call in the cloud, where it continues if the manager dies.
fn ask<T, F>(call: impl FnOnce(Rc<Cloud>) -> F) -> Answer<'static, T>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Failure>> + 'static,
{
    let (reply, answer) = oneshot::channel();
    if let Some(cloud) = CLOUD.with_borrow(Weak::upgrade) {
        let work = call(Rc::clone(&cloud));
        cloud.process.spawn(async move { drop(reply.send(work.await)) });
    }
    Box::pin(async move { answer.await.unwrap_or_else(|_| Err(Failure::new("the cloud is gone"))) })
}

impl Providers for CloudApi {
    fn describe<'a>(&'a self, fleet: &'a Caller) -> Answer<'a, Offer> {
        let kinds = KINDS.map(|(kind, cores, gigabytes, price)| MachineKind {
            kind: kind.to_owned(),
            cpu: Some(cores.into()),
            memory: Some(Bytes(gigabytes << 30)),
            price_hour: Some(price),
            boot_s: Some(BOOT_S),
            ..MachineKind::default()
        });
        let offer = Offer { kinds: kinds.into(), can: vec![USER_DATA.to_owned()] };
        Box::pin(std::future::ready(if fleet.spec.provider == MISSING {
            Err(Failure::new("no such program"))
        } else {
            Ok(offer)
        }))
    }

    fn create<'a>(&'a self, _: &'a Caller, request: &'a CreateRequest) -> Answer<'a, ProviderMachine> {
        let request = request.clone();
        ask(move |cloud| cloud.create(request))
    }

    fn list<'a>(&'a self, _: &'a Caller) -> Answer<'a, Vec<ProviderMachine>> {
        ask(Cloud::list)
    }

    fn delete<'a>(&'a self, _: &'a Caller, id: &'a str) -> Answer<'a, ()> {
        let id = id.to_owned();
        ask(move |cloud| cloud.delete(id))
    }

    fn install<'a>(&'a self, _: &'a Caller, _: &'a Name, _: &'a str) -> Answer<'a, ()> {
        Box::pin(std::future::ready(Err(Failure::new("the simulated machines have no SSH"))))
    }

    fn run<'a>(&'a self, program: &'a str, verb: &'a str, input: Value) -> Answer<'a, Value> {
        let answer = match (verb, api::json::from_value::<AssignRequest>(input)) {
            _ if program == MISSING => Err(Failure::new("no such program")),
            ("describe", _) => Ok(json!({ "can": [FLOATING_IP] })),
            ("assign", Ok(request)) => {
                return ask(move |cloud| async move { cloud.routing.assign(request).await.map(|()| json!({})) });
            }
            _ => Err(Failure::new("not supported")),
        };
        Box::pin(std::future::ready(answer))
    }
}
