//! Tests the effect of each `docker run` flag, as seen from inside the container.

use crate::{SIZE, run_script, shell, with_images};
use lab::{Lab, eventually};
use std::{fs, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

const QUOTA: &str = "cat /sys/fs/cgroup/cpu/cpu.cfs_quota_us /sys/fs/cgroup/cpu.max 2>/dev/null | cut -d \" \" -f 1";
const RESOLV_CONF: &str = "nameserver 9.9.9.9\nsearch example.org\noptions timeout:2 attempts:3 ndots:3";

#[test]
fn flags_take_effect_inside_the_container() {
    let lab = with_images(&[]);
    fs::create_dir_all(lab.files().join("here")).unwrap();
    fs::write(lab.files().join("here/env"), "A=file\nB=file\n").unwrap();
    let mut wrong = Vec::new();
    for (flags, script, expected) in [
        ("-e A=1 --env B=2", "echo $A$B", "12"),
        ("--env-file env -e A=typed", "echo $A $B", "typed file"),
        ("-w /srv", "pwd", "/srv"),
        ("--workdir /new/one", "pwd", "/new/one"),
        ("-u 1000", "id -u", "1000"),
        ("--user user:0", "id -u; id -g", "1000\n0"),
        ("--read-only", "touch /x 2>/dev/null || echo no", "no"),
        ("-v data:/data", "touch /data/x && ls /data", "x"),
        ("-v $PWD:/here:ro", "cat /here/env | head -n 1; touch /here/x 2>/dev/null || echo no", "A=file\nno"),
        ("-v ./new/folder:/n", "ls /n | wc -l", "0"),
        ("--mount type=bind,source=$PWD,target=/m,readonly", "ls /m/env", "/m/env"),
        ("-v /own", "touch /own/x && echo yes", "yes"),
        ("--entrypoint /bin/echo", "x", "-c x"),
        ("--security-opt no-new-privileges", "grep NoNewPrivs /proc/self/status | sed \"s/.*\\t//\"", "1"),
        ("--memory 64m --pids-limit 50 --cpus 0.5", "echo fine", "fine"),
        ("-h box", "hostname", "box"),
        ("--hostname box --domainname example.org", "hostname -s; hostname -f", "box\nbox.example.org"),
        ("--read-only --tmpfs /run", "touch /run/x && echo yes", "yes"),
        ("--tmpfs /t:size=64k", "df -k /t | tail -n 1 | tr -s \" \" | cut -d \" \" -f 2", "64"),
        ("--shm-size 1m", "df -k /dev/shm | tail -n 1 | tr -s \" \" | cut -d \" \" -f 2", "1024"),
        ("--ulimit nofile=100:200", "ulimit -n; ulimit -Hn", "100\n200"),
        ("--sysctl net.core.somaxconn=77", "cat /proc/sys/net/core/somaxconn", "77"),
        ("--oom-score-adj 300", "cat /proc/self/oom_score_adj", "300"),
        ("--cap-drop ALL", "grep CapEff /proc/self/status | sed \"s/.*\t//\"", "0000000000000000"),
        ("--cap-add NET_ADMIN", "ip link set lo down && echo yes", "yes"),
        ("--group-add 7 --group-add user", "id -G", "0 7 1000"),
        ("--device /dev/zero:/dev/nought", "head -c 1 /dev/nought | wc -c", "1"),
        ("--privileged", "mount -t tmpfs x /srv && echo yes", "yes"),
        ("--init", "cat /proc/1/comm", "init"),
        ("--add-host db:10.9.8.7", "grep -w db /etc/hosts | tr -s \"\t \" \" \"", "10.9.8.7 db"),
        ("--add-host up:host-gateway", "grep -c -w up /etc/hosts", "1"),
        ("--dns 9.9.9.9 --dns-search example.org --dns-option ndots:3", "cat /etc/resolv.conf", RESOLV_CONF),
        ("--cpuset-cpus 0", "grep Cpus_allowed_list /proc/self/status | cut -f 2", "0"),
        // Roost scales the quota to the period that all containers use, 100000 microseconds.
        ("--cpu-period 50000 --cpu-quota 20000", QUOTA, "40000"),
        ("--network none", "ls /sys/class/net; ip route | wc -l", "lo\n0"),
    ] {
        // `--entrypoint` replaces the test image's entrypoint, so the command becomes the new entrypoint's arguments.
        let out = shell(&lab, &format!("docker run --rm {flags} stand-in sh -c '{script}'")).run();
        let said = out.stdout.trim().replace("sh -c x", "-c x");
        if out.code != 0 || said != expected {
            wrong.push(format!("{flags}: {said:?} instead of {expected:?}, exit code {}\n{}", out.code, out.stderr));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn flags_of_run_work() {
    lab::share!(
        with_images(&[]),
        [
            flags_take_effect_outside_the_container,
            stream_and_stop_signal_flags_work,
            health_check_timing_flags_work,
            output_formats_match_docker,
            everything_after_the_image_is_the_command,
            flags_override_the_interval_of_an_images_check,
            a_dangling_symlink_can_be_a_mount_target,
        ]
    );
}

fn flags_take_effect_outside_the_container(lab: &Lab) {
    let ok = |line: &str| shell(lab, line).run().assert_code(0).stdout.trim().to_owned();
    ok("echo tier=front > labels");
    let names = "--name one --cidfile id --label-file labels --annotation team=a --network-alias store";
    ok(&format!("docker run -d {names} --expose 53/udp --publish-all -v data:/data stand-in"));
    assert_eq!(ok("cat id"), "one");
    assert_eq!(ok("docker inspect -f '{{.Config.Labels.tier}} {{.Config.Labels.team}}' one"), "front a");
    let ports = ok("docker port one");
    assert!(ports.contains("53/udp -> ") && ports.contains("80/tcp -> "), "{ports}");
    ok("docker exec one touch /data/x");
    assert_eq!(run_script(lab, "--volumes-from one", "ls /data"), "x");
    assert!(run_script(lab, "", "nslookup store.internal").contains(&lab.container("one").address.unwrap().to_string()));
    let server = lab.exec_on("s1", &["readlink", "/proc/self/ns/ipc"]).run().assert_code(0).stdout;
    assert_eq!(run_script(lab, "--ipc host", "readlink /proc/self/ns/ipc"), server.trim());
}

fn stream_and_stop_signal_flags_work(lab: &Lab) {
    let ok = |line: &str| shell(lab, line).run().assert_code(0).stdout.trim().to_owned();
    let half = shell(lab, "docker run --rm --attach stderr stand-in sh -c 'echo out; echo err >&2'").run().assert_code(0);
    assert_eq!((half.stdout.as_str(), half.stderr.as_str()), ("", "err\n"));
    assert_eq!(ok("echo typed | docker run --rm --interactive stand-in cat"), "typed");
    let terminal = shell(lab, "docker run --rm --tty stand-in sh -c 'test -t 1 && echo yes'").on_terminal(SIZE).wait(0);
    assert!(terminal.contains("yes"), "{terminal}");
    let listens = "trap \"echo asked; exit 0\" USR1; while :; do sleep 0.1; done";
    ok(&format!("docker run -d --name one --stop-signal USR1 stand-in sh -c '{listens}'"));
    ok("docker stop one");
    assert_eq!(ok("docker logs one"), "asked");
}

fn health_check_timing_flags_work(lab: &Lab) {
    let run = |name: &str, flags: &str| {
        shell(lab, &format!("docker run -d --name {name} {flags} stand-in sh -c 'sleep 1; touch /ok; exec sleep 600'")).run()
    };
    // Failures do not count during the start period, and the one-hour interval applies only afterwards.
    let slow = "--health-interval 1h --health-retries 1 --health-start-period 1h --health-start-interval 100ms";
    run("slow", &format!("--health-cmd 'test -e /ok' {slow}")).assert_code(0);
    let out = run("stuck", "--health-cmd 'sleep 5' --health-interval 100ms --health-retries 1 --health-timeout 200ms");
    assert!(out.stderr.contains("within 200 ms"), "{out}");
    assert_eq!(out.assert_code(0).stdout, "stuck\n", "it runs, which is what was asked for");
}

fn output_formats_match_docker(lab: &Lab) {
    let ok = |line: &str| shell(lab, line).run().assert_code(0).stdout.trim().to_owned();
    assert_eq!(ok("docker run -d --name web -p 127.0.0.1:8080:80 -l tier=front --restart on-failure:3 stand-in"), "web");
    assert_eq!(ok("docker ps -q"), "web");
    assert_eq!(
        ok("docker ps --filter label=tier=front --format '{{.Names}} {{.State}} {{.Ports}}'"),
        "web running 127.0.0.1:8080->80/tcp"
    );
    assert_eq!(ok("docker inspect -f '{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}' web"), "running on-failure");
    let address = ok("docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' web");
    assert_eq!(address, lab.container("web").address.unwrap().to_string());
    assert_eq!(ok("docker port web"), "80/tcp -> 127.0.0.1:8080");
    assert_eq!(ok("docker port web 80"), "127.0.0.1:8080");
    assert_eq!(ok("docker exec -e A=1 -w /srv -u 1000 web sh -c 'echo $A; pwd; id -u'"), "1\n/srv\n1000");
    ok("docker exec -d web sh -c 'sleep 0.3; touch /tmp/done'");
    eventually(TIMEOUT, "the detached command finished", || shell(lab, "docker exec web ls /tmp/done").run().code == 0);
    ok("docker pause web");
    assert_eq!(ok("docker ps --format '{{.State}}'"), "paused");
    ok("docker unpause web");
    ok("docker stop -t 1 web");
    assert_eq!(ok("docker wait web"), "0");
    assert_eq!(
        (ok("docker ps -q"), ok("docker ps -aq"), ok("docker ps -a --filter status=exited -q")),
        (String::new(), "web".to_owned(), "web".to_owned())
    );
    assert_eq!(ok("docker logs -n 1 web"), "serve");
    assert_eq!(ok("docker images --format '{{.Repository}}:{{.Tag}}' stand-in"), "stand-in:latest");
    ok("docker tag stand-in other:2 && docker rmi other:2");
    ok("docker rm -v web");
    assert_eq!(ok("docker ps -aq"), "");
}

fn everything_after_the_image_is_the_command(lab: &Lab) {
    assert_eq!(run_script(lab, "", "echo a"), "a");
    let out = shell(lab, "docker run --rm stand-in echo -n --name x -p 1").run().assert_code(0);
    assert_eq!(out.stdout, "--name x -p 1");
    let said = shell(lab, "docker run -it --rm stand-in stty size").on_terminal(SIZE).wait(0);
    assert!(said.contains("27 91"), "{said}");
    shell(lab, "docker run --rm stand-in sh -c 'exit 42'").run().assert_code(42);
    let never = shell(lab, "docker run --rm --pull never nobody ls /a").run().assert_code(3).stderr;
    assert!(never.contains("no image nobody") && !never.contains("asking"), "{never}");
    shell(lab, "docker run ''").run().assert_code(2);
    let unchanged = shell(lab, "docker run --rm -u 4294967295 stand-in id").run();
    assert!(unchanged.code != 0 && !unchanged.stdout.contains("uid"), "{unchanged}");
    shell(lab, "docker run --rm -v /nowhere/of/mine:/x:what stand-in true").run().assert_code(2);
    let noted = shell(lab, "docker run --rm --cgroup-parent x stand-in true").run().assert_code(0).stderr;
    assert!(noted.contains("--cgroup-parent has no effect"), "{noted}");
    let refused = shell(lab, "docker run --rm --ip6 ::7 stand-in true").run().assert_code(2).stderr;
    assert!(refused.contains("--ip6 is not possible"), "{refused}");
}

fn flags_override_the_interval_of_an_images_check(lab: &Lab) {
    let folder = lab.files().join("here/checked");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("Dockerfile"), "FROM tiny\nHEALTHCHECK --interval=1h CMD test -e /ok\n").unwrap();
    shell(lab, "docker build -t checked checked").run().assert_code(0);
    let often = "--health-interval 100ms --health-retries 1";
    shell(lab, &format!("docker run -d --name c {often} checked sh -c 'touch /ok; exec sleep 600'")).run().assert_code(0);
    let health = || shell(lab, "docker inspect -f '{{.State.Health.Status}}' c").run().assert_code(0).stdout.trim().to_owned();
    assert_eq!(health(), "healthy");
    shell(lab, "docker exec c rm /ok").run().assert_code(0);
    eventually(TIMEOUT, "the failure is detected before the image's interval", || health() == "unhealthy");
}

fn a_dangling_symlink_can_be_a_mount_target(lab: &Lab) {
    let folder = lab.files().join("here/linked");
    fs::create_dir_all(&folder).unwrap();
    fs::write(lab.files().join("here/zone"), "UTC\n").unwrap();
    fs::write(folder.join("Dockerfile"), "FROM tiny\nRUN ln -s /nowhere/zone /etc/localtime; ln -s /nowhere /link\n").unwrap();
    shell(lab, "docker build -t linked linked").run().assert_code(0);
    let flags = "-v ./zone:/etc/localtime:ro -v data:/link/data";
    let out = shell(lab, &format!("docker run --rm {flags} linked sh -c 'touch /nowhere/data/x; cat /etc/localtime'")).run();
    assert_eq!(out.assert_code(0).stdout, "UTC\n");
    let refused = shell(lab, "docker run --rm -w /link/new linked pwd").run().assert_code(125).stderr;
    assert!(refused.contains("/link is a symbolic link whose target does not exist"), "{refused}");
}
