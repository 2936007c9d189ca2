//! Table tests that map a pod's desired and observed state to its next step and phase.

use super::*;
use crate::{
    engine::ledger::{Failure, PodRecord},
    testing,
};
use model::{
    assignment::{PodAssignment, ProjectedContent, ProjectedText},
    spec::{ContainerKind, ProjectedFile, Source},
};
use std::{collections::BTreeMap, sync::Arc};

/// The inputs of one test case. By default, the container should run and has not been started.
struct Case {
    pod: PodAssignment,
    template: PodTemplate,
    given: BTreeMap<String, ProjectedContent>,
    record: PodRecord,
    run: Option<PodState>,
    exit_code: Option<i32>,
    link: LinkState,
    bridge: bool,
    image: bool,
    pause: Option<Duration>,
    failures: u32,
    ailing: bool,
    awaited: Option<Name>,
    drain: Option<DrainProgress>,
}

fn case(change: impl FnOnce(&mut Case)) -> (Step, Phase) {
    let mut case = Case {
        pod: testing::pod("c1", 5),
        template: testing::template(),
        given: BTreeMap::new(),
        record: PodRecord::new("c1".to_owned(), ContainerKind::App),
        run: None,
        exit_code: None,
        link: LinkState::Ready,
        bridge: true,
        image: true,
        pause: None,
        failures: 0,
        ailing: false,
        awaited: None,
        drain: None,
    };
    change(&mut case);
    let mut images = LocalImages::new();
    if case.image {
        images.insert(testing::DIGEST.to_owned(), Arc::new(testing::image(Default::default())));
    }
    let observed = Observed {
        run: case.run,
        exit_code: case.exit_code,
        link: case.link,
        bridge: case.bridge,
        images: &images,
        record: &case.record,
        restart_delay: case.pause,
        failures: case.failures,
        needs_restart: case.ailing,
        container_step: None,
        healthy_dependency: case.awaited,
        drain: case.drain,
        replaced: false,
    };
    let told = Desired { pod: &case.pod, template: &case.template, file_sources: &case.given };
    (next_step(Some(told), &observed), phase(Some(told), &observed, true))
}

fn ended(restart: Restart, code: Option<i32>) -> (Step, Phase) {
    case(|c| {
        c.template.containers[0].restart = restart;
        (c.run, c.exit_code) = (Some(PodState::Stopped), code);
        c.pause = Some(Duration::from_secs(1));
    })
}

#[test]
fn the_program_of_a_task_is_never_started_twice() {
    for (run, code) in [(Some(PodState::Stopped), Some(3)), (Some(PodState::Stopped), None), (None, None)] {
        let after_one_start = case(|c| {
            c.template.containers[0].restart = Restart::Always;
            (c.pod.once, c.record.starts, c.run, c.exit_code) = (true, 1, run, code);
        });
        assert_eq!(after_one_start, (Step::Idle, Phase::Exited), "{run:?} {code:?}");
    }
    assert_eq!(case(|c| c.pod.once = true), (Step::Run, Phase::Starting));
}

#[test]
fn a_start_goes_through_image_link_and_run_in_this_order() {
    let pull = Step::Pull(vec![testing::DIGEST.to_owned()]);
    assert_eq!(case(|c| (c.image, c.link) = (false, LinkState::Absent)), (pull, Phase::Pulling));
    assert_eq!(case(|c| (c.link, c.bridge) = (LinkState::Absent, false)), (Step::AwaitNetwork, Phase::Pending));
    assert_eq!(case(|c| c.link = LinkState::Absent), (Step::Link, Phase::Starting));
    assert_eq!(case(|c| c.link = LinkState::Unverified), (Step::Link, Phase::Starting));
    assert_eq!(case(|_| ()), (Step::Run, Phase::Starting));
    assert_eq!(case(|c| c.run = Some(PodState::Running)), (Step::Idle, Phase::Running));
}

#[test]
fn a_healthy_dependency_is_marked_only_while_the_pod_runs() {
    let healthy = |run, power| {
        case(|c| {
            (c.run, c.awaited) = (Some(run), Some(testing::name("db")));
            c.pod.power = power;
        })
    };
    let proceed = Step::MarkHealthy(testing::name("db"));
    assert_eq!(healthy(PodState::Running, Power::On), (proceed, Phase::Running));
    assert_eq!(healthy(PodState::Frozen, Power::Frozen), (Step::Idle, Phase::Frozen));
}

#[test]
fn a_running_pod_is_relinked_but_never_pulled_or_restarted() {
    assert_eq!(case(|c| (c.run, c.link) = (Some(PodState::Running), LinkState::Unverified)), (Step::Link, Phase::Running));
    assert_eq!(case(|c| (c.run, c.image) = (Some(PodState::Running), false)), (Step::Idle, Phase::Running));
}

#[test]
fn changed_limits_are_applied_only_to_a_pod_that_is_up() {
    let held = |run| {
        case(|c| {
            c.run = run;
            c.record.limits = Some(vec![model::spec::Limits { pids: Some(7), ..Default::default() }]);
        })
    };
    assert_eq!(held(Some(PodState::Running)), (Step::SetLimits, Phase::Running));
    assert_eq!(held(Some(PodState::Frozen)), (Step::SetLimits, Phase::Frozen));
    assert_eq!(held(None), (Step::Run, Phase::Starting));
}

fn config() -> ProjectedFile {
    ProjectedFile { path: "/a".to_owned(), from: Source::Config(testing::name("app")), mode: 0o444, uid: 0, gid: 0 }
}

#[test]
fn changed_files_are_delivered_to_a_running_pod() {
    let changed = |run, had: Option<u64>, on_change: OnChange| {
        case(|c| {
            (c.run, c.exit_code) = (run, None);
            (c.template.containers[0].files, c.template.containers[0].on_change) = (vec![config()], on_change);
            c.given.insert("config/app".to_owned(), ProjectedContent { version: 2, text: ProjectedText::Plain("".into()) });
            c.record.given = had.map(|version| [("config/app".to_owned(), version)].into());
        })
        .0
    };
    let running = Some(PodState::Running);
    assert_eq!(changed(running, Some(1), OnChange::Nothing), Step::Deliver);
    assert_eq!(changed(running, Some(1), OnChange::Restart), Step::StopForRestart(Span::seconds(10)));
    for (run, had) in [(running, Some(2)), (running, None)] {
        assert_eq!(changed(run, had, OnChange::Restart), Step::Idle);
    }
    assert_eq!(changed(None, Some(1), OnChange::Restart), Step::Run);
}

#[test]
fn restart_policies_and_exit_codes() {
    let again = (Step::Wait(Duration::from_secs(1)), Phase::BackOff);
    let stays = (Step::Idle, Phase::Exited);
    assert_eq!(ended(Restart::No, Some(0)), stays);
    assert_eq!(ended(Restart::No, Some(1)), stays);
    assert_eq!(ended(Restart::OnFailure, Some(0)), stays);
    assert_eq!(ended(Restart::OnFailure, Some(1)), again);
    assert_eq!(ended(Restart::Always, Some(0)), again);
    // There is no exit code, because the server went down while the pod ran.
    assert_eq!(ended(Restart::No, None), again);
}

#[test]
fn a_system_that_was_shut_down_from_inside_stays_off_unless_it_is_in_a_job() {
    let ended = |display: &str, kind, words: &[&str], code| {
        case(|c| {
            c.pod.display = display.to_owned();
            let first = &mut c.template.containers[0];
            (first.restart, first.kind) = (Restart::Always, kind);
            first.command = Some(words.iter().map(|word| (*word).to_owned()).collect());
            (c.run, c.exit_code) = (Some(PodState::Stopped), Some(code));
        })
        .1
    };
    let (app, system, init) = (ContainerKind::App, ContainerKind::System, ["/sbin/init"]);
    assert_eq!(ended("c1", system, &init, 0), Phase::Exited);
    assert_eq!(ended("c1", system, &[], 0), Phase::Exited, "a system without a command has an init");
    for (display, kind, words, code) in
        [("c1", system, &init[..], 137), ("c1", system, &["/bin/server"], 0), ("web/1", system, &init, 0), ("c1", app, &init, 0)]
    {
        assert_eq!(ended(display, kind, words, code), Phase::Starting, "{display} {kind:?} {words:?} {code}");
    }
}

#[test]
fn a_system_gets_the_time_of_a_stop_command_only_for_that_stop() {
    use model::spec::system_pod::SHUTDOWN_GRACE;
    let mut template = testing::template();
    template.stop_grace = model::spec::default_grace();
    let first = &mut template.containers[0];
    (first.kind, first.entrypoint, first.command) = (ContainerKind::System, None, None);
    let stop = |grace| {
        case(|c| (c.template, c.run, c.pod.power, c.pod.grace) = (template.clone(), Some(PodState::Running), Power::Off, grace)).0
    };
    assert_eq!([None, Some(Span::seconds(3))].map(stop), [SHUTDOWN_GRACE, Span::seconds(3)].map(Step::Stop));
    let pod = PodAssignment { grace: Some(Span::seconds(3)), ..testing::pod("c1", 5) };
    assert_eq!(Desired { pod: &pod, template: &template, file_sources: &BTreeMap::new() }.standing_grace(), SHUTDOWN_GRACE);
}

#[test]
fn after_the_pause_it_is_started() {
    let step = case(|c| {
        c.template.containers[0].restart = Restart::Always;
        (c.run, c.exit_code) = (Some(PodState::Stopped), Some(1));
    });
    assert_eq!(step, (Step::Run, Phase::Starting));
}

#[test]
fn a_jobs_instance_gives_up_and_a_container_does_not() {
    let lost = |display: &str| {
        case(|c| {
            c.pod.display = display.to_owned();
            c.template.containers[0].restart = Restart::Always;
            (c.run, c.exit_code, c.failures) = (Some(PodState::Stopped), Some(1), 3);
        })
        .0
    };
    assert_eq!(lost("web/3"), Step::Fail("given up after 3 starts in a row that failed or exited early".to_owned()));
    assert_eq!(lost("c1"), Step::Run);
    let failed = case(|c| {
        c.pod.display = "web/3".to_owned();
        c.record.failed = Some(Failure { message: "no".to_owned(), last_lines: Vec::new(), exit_code: None });
    });
    assert_eq!(failed, (Step::Idle, Phase::Failed));
}

#[test]
fn power_off_stops_and_remembers_and_on_starts_even_what_had_ended() {
    let off = |run, halted| {
        case(|c| {
            c.pod.power = Power::Off;
            (c.run, c.record.halted) = (run, halted);
        })
    };
    let grace = testing::template().stop_grace;
    assert_eq!(off(Some(PodState::Running), false), (Step::Stop(grace), Phase::Stopping));
    assert_eq!(off(Some(PodState::Stopped), false), (Step::Halt, Phase::Exited));
    assert_eq!(off(Some(PodState::Stopped), true), (Step::Idle, Phase::Exited));
    assert_eq!(off(None, true), (Step::Idle, Phase::Exited));
    assert_eq!(off(Some(PodState::Frozen), false).0, Step::Freeze(false));
    let on = case(|c| (c.run, c.exit_code, c.record.halted) = (Some(PodState::Stopped), Some(143), true));
    assert_eq!(on.0, Step::Run);
}

#[test]
fn frozen_and_thawed() {
    let with = |power, run| {
        case(|c| {
            c.pod.power = power;
            c.run = Some(run);
        })
    };
    assert_eq!(with(Power::Frozen, PodState::Running), (Step::Freeze(true), Phase::Running));
    assert_eq!(with(Power::Frozen, PodState::Frozen), (Step::Idle, Phase::Frozen));
    assert_eq!(with(Power::On, PodState::Frozen), (Step::Freeze(false), Phase::Frozen));
}

#[test]
fn a_restart_that_is_asked_for_stops_first_and_then_starts_whatever_the_policy() {
    let asked = |run, code| {
        case(|c| {
            c.pod.restarts = 2;
            c.record.asked = Some(1);
            (c.run, c.exit_code) = (run, code);
            c.pause = Some(Duration::from_secs(9));
            c.record.failed = Some(Failure { message: "no".to_owned(), last_lines: Vec::new(), exit_code: None });
        })
        .0
    };
    assert_eq!(asked(Some(PodState::Running), None), Step::Stop(testing::template().stop_grace));
    assert_eq!(asked(Some(PodState::Stopped), Some(143)), Step::Run);
    assert_eq!(asked(None, None), Step::Run);
}

#[test]
fn a_start_that_was_cut_short_is_done_again_whatever_the_policy() {
    let step = case(|c| (c.run, c.exit_code, c.record.starting) = (Some(PodState::Stopped), Some(143), true));
    assert_eq!(step.0, Step::Run);
}

#[test]
fn a_drain_waits_for_connections_within_its_bounds() {
    let millis = Duration::from_millis;
    let drain = |timeout: u64, watch: Option<(u64, u64, u64)>| {
        case(|c| {
            c.pod.wanted = Wanted::Drain;
            c.run = Some(PodState::Running);
            c.template.drain_timeout = Span::millis(timeout);
            c.drain = watch.map(|(elapsed, quiet, looked)| DrainProgress {
                elapsed: millis(elapsed),
                quiet: millis(quiet),
                since_count: millis(looked),
            });
        })
        .0
    };
    let stop = Step::Stop(testing::template().stop_grace);
    assert_eq!(drain(10_000, None), Step::CountConnections);
    assert_eq!(drain(10_000, Some((50, 50, 50))), Step::Wait(millis(50)));
    assert_eq!(drain(10_000, Some((450, 450, 100))), Step::CountConnections);
    assert_eq!(drain(10_000, Some((1_500, 500, 0))), stop);
    assert_eq!(drain(10_000, Some((5_000, 200, 0))), Step::Wait(millis(100)));
    assert_eq!(drain(10_000, Some((5_000, 300, 0))), stop);
    assert_eq!(drain(10_000, Some((9_950, 0, 0))), Step::Wait(millis(50)));
    assert_eq!(drain(10_000, Some((10_000, 0, 0))), stop);
    assert_eq!(drain(200, Some((200, 0, 0))), stop);
}

#[test]
fn a_drain_waits_until_the_instance_is_withdrawn_but_not_beyond_its_timeout() {
    let stops = |withdrawn: bool, elapsed: u64, quiet: u64| {
        let (step, _) = case(|c| {
            (c.pod.wanted, c.pod.withdrawn, c.run) = (Wanted::Drain, Some(withdrawn), Some(PodState::Running));
            c.template.drain_timeout = Span::seconds(10);
            c.drain = Some(DrainProgress {
                elapsed: Duration::from_millis(elapsed),
                quiet: Duration::from_millis(quiet),
                since_count: Duration::ZERO,
            });
        });
        matches!(step, Step::Stop(_))
    };
    assert!(!stops(false, 9_000, 9_000));
    assert!(stops(false, 10_000, 0));
    assert!(stops(true, 300, 300));
    assert!(!stops(true, 9_000, 0));
}

#[test]
fn a_drain_does_not_take_time_without_a_count_for_time_without_connections() {
    let began = base::env::timer();
    let step = |counts: &[(u64, u32)], now: u64| {
        let at = |millis| began + Duration::from_millis(millis);
        let (step, _) = case(|c| {
            let mut pod = crate::pod::Pod::new(c.record.clone());
            counts.iter().for_each(|(time, count)| pod.record_connections(Some(*count), at(*time)));
            (c.pod.wanted, c.pod.withdrawn, c.run) = (Wanted::Drain, Some(true), Some(PodState::Running));
            (c.template.drain_timeout, c.drain) = (Span::seconds(10), pod.drain_progress(at(now)));
        });
        step
    };
    assert_eq!(step(&[(0, 0)], 2_000), Step::CountConnections);
    assert_eq!(step(&[(0, 0), (300, 0)], 2_000), Step::CountConnections);
    assert!(matches!(step(&[(0, 0), (250, 0)], 300), Step::Wait(_)));
    assert!(matches!(step(&[(0, 0), (2_000, 1)], 2_000), Step::Wait(_)));
    assert!(matches!(step(&[(0, 0), (2_000, 0)], 2_000), Step::Stop(_)));
}

#[test]
fn a_drained_instance_that_exited_stays_until_it_is_unassigned() {
    let drained = |run| {
        case(|c| {
            c.pod.wanted = Wanted::Drain;
            c.template.containers[0].restart = Restart::Always;
            (c.run, c.exit_code) = (run, Some(143));
        })
    };
    assert_eq!(drained(Some(PodState::Stopped)), (Step::Idle, Phase::Exited));
    assert_eq!(drained(None), (Step::Idle, Phase::Exited));
}

#[test]
fn the_restart_limit_counts_from_the_last_manual_start() {
    let after = |starts: u32, asked_at: u32, code: i32| {
        case(|c| {
            (c.template.containers[0].restart, c.template.containers[0].restarts_max) = (Restart::OnFailure, Some(3));
            (c.record.starts, c.record.asked_at) = (starts, asked_at);
            (c.run, c.exit_code) = (Some(PodState::Stopped), Some(code));
        })
        .0
    };
    assert_eq!([1, 2, 3, 4, 5].map(|starts| after(starts, 0, 1) == Step::Run), [true, true, true, false, false]);
    assert_eq!([5, 7, 8].map(|starts| after(starts, 4, 1) == Step::Run), [true, true, false], "started anew by hand after four");
    assert_eq!(after(1, 0, 0), Step::Idle, "it did not fail");
}

#[test]
fn a_failed_liveness_probe_restarts_the_pod_whatever_its_policy() {
    let grace = testing::template().stop_grace;
    let ill = |run: Option<PodState>, power: Power, revived: bool| {
        case(|c| {
            (c.run, c.pod.power, c.ailing, c.record.revived) = (run, power, !revived, revived);
            c.exit_code = (run == Some(PodState::Stopped)).then_some(0);
        })
        .0
    };
    assert_eq!(ill(Some(PodState::Running), Power::On, false), Step::StopForRestart(grace));
    assert_eq!(ill(Some(PodState::Stopped), Power::On, true), Step::Run);
    assert_eq!(ill(Some(PodState::Stopped), Power::On, false), Step::Idle, "it ended by itself meanwhile");
    assert_eq!(ill(Some(PodState::Running), Power::Off, false), Step::Stop(grace));
    assert_eq!(ill(Some(PodState::Frozen), Power::Frozen, false), Step::Idle);
}

#[test]
fn removal_reverses_the_start_and_uses_the_recorded_grace_period() {
    let images = LocalImages::new();
    let record = PodRecord { grace: Span::seconds(3), ..PodRecord::new("c1".to_owned(), ContainerKind::App) };
    let leave = |run, link| {
        let observed = Observed {
            run,
            exit_code: None,
            link,
            bridge: false,
            images: &images,
            record: &record,
            restart_delay: None,
            failures: 0,
            needs_restart: false,
            container_step: None,
            healthy_dependency: None,
            drain: None,
            replaced: false,
        };
        assert_eq!(phase(None, &observed, false), Phase::Stopping);
        next_step(None, &observed)
    };
    assert_eq!(leave(Some(PodState::Frozen), LinkState::Ready), Step::Freeze(false));
    assert_eq!(leave(Some(PodState::Running), LinkState::Ready), Step::Stop(Span::seconds(3)));
    assert_eq!(leave(Some(PodState::Stopped), LinkState::Ready), Step::Remove);
    assert_eq!(leave(None, LinkState::Unverified), Step::Unlink);
    assert_eq!(leave(None, LinkState::Absent), Step::Forget);
    let tried = case(|c| (c.pod.wanted, c.record.asked) = (Wanted::Stop, Some(0)));
    assert_eq!(tried.0, Step::Remove, "what a failed start left is not seen, but removed");
    let stop = case(|c| (c.pod.wanted, c.run) = (Wanted::Stop, Some(PodState::Running)));
    assert_eq!(stop, (Step::Stop(testing::template().stop_grace), Phase::Stopping));
}

#[test]
fn what_was_replaced_while_its_server_was_lost_is_ended_sooner() {
    let images = LocalImages::new();
    let stop = |display: &str, grace: u64, replaced: bool| {
        let record = PodRecord { grace: Span::seconds(grace), ..PodRecord::new(display.to_owned(), ContainerKind::App) };
        let observed = Observed {
            run: Some(PodState::Running),
            exit_code: None,
            link: LinkState::Ready,
            bridge: true,
            images: &images,
            record: &record,
            restart_delay: None,
            failures: 0,
            needs_restart: false,
            container_step: None,
            healthy_dependency: None,
            drain: None,
            replaced,
        };
        next_step(None, &observed)
    };
    assert_eq!(stop("web/3", 10, true), Step::Stop(REPLACED_GRACE));
    assert_eq!(stop("web/3", 1, true), Step::Stop(Span::seconds(1)));
    assert_eq!(stop("web/3", 10, false), Step::Stop(Span::seconds(10)));
    // A standalone container is never replaced. The user removed it, so it gets its full grace period.
    assert_eq!(stop("db", 10, true), Step::Stop(Span::seconds(10)));
}

/// An in-memory model of a pod, on which every step succeeds immediately.
#[derive(Clone)]
struct Model {
    pod: Option<PodAssignment>,
    template: PodTemplate,
    given: BTreeMap<String, ProjectedContent>,
    record: PodRecord,
    run: Option<PodState>,
    exit_code: Option<i32>,
    link: LinkState,
    bridge: bool,
    image: bool,
    ailing: bool,
    awaited: Option<Name>,
    drain: Option<DrainProgress>,
}

impl Model {
    fn next(&self, images: &LocalImages) -> Step {
        let none = LocalImages::new();
        let observed = Observed {
            run: self.run,
            exit_code: self.exit_code,
            link: self.link,
            bridge: self.bridge,
            images: if self.image { images } else { &none },
            record: &self.record,
            restart_delay: None,
            failures: 0,
            needs_restart: self.ailing,
            container_step: None,
            healthy_dependency: self.awaited.clone(),
            drain: self.drain,
            replaced: false,
        };
        next_step(self.pod.as_ref().map(|pod| Desired { pod, template: &self.template, file_sources: &self.given }), &observed)
    }

    fn deliver(&mut self) {
        self.record.given = Some(projected::versions(&self.template, &self.given));
    }

    fn apply(&mut self, step: &Step) {
        match step {
            Step::Pull(_) => self.image = true,
            Step::AwaitNetwork => self.bridge = true,
            Step::Link => self.link = LinkState::Ready,
            Step::Deliver => self.deliver(),
            Step::Run => {
                self.deliver();
                self.run = Some(PodState::Running);
                self.record.asked = self.pod.as_ref().map(|pod| pod.restarts);
                (self.record.halted, self.record.starting, self.record.failed) = (false, false, None);
                (self.record.revived, self.ailing) = (false, false);
            }
            Step::StopForRestart(_) => {
                (self.run, self.exit_code, self.record.revived) = (Some(PodState::Stopped), Some(143), true);
            }
            Step::Stop(_) | Step::Interrupt(_) => (self.run, self.exit_code) = (Some(PodState::Stopped), Some(143)),
            Step::Freeze(frozen) => self.run = Some(if *frozen { PodState::Frozen } else { PodState::Running }),
            Step::Halt => (self.record.halted, self.record.failed) = (true, None),
            Step::MarkHealthy(_) => self.awaited = None,
            Step::CountConnections => {
                self.drain = Some(DrainProgress { elapsed: DRAIN_MIN, quiet: DRAIN_QUIET, since_count: Duration::ZERO })
            }
            Step::SetLimits => self.record.limits = Some(self.template.containers.iter().map(|c| c.limits.clone()).collect()),
            Step::Remove => (self.run, self.record.asked) = (None, None),
            Step::Unlink => self.link = LinkState::Absent,
            Step::StopContainer(_) | Step::RestartContainer(_) => panic!("the pod has no independent containers"),
            Step::Idle | Step::Forget | Step::Wait(_) | Step::Fail(_) => {}
        }
    }

    /// Whether the pod is in a valid final state for its assignment.
    fn has_converged(&self) -> bool {
        let Some(pod) = self.pod.as_ref().filter(|pod| pod.wanted != Wanted::Stop) else {
            return self.run.is_none() && self.link == LinkState::Absent;
        };
        let up = matches!(self.run, Some(PodState::Running | PodState::Frozen));
        match (pod.wanted, pod.power) {
            (Wanted::Drain, _) => !up,
            (_, Power::Off) => !up && self.record.halted,
            (_, Power::On) if up => {
                let given = projected::versions(&self.template, &self.given);
                self.run == Some(PodState::Running) && self.link == LinkState::Ready && self.record.given == Some(given)
            }
            (_, Power::Frozen) if up => self.run == Some(PodState::Frozen),
            _ => self.record.failed.is_some() || (self.run == Some(PodState::Stopped) && self.exit_code.is_some()),
        }
    }
}

/// Returns a model for every combination of driver state and record flags.
fn initial_states(pod: Option<PodAssignment>, restart: Restart) -> Vec<Model> {
    let mut template = testing::template();
    template.containers[0].restart = restart;
    template.containers[0].files = vec![config()];
    let given =
        BTreeMap::from([("config/app".to_owned(), ProjectedContent { version: 2, text: ProjectedText::Plain("".into()) })]);
    let had = Some([("config/app".to_owned(), 1)].into());
    let record = PodRecord { asked: Some(1), given: had, ..PodRecord::new("c1".to_owned(), ContainerKind::App) };
    let mut all = Vec::new();
    for bits in 0..256u32 {
        let bit = |n: u32| bits >> n & 1 == 1;
        let failed = bit(5).then(|| Failure { message: "no".to_owned(), last_lines: Vec::new(), exit_code: None });
        template.containers[0].on_change = if bit(7) { OnChange::Restart } else { OnChange::Nothing };
        let record = PodRecord { halted: bit(3), starting: bit(4), failed, ..record.clone() };
        for (run, link) in [
            (None, LinkState::Absent),
            (None, LinkState::Unverified),
            (Some(PodState::Stopped), LinkState::Absent),
            (Some(PodState::Stopped), LinkState::Ready),
            (Some(PodState::Running), LinkState::Unverified),
            (Some(PodState::Running), LinkState::Ready),
            (Some(PodState::Frozen), LinkState::Ready),
        ] {
            let exit_code = (run == Some(PodState::Stopped) && bit(2)).then_some(1);
            all.push(Model {
                pod: pod.clone(),
                template: template.clone(),
                given: given.clone(),
                record: record.clone(),
                run,
                exit_code,
                link,
                bridge: bit(0) || run.is_some(),
                image: bit(1),
                ailing: bit(6),
                awaited: bit(6).then(|| testing::name("db")),
                drain: None,
            });
        }
    }
    all
}

#[test]
fn a_pod_converges_from_every_initial_state() {
    let images = LocalImages::from([(testing::DIGEST.to_owned(), Arc::new(testing::image(Default::default())))]);
    let mut told = vec![None];
    for wanted in [Wanted::Run, Wanted::Drain, Wanted::Stop] {
        for power in [Power::On, Power::Off, Power::Frozen] {
            for restarts in [1, 2] {
                told.push(Some(PodAssignment { wanted, power, restarts, ..testing::pod("c1", 5) }));
            }
        }
    }
    let mut tried = 0;
    for pod in told {
        for restart in [Restart::No, Restart::OnFailure, Restart::Always] {
            for begin in initial_states(pod.clone(), restart) {
                let (mut model, mut taken) = (begin, Vec::new());
                loop {
                    let step = model.next(&images);
                    if matches!(step, Step::Idle | Step::Forget) {
                        break;
                    }
                    model.apply(&step);
                    taken.push(step);
                    assert!(taken.len() < 12, "the pod does not converge: {taken:?}");
                }
                assert!(model.has_converged(), "{pod:?} {restart:?} {taken:?} {:?} {:?}", model.run, model.record);
                tried += 1;
            }
        }
    }
    assert_eq!(tried, 19 * 3 * 256 * 7);
}
