//! Applies random changes to jobs and containers through the command line.

use crate::model::{Container, Job, Model, Outcome, State};
use lab::{Lab, Rng};

/// The jobs that the test creates and deletes, each with its extra flags, such as a published port or a health check.
const JOBS: [(&str, &str); 4] =
    [("a", ""), ("b", "-p 9001:80 "), ("c", "--health-cmd /bin/true --health-interval 1s "), ("d", "-s spread ")];
/// The names of the standalone containers that the test creates and deletes.
const STANDALONE: [&str; 4] = ["u", "v", "w", "x"];
const MAX_INSTANCES: u64 = 4;
/// The arguments for a program that has no signal handlers and runs until it is stopped.
const PROGRAM: &str = "-- /bin/sleep 100000";

/// Applies one random change to a job or a standalone container.
pub fn apply_random(lab: &Lab, model: &mut Model, rng: &mut Rng) {
    let now = model.observe(lab);
    if rng.next_below(2) == 0 { change_job(lab, (model, now), rng) } else { change_container(lab, (model, now), rng) }
}

fn next_mark(model: &mut Model) -> String {
    model.marks += 1;
    format!("m{}", model.marks)
}

fn change_job(lab: &Lab, (model, now): (&mut Model, State), rng: &mut Rng) {
    let (name, special) = rng.choose(&JOBS);
    let (count, mut next, fresh) = (1 + rng.next_below(MAX_INSTANCES), now.clone(), next_mark(model));
    let line = match (now.jobs.get(*name), rng.next_below(4)) {
        (None, _) => {
            next.jobs.insert((*name).to_owned(), Job { count, mark: fresh.clone() });
            format!("addjob tiny {count} --name {name} {special}--env MARK={fresh} --stop-timeout 200ms --detach {PROGRAM}")
        }
        (Some(_), 0) => {
            next.jobs.remove(*name);
            format!("deljob {name} --detach")
        }
        (Some(job), 1) => {
            next.jobs.insert((*name).to_owned(), Job { mark: fresh.clone(), ..job.clone() });
            format!("upgradejob {name} --env MARK={fresh} --parallel 2 --detach")
        }
        (Some(job), _) => {
            next.jobs.insert((*name).to_owned(), Job { count, ..job.clone() });
            format!("scalejob {name} {count} --detach")
        }
    };
    model.change(lab, &line, next);
}

fn change_container(lab: &Lab, (model, now): (&mut Model, State), rng: &mut Rng) {
    let (name, other) = (*rng.choose(&STANDALONE), *rng.choose(&STANDALONE));
    let mut next = now.clone();
    let Some(lone) = now.containers.get(name) else {
        let (fresh, pids) = (next_mark(model), 50);
        next.containers.insert(name.to_owned(), Container { mark: fresh.clone(), pids });
        let line =
            format!("create {name} tiny --restart always --label mark={fresh} --pids {pids} --stop-timeout 200ms {PROGRAM}");
        model.change(lab, &line, next);
        model.should_run.insert(fresh, false);
        return;
    };
    let power = |model: &mut Model, word: &str, on: bool| match model.change(lab, &format!("{word} {name} --detach"), now.clone())
    {
        Outcome::Acknowledged => drop(model.should_run.insert(lone.mark.clone(), on)),
        Outcome::Rejected => {}
        Outcome::Interrupted => drop(model.should_run.remove(&lone.mark)),
    };
    match rng.next_below(8) {
        0..=2 => power(model, "start", true),
        3 => power(model, "stop", false),
        4 => power(model, "restart", true),
        5 if other != name && !now.containers.contains_key(other) => {
            next.containers.remove(name);
            next.containers.insert(other.to_owned(), lone.clone());
            model.change(lab, &format!("rename {name} {other}"), next);
        }
        6 => {
            let pids = 50 + u32::try_from(rng.next_below(50)).unwrap();
            next.containers.insert(name.to_owned(), Container { pids, ..lone.clone() });
            model.change(lab, &format!("set {name} --pids {pids} --detach"), next);
        }
        _ => {
            next.containers.remove(name);
            model.change(lab, &format!("rm -f {name} --detach"), next);
        }
    }
}
