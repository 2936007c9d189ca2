//! Tests the provider `spare` against a real sshd.

use super::{TIMEOUT, status, wait_for};
use api::resource::fleet::Phase;
use lab::{Lab, binary, command_line::ok, eventually};
use std::fs;

/// Gives a server its own `/etc` and `/usr/local`, with Roost installed and a key that all servers accept. The installed file is
/// a script, because the checks of `server add` compute its digest, which takes long for a debug build.
const PREPARE: &str = r#"
cd "$0"
for folder in /etc /usr/local; do
    layer=$PWD/$(hostname)$folder
    mkdir -p "$layer/upper" "$layer/work"
    mount -t overlay -o "lowerdir=$folder,upperdir=$layer/upper,workdir=$layer/work" overlay $folder
done
rm -f /usr/local/bin/roost
printf '#!/bin/sh\nexec %s "$@"\n' "$1" >/usr/local/bin/roost
chmod 755 /usr/local/bin/roost
[ -e key ] || ssh-keygen -qt ed25519 -N '' -f key
printf '%s\n' "IdentityFile $PWD/key" "UserKnownHostsFile $PWD/known" >/etc/ssh/ssh_config
printf '%s\n' "HostKey $PWD/key" "AuthorizedKeysFile $PWD/key.pub" 'StrictModes no' 'SetEnv HOME=/run' \
    'KexAlgorithms curve25519-sha256' >/etc/ssh/sshd_config
chmod 755 /run
mkdir -p /run/sshd
/usr/sbin/sshd -E /run/sshd.log
"#;

#[test]
fn spare_machines_are_powered_on_joined_and_released() {
    let lab = Lab::up(3);
    lab.command_on("s3", &["leave", "-y"]).run().assert_code(0);
    let (folder, binary) = (lab.files().to_str().unwrap(), binary());
    for server in lab.servers() {
        lab.exec_on(&server, &["sh", "-ec", PREPARE, folder, binary.to_str().unwrap()]).run().assert_code(0);
    }
    fs::write(lab.files().join("power"), format!("echo \"$@\" >>{folder}/switched\n")).unwrap();
    let switched = || fs::read_to_string(lab.files().join("switched")).unwrap_or_default();
    let (on, off) = (format!("sh {folder}/power on"), format!("sh {folder}/power off"));
    // The first machine is a mistake: it is the server s2.
    let add = "fleet add burst --provider spare --machine root@10.200.0.2 --machine root@10.200.0.3 --min 1 --max 1";
    let add: Vec<&str> = add.split(' ').collect();
    let out = lab.fails(&[&add[..], &["--power-on", "no-such-program"]].concat(), 1);
    assert!(out.stderr.contains("the manager has no program no-such-program"), "{out}");
    lab.ok(&[&add[..], &["--power-on", &on, "--power-off", &off]].concat());

    wait_for(&lab, 1, Phase::Running);
    let fleet = status(&lab);
    assert_eq!(fleet.servers[0].kind, "root@10.200.0.3");
    assert!(fleet.failures["root@10.200.0.2"].error.starts_with("install: "), "{fleet:?}");
    assert_eq!(switched(), "on 10.200.0.2\non 10.200.0.3\n");
    let joined = lab.server_views().into_iter().find(|server| server.spec.name == fleet.servers[0].name).unwrap();
    assert_eq!((joined.spec.address, &*joined.spec.labels["roost-fleet"]), (lab.address("s3").into(), "burst"));

    ok(&lab, "fleet delete burst");
    assert_eq!(switched(), "on 10.200.0.2\non 10.200.0.3\noff 10.200.0.3\n");
    assert!(!lab.server_dir("s3").join("lib/config.json").exists() && lab.server_dir("s2").join("lib/config.json").exists());
    eventually(TIMEOUT, "Roost has ended on the machine", || lab.roost_process("s3", "agent").is_none());
    assert_eq!(lab.server_views().len(), 2);
}
