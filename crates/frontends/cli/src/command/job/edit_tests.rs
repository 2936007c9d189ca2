//! Tests that `job upgrade` can change and reset every setting that `job add` takes.

use super::{
    args::{AddArgs, UpgradeArgs},
    edit::{self, RemovalArgs},
    settings::SettingArgs,
};
use crate::docker::ignored_flags::{FlagSet, RunFlagSet};
use api::spec::JobDefinition;
use clap::{Args, Command, FromArgMatches};
use std::collections::BTreeSet;

/// An example of every flag that is a setting. Each starts with that flag, and may go on with others that it needs.
const EXAMPLES: &str = "--global; --group g; --per-server 2; --strategy spread; --require a=b; --avoid db; --on s1; --interval 5s;
    --parallel 2; --retries 2; --deadline 1m; --parallelism 2; --schedule @daily; --tz Asia/Tokyo --schedule @daily;
    --overlap queue --schedule @daily; --catch-up all --schedule @daily; --vip auto; --vip-port 80 --vip auto;
    --vip-by-source --vip auto; --vip-weight s1=2 --vip auto; --publish 8080:80; --env A=1; --env-file FILE; --label a=1;
    --annotation a=1; --label-file FILE; --volume v:/v; --mount type=tmpfs,target=/t --tmpfs /u; --config c; --secret s;
    --on-change restart; --after db; --cpu 1; --cpu-reservation 1; --cpu-quota 50000; --cpu-period 50000 --cpu-quota 50000;
    --cpu-shares 5; --cpuset-cpus 0; --cpuset-mems 0; --memory 1G; --memory-reservation 1G; --memory-swap 2G;
    --memory-swappiness 5; --oom-kill-disable; --pids 9; --storage-opt size=1G; --blkio-weight 50; --blkio-weight-device /dev/a:50;
    --device-read-bps /dev/a:1M; --device-write-bps /dev/a:1M; --device-read-iops /dev/a:9; --device-write-iops /dev/a:9; --user u;
    --workdir /w; --entrypoint e; --health-cmd true; --health-tcp 80; --health-http 80/a; --no-healthcheck;
    --health-interval 9s --health-tcp 80; --health-timeout 9s; --health-retries 9; --health-start-period 9s --healthy-deadline 1m;
    --health-start-interval 9s; --healthy-deadline 9s; --drain-timeout 9s; --stop-timeout 9s; --restart on-failure:3; --type system;
    --identity; --read-only; --cap-add NET_ADMIN; --cap-drop CHOWN; --device /dev/fuse; --gpus all; --device-cgroup-rule c_42:*_rmw;
    --group-add g; --security-opt seccomp=unconfined; --userns; --init; --stop-signal INT; --shm-size 1G; --oom-score-adj 5;
    --ulimit nofile=9; --sysctl net.a=1; --tmpfs /t; --network blue; --network-alias a; --hostname h; --domainname d --hostname h;
    --add-host h:10.0.0.1; --dns 10.0.0.1; --dns-search d; --dns-option ndots:2; --pid host; --ipc host; --uts host;
    --cgroupns host; --log-driver none; --log-opt max-file=5; --privileged; --nesting; --lxc a=b; --autostart-order 1;
    --autostart-delay 9s --autostart-order 1; --use-api-socket; -n blue";

/// The flags of `job add` that are not one setting. The last three accept only the value that is in force anyway.
const NOT_SETTINGS: [&str; 9] =
    ["name", "file", "output", "detach", "timeout", "dry-run", "volume-driver", "runtime", "isolation"];

fn flags<T: Args>() -> BTreeSet<String> {
    let command = T::augment_args(Command::new("job"));
    let names = |arg: &clap::Arg| [arg.get_long().map(str::to_owned), arg.get_short().map(|short| format!("-{short}"))];
    command.get_arguments().flat_map(names).flatten().collect()
}

fn parse(line: &str) -> UpgradeArgs {
    let words = ["upgrade", "web"].into_iter().chain(line.split_whitespace()).map(|word| word.replace("c_42:*_", "c 42:* "));
    let mut matches = UpgradeArgs::augment_args(Command::new("upgrade")).try_get_matches_from(words).unwrap();
    UpgradeArgs::from_arg_matches_mut(&mut matches).unwrap()
}

fn added(line: &str) -> JobDefinition {
    parse(line).settings.definition("app", Vec::new()).unwrap()
}

fn upgraded(mut job: JobDefinition, line: &str) -> api::Result<JobDefinition> {
    let args = parse(line);
    args.removals.apply(&mut job, "web")?;
    edit::apply(&mut job, &added(line), &args.settings.named.0);
    args.settings.check(&job).map(|()| job)
}

#[test]
fn every_setting_of_job_add_can_be_changed_and_reset() {
    let (add, upgrade) = (flags::<AddArgs>(), flags::<UpgradeArgs>());
    assert_eq!(Vec::from_iter(add.difference(&upgrade)), ["name"]);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "A=1\n").unwrap();
    let (plain, mut covered) = (SettingArgs::default().definition("app", Vec::new()).unwrap(), BTreeSet::new());
    for example in EXAMPLES.split(';').map(|example| example.trim().replace("FILE", file.path().to_str().unwrap())) {
        let changed = upgraded(plain.clone(), &example).unwrap();
        assert!(changed != plain && changed == added(&example), "{example}: {changed:?}");
        let named =
            example.split(' ').filter(|word| word.starts_with('-')).map(|flag| if flag == "-n" { "network" } else { flag });
        let reset = RemovalArgs { reset: named.chain(["restart"]).map(str::to_owned).collect(), ..RemovalArgs::default() };
        let mut back = changed;
        reset.apply(&mut back, "web").unwrap();
        assert_eq!(back, plain, "{example}");
        covered.insert(example.split(' ').next().unwrap().trim_start_matches("--").to_owned());
    }
    let is_setting = |flag: &&String| {
        !flag.starts_with('-')
            && !NOT_SETTINGS.contains(&flag.as_str())
            && RunFlagSet::ALL.iter().all(|own| own.name != flag.as_str())
    };
    assert_eq!(Vec::from_iter(add.difference(&covered).filter(is_setting)), Vec::<&String>::new(), "settings without an example");
}

#[test]
fn an_upgrade_keeps_what_it_does_not_name() {
    for (before, change, after) in [
        ("--health-tcp 80 --health-retries 9", "--health-cmd true", "--health-cmd true --health-retries 9"),
        ("--health-tcp 80", "--health-interval 1s", "--health-tcp 80 --health-interval 1s"),
        ("--stop-timeout 1s --strategy spread --init", "--stop-timeout 10s --strategy resource", "--init"),
        ("-v a:/a -v /b -v c:/c", "-v d:/b --volume-rm a", "-v c:/c -v d:/b"),
        ("-p 80:80 -p 81:81 -p 82:82", "-p 80:90 -p 81 --publish-rm 82", "-p 81:81 -p 80:90"),
        ("-e A=1 -e B=2 -l a=1", "--env-rm A --label-rm a", "-e B=2"),
        ("--cap-add NET_ADMIN --cap-add SYS_TIME", "--cap-drop SYS_TIME", "--cap-add NET_ADMIN --cap-drop SYS_TIME"),
        ("--schedule @daily --tz Asia/Tokyo --retries 2", "--schedule @hourly", "--schedule @hourly --tz Asia/Tokyo --retries 2"),
        ("--schedule @daily --deadline 1m", "--reset schedule", "--deadline 1m"),
        ("--restart no --deadline 1m", "--restart always", ""),
        ("--vip 10.0.0.5 --vip-port 80", "--vip auto --vip-by-source", "--vip 10.0.0.5 --vip-port 80 --vip-by-source"),
    ] {
        assert_eq!(upgraded(added(before), change).unwrap(), added(after), "{before}, then {change}");
    }
}

#[test]
fn removing_what_is_not_there_and_contradictions_are_errors() {
    for change in ["--env-rm A", "--label-rm a", "--volume-rm /a", "--publish-rm 80", "--reset memroy", "--tz UTC"] {
        assert!(upgraded(added(""), change).is_err(), "{change}");
    }
    assert!(upgraded(added("--schedule @daily"), "--restart always").is_err());
}
