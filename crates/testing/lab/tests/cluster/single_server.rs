//! Tests a single machine without configuration: `roost up -d`, a container that serves a page, and `roost down`, which must
//! leave nothing behind.
//!
//! Namespaces with an empty `/run` and an empty state directory stand in for the machine. Cgroups cannot be isolated in the same
//! way, so everything is one test: two such machines would find each other's cgroups.

use lab::{Output, RootFs, TestCommand, binary, eventually};
use std::{collections::BTreeSet, path::Path, process::Command, time::Duration};

/// A generous timeout for the whole script on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The cgroup of a Roost installation that runs directly on the host. The test must not touch that cgroup, so it waits until the
/// cgroup is gone.
const HOST_CGROUP: &str = "/sys/fs/cgroup/pids/roost";

/// Defines the shell function `look`, which lists every kind of resource that Roost creates on a machine.
const INVENTORY_FUNCTION: &str = r#"
look() {
    echo "== $1"
    running=$(ps -e -o pid=,args=)
    echo "$running" | grep -v -e '^ *1 ' -e ' ps -e' | sed 's/^ *[0-9]* /process /'
    sed 's/^[^ ]* [^ ]* [^ ]* [^ ]* \([^ ]*\) .*/mount \1/' /proc/self/mountinfo
    ip -brief link | sed 's/^\([^ ]*\) .*/link \1/'
    ip rule | sed 's/^/rule /'
    ip netns | sed 's/^/netns /'
    nft list ruleset | sed 's/^/nft /'
    find /sys/fs/cgroup -maxdepth 3 -type d -path '*/roost' | sed 's/^/group /'
    find /run /var/lib/roost /etc/systemd/system -name '*roost*' | sed 's/^/file /'
    find /var/lib/roost -mindepth 1 | sed 's/^/file /'
}
"#;

/// The commands of a first-time user, followed by a second run in which Roost's processes are killed before `roost down`.
const SCRIPT: &str = r#"
mount -t tmpfs none /run && mount -t tmpfs none /var/lib && mkdir /var/lib/roost && mount -t tmpfs none /var/lib/roost && ip link set lo up && hostname one
look before
echo "== up"
"$1" up -d && "$1" image import "$2" --name tiny && "$1" run -d web tiny -p 8080:80 -- /bin/httpd -f -p 80 -h /www
echo "exit $?"
curl --silent --show-error --max-time 5 localhost:8080
"$1" up -d
echo "exit $?"
"$1" exec web -- /bin/hostname
look during
echo "== down"
"$1" down
echo "exit $?"
look after
echo "== again"
"$1" up -d && "$1" image import "$2" --name tiny && "$1" run -d web tiny -p 8080:80 -- /bin/sleep 600
echo "exit $?"
for part in agent manager daemon; do kill -9 $(pgrep -f "roost $part"); done
"$1" down
echo "exit $?"
look forced
"$1" ls --socket /run/roost/api.sock
echo "exit $?"
"$1" down
echo "exit $?"
"#;

/// Returns the section of the script's output under the heading `name`.
fn section<'a>(out: &'a Output, name: &str) -> &'a str {
    let heading = format!("== {name}\n");
    let start = out.stdout.find(&heading).unwrap_or_else(|| panic!("no {name}\n{out}")) + heading.len();
    out.stdout[start..].split("== ").next().unwrap_or_default()
}

fn section_lines<'a>(out: &'a Output, name: &str) -> BTreeSet<&'a str> {
    section(out, name).lines().collect()
}

#[test]
fn up_run_curl_down() {
    eventually(TIMEOUT, "no other Roost on this machine", || !Path::new(HOST_CGROUP).exists());
    let files = tempfile::tempdir().unwrap();
    let archive = files.path().join("tiny.tar");
    RootFs::tiny().write(&archive);
    let mut command = Command::new("unshare");
    command.args([
        "--mount",
        "--net",
        "--uts",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
        "sh",
        "-c",
        &[INVENTORY_FUNCTION, SCRIPT].concat(),
        "sh",
    ]);
    command.arg(binary()).arg(&archive);
    let out = TestCommand::new(command).timeout(TIMEOUT).run().assert_code(0);
    assert!(section(&out, "up").starts_with("web\nexit 0\ntiny\nexit 0\nweb\n"), "{out}");
    assert!(out.stderr.contains("✓ cluster \"home\" is up") && out.stderr.contains("✓ web running on one at 10.0.1.2"), "{out}");
    let (before, during) = (section_lines(&out, "before"), section_lines(&out, "during"));
    // Check that the inventory detects each kind of resource. Otherwise an empty difference afterwards would prove nothing.
    for kind in ["process ", "mount ", "link roost0", "nft ", "group ", "file "] {
        assert!(during.difference(&before).any(|line| line.starts_with(kind)), "nothing of {kind} while it runs\n{out}");
    }
    assert!(section(&out, "down").starts_with("exit 0\n"), "{out}");
    // The namespace inherits the mounts of other tests, and loses one when that test deletes the directory.
    let is_deleted = |line: &str| line.strip_prefix("mount ").is_some_and(|path| !Path::new(path).exists());
    let after = section_lines(&out, "after");
    assert!(after.is_subset(&before) && before.difference(&after).all(|line| is_deleted(line)), "{out}");
    assert!(section(&out, "again").starts_with("web\nexit 0\nexit 0\n"), "{out}");
    let forced = section_lines(&out, "forced");
    let left: Vec<_> = forced.difference(&before).filter(|line| !line.starts_with("exit ")).collect();
    assert!(left.is_empty(), "{left:?}\n{out}");
    assert!(out.stdout.ends_with("exit 8\nexit 0\n"), "{out}");
}
