//! Tests the flags of Docker commands other than `run`.

use crate::{SIZE, shell, with_images};
use lab::{Lab, eventually};
use std::{fs, os::unix::fs::MetadataExt as _, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn commands_other_than_run_work() {
    lab::share!(
        with_images(&[]),
        [
            flags_of_ps_logs_exec_inspect_and_rm_work,
            files_keep_their_owners_and_links_are_followed_when_asked,
            builds_take_their_file_and_cpu_limits_from_flags,
            behaviour_that_scripts_rely_on_matches_docker,
        ]
    );
}

fn flags_of_ps_logs_exec_inspect_and_rm_work(lab: &Lab) {
    let ok = |line: &str| shell(lab, line).run().assert_code(0).stdout.trim().to_owned();
    ok("docker run -d --name one stand-in");
    ok("docker run --name two --log-opt labels=tier --label tier=front stand-in sh -c 'echo a; sleep 0.2; echo b'");
    assert_eq!(ok("docker ps --all --last 1 --format '{{.Names}}'"), "two");
    assert_eq!(ok("docker ps --latest --quiet"), "two");
    assert!(ok("docker ps --size").contains("SIZE") && !ok("docker ps").contains("SIZE"));
    assert_eq!(ok("docker logs --follow two"), "a\nb", "following ends when the container has exited");
    let stamped = ok("docker logs --timestamps --tail 1 two");
    let (time, line) = stamped.split_once(' ').unwrap();
    assert!(time.starts_with("20") && time.ends_with('Z') && line == "b", "{stamped}");
    assert_eq!(ok("docker logs --until 2001-01-01T00:00:00Z two"), "");
    assert_eq!(ok("docker logs --details --tail 1 two"), "tier=front b");
    assert_eq!(ok("echo typed | docker exec --interactive one cat"), "typed");
    let terminal = shell(lab, "docker exec --tty one sh -c 'test -t 1 && echo yes'").on_terminal(SIZE).wait(0);
    assert!(terminal.contains("yes"), "{terminal}");
    let size: u64 = ok("docker inspect --size --format '{{.SizeRw}}' one").parse().unwrap();
    ok("docker exec one dd if=/dev/zero of=/large bs=1M count=1");
    assert!(ok("docker inspect --size --format '{{.SizeRw}}' one").parse::<u64>().unwrap() >= size + (1 << 20));
    shell(lab, "docker rm one").run().assert_code(4);
    ok("docker rm --force --volumes one two");
    assert_eq!(ok("docker ps --all --quiet"), "");
}

fn files_keep_their_owners_and_links_are_followed_when_asked(lab: &Lab) {
    let ok = |line: &str| shell(lab, line).run().assert_code(0).stdout.trim().to_owned();
    ok("docker run -d --name one stand-in && docker exec one sh -c 'echo x > /f; chown 1000:1000 /f; ln -s /f /link'");
    ok("docker cp one:/f plain && docker cp --archive one:/f kept");
    ok("docker cp one:/link link && docker cp --follow-link one:/link followed");
    let file = |name: &str| fs::symlink_metadata(lab.files().join("here").join(name)).unwrap();
    assert_eq!((file("plain").uid(), file("kept").uid()), (0, 1000));
    assert!(file("link").is_symlink() && file("followed").is_file());
}

fn builds_take_their_file_and_cpu_limits_from_flags(lab: &Lab) {
    let ok = |line: &str| shell(lab, line).run().assert_code(0).stdout.trim().to_owned();
    let folder = lab.files().join("here/app");
    fs::create_dir_all(&folder).unwrap();
    let quota = "cat /sys/fs/cgroup/cpu/cpu.cfs_quota_us /sys/fs/cgroup/cpu.max 2>/dev/null | cut -d ' ' -f 1 > /quota";
    let cores = "grep Cpus_allowed_list /proc/self/status | cut -f 2 > /cores";
    fs::write(folder.join("other.dockerfile"), format!("FROM tiny\nRUN {quota}; {cores}; true\n")).unwrap();
    let share = "--cpu-period 50000 --cpu-quota 20000 --cpu-shares 300 --cpuset-cpus 0";
    ok(&format!("docker build --file app/other.dockerfile --iidfile id {share} -t app app"));
    let id = fs::read_to_string(lab.files().join("here/id")).unwrap();
    assert!(id.starts_with("sha256:") && ok("docker images --digests app").contains("sha256:"), "{id}");
    assert_eq!(ok("docker run --rm app cat /quota /cores"), "40000\n0", "the quota is scaled to the fixed period");
}

fn behaviour_that_scripts_rely_on_matches_docker(lab: &Lab) {
    let ok = |line: &str| shell(lab, line).run().assert_code(0).stdout.trim().to_owned();
    ok("docker rm -f nobody");
    ok("docker run -d --name My_db stand-in");
    assert_eq!(ok("docker container ls -aq --filter name=^my_db$"), "my-db");
    assert_eq!(ok("docker ps -a --filter name=nobody --format '{{.Names}}'"), "");
    assert_eq!(ok("docker ps --filter name=nobody --format 'table {{.Names}}\t{{.Status}}'"), "NAMES   STATUS");
    assert_eq!(ok("docker inspect -f '{{index .Config.Labels \"none\"}}' my_db"), "");
    let address = lab.container("my-db").address.unwrap().to_string();
    assert!(ok("docker exec my_db nslookup my_db.internal").contains(&address));
    let id = ok("printf 'FROM tiny\nCMD [\"echo\", \"built\"]\n' | docker build -q -t app -");
    assert_eq!(ok(&format!("docker run --rm {id}")), "built");
    assert_eq!(ok(&format!("docker run --rm {} echo short", &id["sha256:".len()..][..12])), "short");
    ok("mkdir ctx; echo hi > ctx/f; printf 'FROM tiny\nCOPY f /f\nCMD [\"cat\", \"/f\"]\n' > ctx/Dockerfile");
    ok("tar cz -C ctx . | docker build -q -t ctx -");
    assert_eq!(ok("docker run --rm ctx"), "hi");
    ok("docker exec my_db touch /made && docker commit -m first -a me -c 'CMD [\"ls\", \"/made\"]' -c 'ENV A=b' my_db snap:1");
    assert_eq!(ok("docker run --rm snap:1"), "/made");
    assert_eq!(ok("docker run --rm snap:1 sh -c 'echo $A'"), "b");
    shell(lab, "docker commit -c 'COPPY a b' my_db snap:2").run().assert_code(2);
    ok("docker run -d --name again --restart always stand-in && docker kill again");
    let ended = || ok("docker ps -aq --filter name=again --filter status=exited") == "again";
    eventually(TIMEOUT, "it is killed", ended);
    // A container with the same policy that exits later is restarted twice, so `again` has had its turn.
    ok("docker run -d --name control --restart always stand-in sleep 0.3");
    eventually(TIMEOUT, "the other container is restarted", || lab.container("control").restarts >= 2);
    assert!(ended(), "and stays down");
    ok("docker rm -f control");
    // The name of a `--rm` container can be reused as soon as the container has exited.
    ok("docker run -d --rm --name job stand-in sh -c 'sleep 1'");
    eventually(TIMEOUT, "it has ended", || !ok("docker ps -q").contains("job"));
    ok("docker run --rm --name job stand-in true");
    assert!(ok("docker events --since 5m --filter container=again").contains("again"));
    assert!(!ok("docker version --format '{{.Server.Version}}'").is_empty());
}
