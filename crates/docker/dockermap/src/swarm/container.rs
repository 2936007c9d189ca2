//! Converts between a task's spec and the first container of a pod.

use super::{
    given, invalid_choice,
    spec::{self, Amounts, ContainerSpec, Driver, Healthcheck, Resources, TaskSpec, nanos, signed},
};
use crate::container::{
    health,
    mounts::{MountKind, MountRequest},
};
use api::{
    Bytes, Cpu, Error, Result,
    collections::CollectMap as _,
    spec::{ContainerTemplate, ImageRef, Limits, Logging, Swap, Ulimit},
};
use serde_json::json;

/// The billionths of a core in a thousandth.
pub const NANOS_PER_CPU_UNIT: u32 = 1_000_000;

pub fn describe(main: &ContainerTemplate) -> TaskSpec {
    let capabilities =
        |all: &[String]| all.iter().map(|one| if one == "ALL" { one.clone() } else { format!("CAP_{one}") }).collect();
    let ulimit = |(name, own): (&String, &Ulimit)| spec::Ulimit {
        name: name.clone(),
        soft: own.soft.map_or(-1, signed),
        hard: own.hard.map_or(-1, signed),
    };
    let mut container = ContainerSpec {
        image: main.image.name.clone(),
        command: main.entrypoint.clone().unwrap_or_default(),
        args: main.command.clone().unwrap_or_default(),
        env: main.env.iter().map(|(name, value)| format!("{name}={value}")).collect(),
        dir: main.workdir.clone().unwrap_or_default(),
        user: main.user.clone().unwrap_or_default(),
        groups: main.rights.groups.clone(),
        init: main.tuning.init,
        tty: main.terminal,
        open_stdin: main.stdin,
        read_only: main.read_only,
        mounts: describe_mounts(main),
        stop_signal: main.tuning.stop_signal.clone().unwrap_or_default(),
        health: describe_health(main),
        sysctls: main.tuning.sysctls.clone(),
        cap_add: capabilities(&main.rights.add),
        cap_drop: capabilities(&main.rights.drop),
        ulimits: main.tuning.ulimits.iter().map(ulimit).collect(),
        oom_score: main.tuning.oom_score.unwrap_or_default(),
        ..ContainerSpec::default()
    };
    container.privileges.seccomp.mode.extend(main.rights.unfiltered.then_some("unconfined"));
    TaskSpec { container, resources: describe_limits(&main.limits), log: describe_log(&main.logging), ..TaskSpec::default() }
}

/// Applies the differences between two specs, and returns warnings. Log options without an effect are removed from `task`, because
/// they may hold tokens.
pub fn apply(main: &mut ContainerTemplate, before: &TaskSpec, task: &mut TaskSpec) -> Result<Vec<String>> {
    let (old, new) = (&before.container, &task.container);
    if new.image != old.image {
        main.image = ImageRef { name: new.image.clone(), digest: None };
    }
    if new.command != old.command {
        main.entrypoint = given(&new.command);
    }
    if new.args != old.args {
        main.command = given(&new.args);
    }
    if new.health != old.health {
        let check = serde_json::from_value::<health::Healthcheck>(json!(new.health));
        check.map_err(|_| Error::usage("the times of a health check cannot be negative"))?.apply(main)?;
    }
    if new.mounts != old.mounts {
        main.mounts.clear();
        main.volumes.clear();
        main.tuning.tmpfs.retain(|target, _| new.mounts.iter().any(|one| one.target == *target && old.mounts.contains(one)));
        new.mounts.iter().try_for_each(|mount| add_mount(main, mount))?;
    }
    if task.resources != before.resources {
        set_limits(&mut main.limits, &task.resources);
    }
    set_variables(main, &new.env)?;
    set_process(main, old, new)?;
    if task.log == before.log { Ok(Vec::new()) } else { set_log(&mut main.logging, &mut task.log) }
}

fn set_variables(main: &mut ContainerTemplate, entries: &[String]) -> Result<()> {
    let before = std::mem::take(&mut main.env);
    for (name, value) in entries.iter().filter_map(|entry| entry.split_once('=')) {
        if before.get(name).is_none_or(|old| old != value) {
            refuse_template(&format!("the variable {name}"), value)?;
        }
        main.env.insert(name.to_owned(), value.to_owned());
    }
    Ok(())
}

pub fn refuse_template(what: &str, text: &str) -> Result<()> {
    if text.contains("{{") {
        return Err(Error::usage(format!("{what} is a template, which Roost does not fill in: give a fixed value")));
    }
    Ok(())
}

fn set_process(main: &mut ContainerTemplate, old: &ContainerSpec, new: &ContainerSpec) -> Result<()> {
    if !matches!(new.isolation.as_str(), "" | "default") {
        return Err(invalid_choice("Isolation", &new.isolation, "default"));
    }
    (main.workdir, main.user) = (given(&new.dir), given(&new.user));
    (main.terminal, main.stdin, main.read_only) = (new.tty, new.open_stdin, new.read_only);
    let (rights, tuning) = (&mut main.rights, &mut main.tuning);
    if (&new.cap_add, &new.cap_drop) != (&old.cap_add, &old.cap_drop) {
        let bare = |all: &[String]| all.iter().map(|one| one.to_uppercase().trim_start_matches("CAP_").to_owned()).collect();
        (rights.add, rights.drop) = (bare(&new.cap_add), bare(&new.cap_drop));
    }
    rights.groups.clone_from(&new.groups);
    rights.unfiltered = new.privileges.seccomp.mode == "unconfined";
    rights.new_privileges &= !new.privileges.no_new_privileges;
    (tuning.init, tuning.stop_signal, tuning.oom_score) = (new.init, given(&new.stop_signal), given(&new.oom_score));
    tuning.sysctls.clone_from(&new.sysctls);
    let ulimit = |one: &spec::Ulimit| Ulimit { soft: one.soft.try_into().ok(), hard: one.hard.try_into().ok() };
    tuning.ulimits = new.ulimits.iter().map(|one| (one.name.clone(), ulimit(one))).collect_map();
    Ok(())
}

/// Describes a check that runs a command. Docker cannot express the others.
fn describe_health(main: &ContainerTemplate) -> Healthcheck {
    let (pace, set) = (&main.image_pace, |span: Option<api::Span>| span.map_or(0, nanos));
    let Some(check) = &main.health else {
        return Healthcheck {
            test: Vec::new(),
            interval: set(pace.interval),
            timeout: set(pace.timeout),
            retries: pace.retries.unwrap_or_default(),
            start_period: set(pace.start_period),
            start_interval: set(pace.start_interval),
        };
    };
    serde_json::from_value(health::to_json(check)).ok().filter(|own: &Healthcheck| !own.test.is_empty()).unwrap_or_default()
}

fn describe_mounts(main: &ContainerTemplate) -> Vec<spec::Mount> {
    let plain = |kind: &str, target: &String| spec::Mount { kind: kind.into(), target: target.clone(), ..Default::default() };
    let named = main.mounts.iter().map(|own| {
        let mut mount = plain(if own.source.starts_with('/') { "bind" } else { "volume" }, &own.target);
        (mount.source, mount.read_only, mount.bind.create) = (own.source.clone(), own.read_only, own.create);
        (mount.volume.no_copy, mount.volume.subpath) = (own.no_copy, own.subpath.clone().unwrap_or_default());
        mount
    });
    let anonymous = main.volumes.iter().map(|target| plain("volume", target));
    named.chain(anonymous).chain(main.tuning.tmpfs.keys().map(|target| plain("tmpfs", target))).collect()
}

fn add_mount(main: &mut ContainerTemplate, mount: &spec::Mount) -> Result<()> {
    refuse_template("the source of a mount", &mount.source)?;
    let mount = spec::Mount { kind: given(&mount.kind).unwrap_or("bind".to_owned()), ..mount.clone() };
    let request = serde_json::from_value::<MountRequest>(json!(mount));
    match request.map_err(|_| Error::usage("the size of a mount cannot be negative"))?.to_mount()? {
        MountKind::Tmpfs(target, _) if main.tuning.tmpfs.contains_key(&target) => {}
        added => added.add_to(main),
    }
    Ok(())
}

fn describe_limits(limits: &Limits) -> Resources {
    let amounts = |cpu: Cpu, memory: Bytes, pids: Option<u32>| Amounts {
        nano_cpus: i64::from(cpu.0) * i64::from(NANOS_PER_CPU_UNIT),
        memory: signed(memory.0),
        pids: pids.unwrap_or_default().cast_signed(),
    };
    let memory = limits.memory.unwrap_or_default();
    Resources {
        limits: amounts(limits.cpu.unwrap_or_default(), memory, limits.pids),
        reservations: amounts(limits.reserved_cpu(), limits.reserved_memory(), None),
        // Older clients would drop these two when they send the spec back.
        swap: None,
        swappiness: None,
    }
}

fn set_limits(limits: &mut Limits, resources: &Resources) {
    let positive = |number: i64| u64::try_from(number).ok().filter(|number| *number > 0);
    let cores =
        |nanos| positive(nanos).map(|nanos| Cpu(nanos.div_ceil(NANOS_PER_CPU_UNIT.into()).try_into().unwrap_or(u32::MAX)));
    let (most, least) = (&resources.limits, &resources.reservations);
    (limits.cpu, limits.memory) = (cores(most.nano_cpus), positive(most.memory).map(Bytes));
    limits.pids = most.pids.try_into().ok().filter(|pids| *pids > 0);
    // In Swarm a limit reserves nothing, whereas Roost would reserve all of it by default.
    limits.cpu_reservation = cores(least.nano_cpus).or(limits.cpu.map(|_| Cpu(0)));
    limits.memory_reservation = positive(least.memory).map(Bytes).or(limits.memory.map(|_| Bytes(0)));
    let total = |swap: u64| Swap::Total(Bytes(swap.saturating_add(limits.memory.unwrap_or_default().0)));
    limits.swap = resources.swap.map(|swap| swap.try_into().map_or(Swap::Unlimited, total)).or(limits.memory.and(limits.swap));
    limits.swappiness = resources.swappiness.map_or(limits.swappiness, |percent| percent.try_into().ok());
}

fn describe_log(logging: &Logging) -> Driver {
    let name = match logging {
        Logging { off: true, .. } => "none",
        Logging { journald: true, .. } => "journald",
        Logging { file_size: None, files: None, .. } => "",
        _ => "json-file",
    };
    let options = [
        ("max-size", logging.file_size.map(|size| size.to_string())),
        ("max-file", logging.files.map(|count| count.to_string())),
        ("tag", logging.tag.clone()),
    ];
    let options = options.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect_map();
    Driver { name: name.to_owned(), options }
}

fn set_log(logging: &mut Logging, driver: &mut Driver) -> Result<Vec<String>> {
    let Driver { name, options } = driver;
    let count = options.len();
    options.retain(|key, _| key == "max-size" || key == "max-file" || (key == "tag" && name == "journald"));
    let files = options.get("max-file").map(|text| text.parse().map_err(|_| invalid_choice("max-file", text, "a number")));
    *logging = Logging {
        off: name == "none",
        journald: name == "journald",
        file_size: options.get("max-size").filter(|text| *text != "-1").map(|text| text.parse()).transpose()?,
        files: files.transpose()?,
        tag: options.get("tag").cloned(),
    };
    let ignored = match name.as_str() {
        "" | "json-file" | "local" | "journald" | "none" if options.len() == count => return Ok(Vec::new()),
        "" | "json-file" | "local" | "journald" | "none" => "a log option other than max-size and max-file",
        _ => "this log driver",
    };
    Ok(vec![format!("{ignored} has no effect: Roost stores the log in its own files")])
}
