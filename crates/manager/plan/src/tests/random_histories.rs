//! Property tests over random clusters and event sequences. Every planning pass must keep every invariant, and once the events
//! stop, as many instances must become ready as there is capacity for.

use super::simulation::{World, world};
use api::{
    Name,
    cluster::server::Liveness,
    plan::{Owner, RolloutState},
    spec::JobSpec,
};
use proptest::prelude::*;

const SERVERS: usize = 4;

pub fn events() -> impl Strategy<Value = Vec<String>> {
    let server = 1..=SERVERS;
    let job = prop::sample::select(vec!["a", "b", "c"]);
    let slot = 1u32..5;
    let event = prop_oneof![
        4 => (job.clone(), 0u32..9).prop_map(|(job, count)| format!("scale {job} {count}")),
        3 => (job.clone(), 1u32..4).prop_map(|(job, size)| format!("upgrade {job} memory={size}G")),
        1 => (job.clone(), 2u32..4).prop_map(|(job, revision)| format!("bad {job} {revision} fails")),
        1 => (job.clone(), 2u32..4).prop_map(|(job, revision)| format!("bad {job} {revision} hangs")),
        3 => (job.clone(), slot.clone()).prop_map(|(job, slot)| format!("fail {job}/{slot}")),
        2 => (job.clone(), slot.clone()).prop_map(|(job, slot)| format!("sick {job}/{slot}")),
        2 => (job.clone(), slot).prop_map(|(job, slot)| format!("done {job}/{slot}")),
        2 => server.clone().prop_map(|server| format!("lose s{server}")),
        1 => server.clone().prop_map(|server| format!("away s{server}")),
        1 => server.clone().prop_map(|server| format!("unknown s{server}")),
        3 => server.clone().prop_map(|server| format!("back s{server}")),
        2 => server.clone().prop_map(|server| format!("drain s{server}")),
        2 => server.prop_map(|server| format!("undrain s{server}")),
        1 => job.clone().prop_map(|job| format!("stop {job}")),
        2 => job.clone().prop_map(|job| format!("start {job}")),
        1 => job.prop_map(|job| format!("deljob {job}")),
        1 => Just("container c1 memory=1G".to_owned()),
        1 => Just("rm c1".to_owned()),
        4 => (1u32..4000).prop_map(|wait| format!("tick {wait}ms")),
        8 => Just("look".to_owned()),
    ];
    prop::collection::vec(event, 1..40)
}

pub fn initial_cluster() -> impl Strategy<Value = String> {
    let rules = vec![
        "",
        "per=2",
        "per=1",
        "strategy=spread",
        "strategy=binpack",
        "parallel=2",
        "avoid=c",
        "monitor=3s",
        "restart=on-failure",
        "global=yes",
        "retries=1000 together=2",
    ];
    let rules = prop::sample::select(
        [rules, vec!["per=1 monitor=2s", "parallel=2 monitor=5s", "volume=data", "volume=data per=1 monitor=2s"]].concat(),
    );
    (prop::collection::vec(4u32..12, SERVERS), prop::collection::vec((0u32..7, rules, prop::bool::ANY), 3)).prop_map(
        |(sizes, jobs)| {
            let servers = sizes.iter().enumerate().map(|(at, size)| format!("server s{} {size}G 8", at + 1));
            let jobs = jobs.iter().zip(["a", "b", "c"]).map(|((count, rules, group), job)| {
                // A group runs on a single server, so its jobs get none of the rules that spread instances over servers.
                let rules = if *group && !rules.contains("avoid") { "group=g" } else { rules };
                format!("job {job} {count} memory=1G {rules}")
            });
            servers.chain(jobs).collect::<Vec<_>>().join("\n")
        },
    )
}

/// Whether an event can be applied to the cluster. Events about jobs or instances that do not exist are skipped, because a user
/// could not trigger them.
pub fn is_applicable(world: &World, event: &str) -> bool {
    let words: Vec<&str> = event.split_whitespace().collect();
    match words[0] {
        "scale" | "upgrade" | "stop" | "start" => world.state.jobs.contains_key(words[1]),
        "fail" | "sick" | "busy" | "well" | "done" => {
            let (job, slot) = words[1].split_once('/').unwrap();
            let runs = |plan: &api::plan::JobPlan| {
                plan.placements.iter().any(|one| one.slot.to_string() == slot && one.wanted == api::plan::Wanted::Run)
            };
            world.state.jobs.contains_key(job) && world.state.job_plans.get(job).is_some_and(|plan| runs(plan))
        }
        "container" => !world.state.containers.contains_key(words[1]),
        "job" => !world.state.jobs.contains_key(words[1]) && !world.state.job_plans.contains_key(words[1]),
        _ => true,
    }
}

/// Whether this server could run one more instance of the job.
fn has_capacity_for(world: &World, server: &Name, job: &JobSpec) -> bool {
    let state = &world.state;
    let spec = &state.servers[server];
    let plan = &state.job_plans[&job.name];
    let revision = crate::effective_revision(job, Some(plan));
    let template = crate::template_of(job, revision).unwrap();
    let reserved: u64 = state
        .placements()
        .filter(|(_, one)| one.server == *server)
        .map(|(owner, one)| match owner {
            Owner::Job(name) => {
                let job = state.jobs.get(name);
                job.and_then(|job| crate::template_of(job, one.revision)).map_or(0, |template| template.memory().0)
            }
            Owner::Container(name) => state.containers.get(name).map_or(0, |lone| lone.template.memory().0),
        })
        .sum();
    let here = |name: &Name| state.placements().any(|(own, one)| own.name() == name && one.server == *server);
    let apart = |other: &JobSpec| job.placement.avoid.contains(&other.name) || other.placement.avoid.contains(&job.name);
    // Slots that will return to their volumes on this server count towards its per-server limit.
    let homes = plan.homes.iter().filter(|home| home.server == *server && home.slot <= job.count).map(|home| home.slot);
    let placed = plan.placements.iter().filter(|one| one.server == *server).map(|one| one.slot);
    let own = placed.chain(homes).collect::<std::collections::BTreeSet<_>>().len();
    let waits = |slot: u32| plan.waiting.iter().any(|waiting| waiting.slot == slot);
    let elsewhere = plan.homes.iter().any(|home| waits(home.slot) && home.server != *server);
    state.liveness(server) == Liveness::Alive
        && !spec.draining
        && !elsewhere
        && reserved + template.memory().0 <= spec.facts.memory.0
        && job.placement.per_server.is_none_or(|most| own < most as usize)
        && !state.jobs.values().any(|other| other.name != job.name && apart(other) && here(&other.name))
}

/// Checks that every slot of every job is ready, completed, or waiting because no server can run it.
fn check_converged(world: &World) -> Result<(), String> {
    for (name, job) in &world.state.jobs {
        let count = crate::workload::slots::Slots::of(&world.state, job).count();
        let Some(plan) = world.state.job_plans.get(name) else {
            return if count == 0 { Ok(()) } else { Err(format!("{name} has no plan")) };
        };
        let hopeless = plan.placements.iter().any(|one| !world.state.is_ready(one));
        let revision = crate::effective_revision(job, Some(plan));
        let done = plan.completed.iter().filter(|done| done.revision == revision).count();
        let at_once = job.task.as_ref().and_then(|task| task.parallelism).map_or(usize::MAX, |most| most as usize);
        if world.ready_count(name.as_str()) + plan.waiting.len() < (count as usize).saturating_sub(done).min(at_once) && !hopeless
        {
            return Err(format!("{name}: slots are neither ready nor waiting"));
        }
        let group = job.placement.group.is_some();
        let is_awaited = |server: &Name| {
            let number = u32::from(world.state.servers[server].number);
            plan.waiting.iter().any(|waiting| !job.placement.global || waiting.slot == number)
        };
        if let Some(server) =
            world.state.servers.keys().find(|server| is_awaited(server) && !group && has_capacity_for(world, server, job))
        {
            return Err(format!("{name} waits, and {server} would take it"));
        }
        if matches!(plan.rollout.as_ref().map(|rollout| rollout.state), Some(RolloutState::Running)) && plan.waiting.is_empty() {
            return Err(format!("the upgrade of {name} does not end"));
        }
    }
    Ok(())
}

#[test]
fn a_rollback_to_a_revision_with_data_keeps_the_invariants_when_some_slots_have_none() {
    let servers = "server s1 4G 8\nserver s2 4G 8\nserver s3 4G 8\nserver s4 6G 8";
    let mut world = world(&format!("{servers}\njob a 5 memory=1G volume=data\njob b 5 memory=1G volume=data"));
    world.run("settle\nupgrade b memory=1G\nlook\nscale b 8\ncontainer c1 memory=1G\nlook\nupgrade b memory=2G");
    world.heal();
    world.run("settle");
    assert_eq!(check_converged(&world), Ok(()));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, max_shrink_iters: 4_000, ..ProptestConfig::default() })]

    #[test]
    fn random_histories_converge_and_keep_every_invariant(start in initial_cluster(), events in events()) {
        let mut world = world(&start);
        // `incremental` makes its comparisons on these histories.
        world.follower = None;
        world.run("settle");
        for event in &events {
            if is_applicable(&world, event) {
                world.run(event);
            }
        }
        // Bring all servers back and clear all faults. After that the cluster must converge.
        for server in 1..=SERVERS {
            world.run(&format!("back s{server}\nundrain s{server}"));
        }
        world.heal();
        world.run("settle");
        prop_assert_eq!(check_converged(&world), Ok(()), "after\n{}\n{}\n{}", start, events.join("\n"), world.show());
        for job in world.state.jobs.clone().keys() {
            world.run(&format!("deljob {job}"));
        }
        world.run("rm c1\nsettle");
        prop_assert!(world.state.job_plans.is_empty() && world.state.container_plans.is_empty(), "{}", world.show());
        prop_assert!(world.state.reports.values().all(|report| report.instances.is_empty()));
    }
}
