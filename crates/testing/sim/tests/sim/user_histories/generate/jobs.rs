//! The command line's steps for jobs. They act on the jobs of every entrance.

use super::{BROKEN_UPGRADE, Draw, IMAGES, JOBS, Kind, VOLUMES, kind, service};
use crate::user_histories::step::{Intent, Step};
use sim::cluster::BROKEN_VARIABLE;

/// The job that keeps its data in a directory of its server.
const HOST_JOB: &str = "files";

pub const KINDS: &[Kind] = &[
    kind("job add", 8, add),
    kind("job add with a host directory", 1, |draw| {
        let name = draw.unused(&[HOST_JOB], &draw.listed.jobs)?;
        Some(Step::roost(format!("job add tiny 1 --name {name} -v /srv:/data -e KEEP_DATA=host/srv")))
    }),
    kind("job upgrade", 8, upgrade),
    kind(BROKEN_UPGRADE, 1, |draw| {
        let flags = format!("-e {BROKEN_VARIABLE}=1 --health-tcp 80 --healthy-deadline 3s");
        Some(Step::roost(format!("job upgrade {} {flags}", job(draw)?)))
    }),
    kind("job scale", 4, |draw| Some(Step::roost(format!("job scale {} {}", scalable(draw)?, draw.number(0..=3))))),
    kind("job rollback", 3, |draw| Some(Step::roost(format!("job rollback {}", draw.any(&draw.listed.changed_jobs)?)))),
    kind("job restart", 1, |draw| on_job(draw, "job restart")),
    kind("job stop", 2, |draw| on_job(draw, "job stop")),
    kind("job start", 2, |draw| on_job(draw, "job start")),
    kind("job delete", 4, |draw| on_job(draw, "job delete")),
    kind("job start-empty", 6, start_empty),
];

/// Returns a job. Those of Kubernetes are rare, because they refuse most commands.
fn job(draw: &Draw) -> Option<String> {
    draw.any(&draw.listed.jobs).filter(|name| !name.contains("--") || draw.chance(20))
}

/// Returns a job whose program allows several instances on one volume.
fn scalable(draw: &Draw) -> Option<String> {
    draw.any(draw.listed.jobs.iter().filter(|name| JOBS.contains(&name.as_str()) || *name == HOST_JOB))
}

fn on_job(draw: &Draw, command: &str) -> Option<Step> {
    Some(Step::roost(format!("{command} {}", job(draw)?)))
}

fn add(draw: &Draw) -> Option<Step> {
    let (name, service) = (draw.unused(JOBS, &draw.listed.jobs)?, service::Service::new(draw));
    let (flags, server) = (service.flags(&format!("anonymous/{name}/%")), service.server_flag("--on "));
    Some(Step::roost(format!("job add {} {} --name {name}{server} {flags}", service.image, service.count)))
}

fn upgrade(draw: &Draw) -> Option<Step> {
    let name = job(draw)?;
    let edit = match draw.number(0..=7) {
        0 | 1 => format!("-p {}:80", service::port(draw)),
        2 | 3 => format!("--image {}", draw.one(&IMAGES)),
        4 => format!("--on {}", draw.server()),
        5 if JOBS.contains(&name.as_str()) => format!("-v {0}:/data -e KEEP_DATA=volume/{0}", draw.one(VOLUMES)),
        _ => format!("-e MODE={}", draw.number(1..=9)),
    };
    Some(Step::roost(format!("job upgrade {name} {edit} --monitor 1s")))
}

fn start_empty(draw: &Draw) -> Option<Step> {
    let lost = draw.world.mounts.iter().filter(|mount| draw.world.servers_off.contains(&mount.place.server));
    let instance = draw.any(lost.map(|mount| &mount.reader).filter(|name| name.contains('/')))?;
    let data = draw.world.mounts.iter().filter(|mount| mount.reader == instance).map(|mount| Intent::GivesUp(mount.data.clone()));
    Some(Step::roost(format!("job start-empty {instance}")).means(data))
}
