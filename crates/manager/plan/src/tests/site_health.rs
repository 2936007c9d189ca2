//! Tests of the checks of sites: which pages are requested, what the answers mean, and what is replaced or rolled back.

use super::{
    network::paths::set_broken,
    proxy_instances::{put, run},
    simulation::{World, world},
};
use crate::alerts::{Inputs, Observations, detect, report};
use crate::diagnosis::{self, listed};
use crate::site_health::{Findings, Monitor, PageTrial, TrialVerdict, upgrades_on_trial};
use api::{
    Target,
    alert::AlertSettings,
    cluster::site_health::{Extent, SiteHealth},
    network::site_visits::{Answer, Visit, Visitors},
    object::{ObjectKind, ObjectMeta, ObjectRef, Uid},
    path::STATISTICS_PORT,
    plan::{RolloutState, Wanted},
    problem::ProblemCode,
    spec::GuardFailure,
    stack::StackOrigin,
    view::JobState,
};
use serde_json::json;
use std::{collections::BTreeMap, net::Ipv4Addr, sync::Arc};

const SITE: &str = "shop.example";
const OK: Answer = Answer::Status(200);
const NOBODY: Visitors = Visitors { answered: 0, failed: 0, abandoned: 0 };
const WAITING: Visitors = Visitors { abandoned: 3, ..NOBODY };
const SERVED: Visitors = Visitors { answered: 9, ..NOBODY };

/// A cluster with a site in front of Autopilot's job `web`, which needs the job `db`.
struct Shop {
    world: World,
    monitor: Monitor,
    /// The visits of the last round, without that of the web server itself.
    visits: Vec<Visit>,
}

impl Shop {
    fn new(count: u32) -> Self {
        Self::answering(count, OK)
    }

    /// Returns a shop whose page has given this answer in the first round.
    fn answering(count: u32, first: Answer) -> Self {
        let mut world = world(&format!("server s1 8G 4\njob db 1\njob web {count} after=db monitor=10s"));
        let object = ObjectRef::new(ObjectKind::Job, "web");
        let mut metadata = ObjectMeta::new(&object, Uid::random([1; 16]), world.now);
        metadata.annotations.insert(StackOrigin::ANNOTATION.to_owned(), "folder".to_owned());
        world.state.metadata.insert(object.path(), Arc::new(metadata));
        let spec = json!({"server": "s1", "image": {"name": "nginx"}, "sites": {"shop.example": {"backend": "job:web:80"}}});
        put(&mut world, "webserver", "ws", spec).unwrap();
        let mut shop = Self { world, monitor: Monitor::default(), visits: Vec::new() };
        shop.round(NOBODY, &|_| first);
        shop
    }

    /// Runs one round, in which `page` gives the answer from an address. The web server's own address is the loopback address.
    fn round(&mut self, visitors: Visitors, page: &dyn Fn(Ipv4Addr) -> Answer) -> Findings {
        self.world.run("tick 10s");
        let round = self.monitor.begin(&self.world.state, &BTreeMap::from([(SITE.to_owned(), visitors)]), self.world.now);
        let is_page = |visit: &Visit| visit.to.port() != STATISTICS_PORT;
        let all: Vec<Visit> = round.visits.iter().map(|one| one.visit.clone()).collect();
        let answers: Vec<Answer> = all.iter().map(|visit| if is_page(visit) { page(*visit.to.ip()) } else { OK }).collect();
        self.visits = all.into_iter().filter(is_page).collect();
        let found = self.monitor.finish(&self.world.state, round, &answers);
        self.world.state.set_site_health(found.health.clone());
        found
    }

    /// Runs rounds, and returns the number of replacements.
    fn rounds(&mut self, count: u32, visitors: Visitors, page: &dyn Fn(Ipv4Addr) -> Answer) -> usize {
        (0..count).map(|_| self.round(visitors, page).replacements.len()).sum()
    }

    fn health(&self) -> Option<&SiteHealth> {
        self.world.state.site_health.get(SITE)
    }

    fn fault(&self) -> Option<(ProblemCode, Extent)> {
        self.health()?.fault().map(|fault| (fault.problem.code, fault.extent))
    }

    fn first_address(&self) -> Ipv4Addr {
        self.world.plan("web").placements.iter().next().unwrap().address
    }

    /// Upgrades `web` as the manager does, with these answers of the old and the new version. Returns how the upgrade has ended.
    fn upgrade(&mut self, old: Answer, new: Answer) -> Option<RolloutState> {
        let (world, mut trial) = (&mut self.world, PageTrial::default());
        world.run("upgrade web image=web:2\nlook");
        for _ in 0..200 {
            if let Some(upgrade) = upgrades_on_trial(&world.state).pop() {
                let job = upgrade.job_on_trial(&world.state).unwrap().clone();
                let is_new = |at: &Ipv4Addr| {
                    world.plan("web").placements.iter().any(|one| one.address == *at && one.revision == job.revision)
                };
                let visits = trial.visits(&world.state, &job, world.now);
                let answers: Vec<Answer> = visits.iter().map(|one| if is_new(one.visit.to.ip()) { new } else { old }).collect();
                trial.record(&answers, world.now);
                let verdict = trial.verdict(&job, None, world.now);
                world.change("web", |job| {
                    job.awaits_pages = (verdict == TrialVerdict::Wait).then_some(upgrade.started);
                    if let TrialVerdict::Fail(message) = verdict {
                        job.guard_failure = Some(GuardFailure { upgrade: upgrade.started, message });
                    }
                });
            }
            world.run("tick 1s\nlook");
            if matches!(world.rollout("web"), Some(RolloutState::Done | RolloutState::RolledBack)) {
                break;
            }
        }
        world.rollout("web")
    }
}

#[test]
fn only_a_quiet_site_is_visited_and_through_its_web_server() {
    let mut shop = Shop::new(2);
    for _ in 0..4 {
        shop.round(SERVED, &|_| OK);
        assert!(shop.visits.is_empty() && shop.health() == Some(&SiteHealth::Working));
    }
    let mut visits = Vec::new();
    for _ in 0..4 {
        shop.round(NOBODY, &|_| OK);
        visits.append(&mut shop.visits);
    }
    assert_eq!(visits.len(), 2);
    assert!(visits.iter().all(|visit| visit.to.ip().is_loopback() && visit.request.host == SITE && visit.request.path == "/"));
}

#[test]
fn a_job_that_may_sleep_is_never_visited_through_the_web_server_nor_without_visitors() {
    let mut shop = Shop::new(1);
    shop.world.run("sleepy web");
    for _ in 0..4 {
        shop.round(NOBODY, &|_| OK);
        assert!(shop.visits.is_empty());
    }
    shop.round(WAITING, &|_| Answer::Silent);
    assert_eq!(Vec::from_iter(shop.visits.iter().map(|visit| *visit.to.ip())), [shop.first_address()]);
    run(&mut shop.world, "scale web 0");
    shop.round(WAITING, &|_| OK);
    assert!(shop.visits.is_empty() && shop.health() == Some(&SiteHealth::Unchecked));
}

#[test]
fn a_hung_instance_is_replaced_and_a_successor_that_never_answers_is_not() {
    let mut shop = Shop::new(1);
    assert_eq!(shop.rounds(2, WAITING, &|_| Answer::Silent), 0);
    assert_eq!(shop.fault(), Some((ProblemCode::PageFails, Extent::Down)));
    let target: Target = "web".parse().unwrap();
    let why =
        crate::with_site_faults(&shop.world.state, &target, crate::why(&shop.world.state, &target, shop.world.now).unwrap());
    assert_eq!(why.answer, "web runs, but site shop.example is down");
    assert_eq!(why.facts[0], "its page / does not answer within 8s; web/1 on s1 does not answer within 8s");

    let hung = shop.round(WAITING, &|_| Answer::Silent).replacements.remove(0);
    shop.world.change("web", |job| job.replaced.push(hung.instance));
    run(&mut shop.world, "");
    assert_eq!(shop.rounds(10, WAITING, &|_| Answer::Silent), 0);
    shop.round(SERVED, &|_| OK);
    assert_eq!(shop.health(), Some(&SiteHealth::Working));
}

#[test]
fn a_silent_instance_gets_five_minutes_while_no_visitor_gives_up() {
    let mut shop = Shop::new(1);
    assert_eq!(shop.rounds(30, NOBODY, &|_| Answer::Silent), 0);
    assert_eq!(shop.fault(), Some((ProblemCode::PageFails, Extent::Down)));
    assert_eq!(shop.rounds(2, NOBODY, &|_| Answer::Silent), 1);
}

#[test]
fn a_backend_that_has_never_spoken_plain_http_is_judged_by_its_visitors() {
    let closes = |at: Ipv4Addr| if at.is_loopback() { Answer::Status(502) } else { Answer::Broken };
    let mut shop = Shop::answering(1, Answer::Broken);
    shop.rounds(10, NOBODY, &closes);
    assert_eq!(shop.health(), Some(&SiteHealth::Unchecked));
    shop.round(Visitors { failed: 3, ..NOBODY }, &closes);
    assert_eq!(shop.fault(), Some((ProblemCode::RequestsFail, Extent::Errors)));

    let mut shop = Shop::new(1);
    shop.rounds(10, NOBODY, &closes);
    assert_eq!(shop.fault(), Some((ProblemCode::PageFails, Extent::Down)));
}

#[test]
fn visitors_of_the_previous_backend_do_not_hide_the_failure_of_a_new_one() {
    let mut shop = Shop::new(1);
    let spec = json!({"server": "s1", "image": {"name": "nginx"}, "sites": {"shop.example": {"backend": "job:web:81"}}});
    put(&mut shop.world, "webserver", "ws", spec).unwrap();
    // The web server logs the last visitors of port 80 after the first round has begun.
    shop.rounds(2, SERVED, &|_| Answer::Unreachable);
    shop.rounds(2, NOBODY, &|_| Answer::Unreachable);
    assert_eq!(shop.fault(), Some((ProblemCode::PageFails, Extent::Down)));
}

#[test]
fn one_of_several_instances_is_replaced_but_none_if_all_fail_alike() {
    let mut shop = Shop::new(3);
    assert_eq!(shop.rounds(10, WAITING, &|_| Answer::Silent), 0);
    let hung = shop.first_address();
    assert_eq!(shop.rounds(1, WAITING, &|at| if at == hung { Answer::Silent } else { OK }), 1);
    assert_eq!(shop.fault(), Some((ProblemCode::PageFails, Extent::PartlyDown)));
}

#[test]
fn lists_show_a_failing_site_that_the_diagnosis_for_waits_ignores() {
    let states = |shop: &Shop| {
        let (state, now) = (&shop.world.state, shop.world.now);
        let spec = &state.jobs["web"];
        let own = diagnosis::of_job(state, spec, now);
        [own, listed::job(state, spec, own, now)].map(|one| (one.state, one.healthy))
    };
    let (mut shop, running) = (Shop::new(3), (JobState::Running, 3));
    shop.rounds(10, WAITING, &|_| Answer::Silent);
    assert_eq!(states(&shop), [running, (JobState::Failing, 0)]);
    let hung = shop.first_address();
    shop.round(WAITING, &|at| if at == hung { Answer::Silent } else { OK });
    assert_eq!(states(&shop), [running, (JobState::Failing, 2)]);
    shop.rounds(3, SERVED, &|_| OK);
    assert_eq!(states(&shop), [running; 2]);
}

#[test]
fn a_quiet_site_answers_and_a_failing_one_does_not_despite_earlier_visitors() {
    let answering = |shop: &Shop, observed: &Observations| {
        let (state, now) = (&shop.world.state, shop.world.now);
        let inputs = Inputs { state, observed, settings: &|_| AlertSettings::default(), firing: &[].into(), now, wall: now };
        report(&inputs, &detect(&inputs)).answering_sites
    };
    let (mut shop, mut observed) = (Shop::new(1), Observations::default());
    shop.rounds(4, NOBODY, &|_| OK);
    assert_eq!(answering(&shop, &observed), [ObjectRef::new(ObjectKind::Site, SITE)]);
    observed.responses.insert(SITE.to_owned(), (100, 0));
    shop.rounds(2, WAITING, &|_| Answer::Silent);
    assert!(answering(&shop, &observed).is_empty());
}

#[test]
fn errors_and_the_outage_of_a_dependency_replace_nothing() {
    let mut shop = Shop::new(1);
    assert_eq!(shop.rounds(10, NOBODY, &|_| Answer::Status(500)), 0);
    assert_eq!(shop.fault(), Some((ProblemCode::PageFails, Extent::Down)));
    shop.world.run("sick db/1\nlook");
    assert_eq!(shop.rounds(10, WAITING, &|_| Answer::Silent), 0);
    let text = shop.health().and_then(SiteHealth::fault).unwrap().describe();
    assert!(text.contains("db"), "{text}");
}

#[test]
fn visitors_who_give_up_count_although_the_first_page_answers() {
    let mut shop = Shop::new(1);
    shop.round(WAITING, &|_| OK);
    assert_eq!(shop.fault(), Some((ProblemCode::RequestsAbandoned, Extent::Down)));
    shop.round(Visitors { abandoned: 3, answered: 100, failed: 0 }, &|_| OK);
    assert_eq!(shop.health(), Some(&SiteHealth::Working));
}

#[test]
fn one_error_or_a_silent_agent_leaves_the_health_unknown() {
    let mut shop = Shop::new(1);
    shop.rounds(2, NOBODY, &|_| Answer::Status(500));
    assert_eq!(shop.health(), None);
    let mut shop = Shop::new(1);
    shop.rounds(5, NOBODY, &|_| Answer::Unknown);
    assert_eq!(shop.health(), None);
}

/// Returns a shop with a second server, which runs nothing.
fn with_second_server() -> Shop {
    let mut shop = Shop::new(1);
    shop.world.run("server s2 8G 4\ndrain s2\nlook");
    shop
}

#[test]
fn an_instance_is_not_replaced_for_its_silence_while_its_server_has_a_broken_path() {
    let mut shop = with_second_server();
    set_broken(&mut shop.world, "s1", &["s2"]);
    assert_eq!(shop.rounds(10, WAITING, &|_| Answer::Silent), 0);
    set_broken(&mut shop.world, "s1", &[]);
    assert_eq!(shop.rounds(2, WAITING, &|_| Answer::Silent), 0);
    assert_eq!(shop.rounds(1, WAITING, &|_| Answer::Silent), 1);
}

#[test]
fn a_broken_path_neither_fails_nor_passes_a_new_version() {
    let (mut world, mut trial) = (with_second_server().world, PageTrial::default());
    world.run("upgrade web image=web:2\nlook\nlook\nlook\nlook");
    set_broken(&mut world, "s1", &["s2"]);
    let job = Arc::clone(&world.state.jobs["web"]);
    let mut verdict_after = |time: &str| {
        world.run(&format!("tick {time}"));
        let visits = trial.visits(&world.state, &job, world.now);
        assert_eq!(visits.len(), 2);
        trial.record(&[Answer::Silent; 2], world.now);
        trial.verdict(&job, None, world.now)
    };
    for _ in 0..10 {
        assert_eq!(verdict_after("10s"), TrialVerdict::Wait);
    }
    let verdict = verdict_after("60s");
    assert!(matches!(&verdict, TrialVerdict::Fail(text) if text.ends_with("path of server s1 is broken")), "{verdict:?}");
}

#[test]
fn a_version_must_answer_where_the_previous_one_did() {
    let (done, rolled_back) = (Some(RolloutState::Done), Some(RolloutState::RolledBack));
    let (error, moved, missing) = (Answer::Status(500), Answer::Status(302), Answer::Status(404));
    for (old, new, expected) in [
        (OK, moved, done),
        (missing, Answer::Status(401), done),
        (error, error, done),
        (Answer::Unsupported, Answer::Unsupported, done),
        (missing, error, rolled_back),
        (OK, Answer::Silent, rolled_back),
        (OK, Answer::Unknown, rolled_back),
    ] {
        assert_eq!(Shop::new(1).upgrade(old, new), expected, "{old}, then {new}");
    }
}

/// Lets `web` sleep, and wakes it as the manager does together with a new revision. The planner has not seen the new count yet.
fn sleep_until_upgrade(shop: &mut Shop) {
    run(&mut shop.world, "sleepy web\nscale web 0");
    shop.round(NOBODY, &|_| OK);
    assert!(shop.world.plan("web").placements.is_empty());
    shop.world.run("scale web 1");
}

#[test]
fn the_new_version_of_a_sleeping_job_must_answer() {
    let (done, rolled_back) = ((Some(RolloutState::Done), vec![2]), (Some(RolloutState::RolledBack), vec![1]));
    for (new, expected) in [
        (OK, &done),
        (Answer::Status(404), &done),
        (Answer::Status(500), &rolled_back),
        (Answer::Silent, &rolled_back),
        (Answer::Unknown, &rolled_back),
    ] {
        let mut shop = Shop::new(1);
        sleep_until_upgrade(&mut shop);
        let end = shop.upgrade(OK, new);
        let running = shop.world.plan("web").placements.iter().filter(|one| one.wanted == Wanted::Run);
        assert_eq!(&(end, Vec::from_iter(running.map(|one| one.revision))), expected, "{new}");
    }
}

#[test]
fn a_sleeping_job_whose_page_never_worked_is_upgraded_if_that_is_known_or_at_the_second_attempt() {
    let error = Answer::Status(500);
    let mut shop = Shop::new(1);
    shop.monitor = Monitor::default();
    shop.rounds(3, SERVED, &|_| error);
    sleep_until_upgrade(&mut shop);
    assert_eq!(shop.health(), Some(&SiteHealth::WorkingWithoutPage));
    assert_eq!(shop.upgrade(error, error), Some(RolloutState::Done));

    let mut shop = Shop::new(1);
    sleep_until_upgrade(&mut shop);
    assert_eq!(shop.upgrade(error, error), Some(RolloutState::RolledBack));
    assert_eq!(shop.upgrade(error, error), Some(RolloutState::Done));
}
