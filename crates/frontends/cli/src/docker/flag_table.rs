//! Generates `docs/reference/docker-flags.md`, which lists how Roost handles each Docker flag, from the clap definitions.
//! The test fails if the committed page differs.
//!
//! To regenerate the page: `ROOST_WRITE_DOCS=1 cargo test -p roost-cli --lib docker::flag_table`.

use super::ignored_flags::{BuildFlagSet, FlagSet, PullFlagSet, RmFlagSet, RunFlagSet, UnsupportedFlag};
use clap::{Arg, Command};
use std::{fmt::Write as _, fs, path::Path};

/// A Docker command, with its Roost equivalent, its flags, and those of its flags that Roost does not support.
struct DockerCommand {
    name: &'static str,
    roost_command: &'static str,
    flags: &'static str,
    unsupported: &'static [UnsupportedFlag],
}

/// The commands and flags in the reference of Docker 29, without the Windows-only flags.
const COMMANDS: &[DockerCommand] = &[
    DockerCommand {
        name: "run",
        roost_command: "run",
        flags: "add-host annotation attach blkio-weight blkio-weight-device cap-add cap-drop cgroup-parent cgroupns cidfile cpu-period \
                cpu-quota cpu-rt-period cpu-rt-runtime cpu-shares cpus cpuset-cpus cpuset-mems detach detach-keys device device-cgroup-rule \
                device-read-bps device-read-iops device-write-bps device-write-iops dns dns-option dns-search domainname entrypoint env \
                env-file expose gpus group-add health-cmd health-interval health-retries health-start-interval health-start-period \
                health-timeout hostname init interactive ip ip6 ipc label label-file link link-local-ip log-driver log-opt mac-address \
                memory memory-reservation memory-swap memory-swappiness mount name network network-alias no-healthcheck oom-kill-disable \
                oom-score-adj pid pids-limit platform privileged publish publish-all pull quiet read-only restart rm runtime security-opt \
                shm-size sig-proxy stop-signal stop-timeout storage-opt sysctl tmpfs tty ulimit use-api-socket user userns uts volume \
                volume-driver volumes-from workdir",
        unsupported: RunFlagSet::ALL,
    },
    DockerCommand {
        name: "create",
        roost_command: "create",
        flags: "add-host annotation attach blkio-weight blkio-weight-device cap-add cap-drop cgroup-parent cgroupns cidfile cpu-period \
                cpu-quota cpu-rt-period cpu-rt-runtime cpu-shares cpus cpuset-cpus cpuset-mems device device-cgroup-rule device-read-bps \
                device-read-iops device-write-bps device-write-iops dns dns-option dns-search domainname entrypoint env env-file expose gpus \
                group-add health-cmd health-interval health-retries health-start-interval health-start-period health-timeout hostname init \
                interactive ip ip6 ipc label label-file link link-local-ip log-driver log-opt mac-address memory memory-reservation \
                memory-swap memory-swappiness mount name network network-alias no-healthcheck oom-kill-disable oom-score-adj pid pids-limit \
                platform privileged publish publish-all pull quiet read-only restart rm runtime security-opt shm-size stop-signal \
                stop-timeout storage-opt sysctl tmpfs tty ulimit use-api-socket user userns uts volume volume-driver volumes-from workdir",
        unsupported: RunFlagSet::ALL,
    },
    DockerCommand {
        name: "exec",
        roost_command: "exec",
        flags: "detach detach-keys env env-file interactive privileged tty user workdir",
        unsupported: &[],
    },
    DockerCommand {
        name: "ps",
        roost_command: "ps",
        flags: "all filter format last latest no-trunc quiet size",
        unsupported: &[],
    },
    DockerCommand { name: "logs", roost_command: "logs", flags: "details follow since tail timestamps until", unsupported: &[] },
    DockerCommand { name: "cp", roost_command: "cp", flags: "archive follow-link quiet", unsupported: &[] },
    DockerCommand { name: "rm", roost_command: "rm", flags: "force link volumes", unsupported: RmFlagSet::ALL },
    DockerCommand { name: "inspect", roost_command: "inspect", flags: "format size type", unsupported: &[] },
    DockerCommand { name: "stats", roost_command: "stats", flags: "all format no-stream no-trunc", unsupported: &[] },
    DockerCommand {
        name: "build",
        roost_command: "build",
        flags: "add-host build-arg cache-from cgroup-parent compress cpu-period cpu-quota cpu-shares cpuset-cpus cpuset-mems file force-rm \
                iidfile label memory memory-swap network no-cache platform pull quiet rm secret security-opt shm-size squash tag target ulimit",
        unsupported: BuildFlagSet::ALL,
    },
    DockerCommand {
        name: "images",
        roost_command: "image list",
        flags: "all digests filter format no-trunc quiet tree",
        unsupported: &[],
    },
    DockerCommand { name: "pull", roost_command: "image pull", flags: "all-tags platform quiet", unsupported: PullFlagSet::ALL },
    DockerCommand { name: "push", roost_command: "image push", flags: "all-tags platform quiet", unsupported: PullFlagSet::ALL },
];

/// How Roost handles a Docker flag.
enum Support<'a> {
    Supported(&'a Arg),
    Unsupported(&'a UnsupportedFlag),
    Missing,
}

fn flag_support<'a>(command: &'a Command, docker: &DockerCommand, flag: &str) -> Support<'a> {
    let idle = docker.unsupported.iter().find(|idle| idle.name == flag);
    let known = |arg: &&Arg| arg.get_long() == Some(flag) || arg.get_all_aliases().is_some_and(|aliases| aliases.contains(&flag));
    match (idle, command.get_arguments().find(known)) {
        (Some(idle), Some(_)) => Support::Unsupported(idle),
        (None, Some(arg)) => Support::Supported(arg),
        (_, None) => Support::Missing,
    }
}

/// Returns the page's text, the number of supported flags, and the total number of flags.
fn render_page() -> (String, usize, usize) {
    let all = crate::definition();
    let (mut text, mut does, mut count) = (HEAD.to_owned(), 0, 0);
    for theirs in COMMANDS {
        let command = theirs.roost_command.split(' ').fold(&all, |command, word| command.find_subcommand(word).unwrap());
        writeln!(text, "\n## docker {}\n\n| Flag | Here | |\n|---|---|---|", theirs.name).unwrap();
        for flag in theirs.flags.split_whitespace() {
            count += 1;
            let (here, what) = match flag_support(command, theirs, flag) {
                Support::Supported(arg) => {
                    does += 1;
                    ("does", arg.get_help().map(ToString::to_string).unwrap_or_default())
                }
                Support::Unsupported(idle) if idle.rejected => ("refused", idle.reason.to_owned()),
                Support::Unsupported(idle) => ("no effect", idle.reason.to_owned()),
                Support::Missing => ("missing", String::new()),
            };
            writeln!(text, "| `--{flag}` | {here} | {} |", what.replace('|', "\\|")).unwrap();
        }
    }
    (text, does, count)
}

const HEAD: &str = "# What docker's flags do here

`roost` accepts the command lines of `docker run`, `create`, `exec`, `ps`, `logs`, `cp`, `rm`, `inspect`, `stats`, `build`, `images`, `pull` and `push`
unchanged: everything after the image is the command. The tables show whether each flag works as in Docker, has no effect
(Roost then prints a note), or is refused. Docker's Windows-only flags are left out.

One default differs: containers that were running when their server went down start again when it is back, regardless of `--restart`.
";

#[test]
fn the_page_matches_the_command_line() {
    let (text, does, count) = render_page();
    let missing: Vec<&str> = text.lines().filter(|line| line.contains("| missing |")).collect();
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/docker-flags.md");
    if std::env::var_os("ROOST_WRITE_DOCS").is_some() {
        fs::write(&file, &text).unwrap();
    }
    assert!(missing.is_empty(), "{does} of {count} flags are supported, missing:\n{}", missing.join("\n"));
    assert!(does * 10 >= count * 9, "only {does} of {count} flags are supported");
    assert!(
        fs::read_to_string(&file).unwrap_or_default() == text,
        "docs/reference/docker-flags.md is out of date: run this test with ROOST_WRITE_DOCS=1"
    );
}
