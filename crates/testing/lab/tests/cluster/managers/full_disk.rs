//! Fills the disks of all members until etcd fails to write.

use super::{
    fixture::{Cluster, MANAGERS, TIMEOUT},
    writer::Writer,
};
use lab::{Lab, eventually};
use nix::mount::{MsFlags, mount};
use std::{
    fs::{self, File},
    io::{self, Read as _},
};

/// The size in MiB of a disk on which a member creates its reserve.
const LARGE: u32 = 1400;
/// The size in MiB to which a disk shrinks before it is filled, which saves memory.
const SMALL: u32 = 512;
const FILLER: &str = "lib/filler";

fn resize_disks(lab: &Lab, megabytes: u32) {
    let size = format!("size={megabytes}m");
    for server in MANAGERS {
        mount(None::<&str>, &lab.server_dir(server).join("lib"), None::<&str>, MsFlags::MS_REMOUNT, Some(size.as_str())).unwrap();
    }
}

fn members_with_reserve(lab: &Lab) -> Vec<&'static str> {
    let homes = |server: &str| fs::read_dir(lab.server_dir(server).join("lib/member")).unwrap().flatten();
    MANAGERS.into_iter().filter(|server| homes(server).any(|home| home.path().join("reserve").exists())).collect()
}

/// Takes a disk's free space, but stops before it would take a reserve that the member has released.
fn fill(lab: &Lab, server: &'static str) {
    let mut file = File::options().create(true).append(true).open(lab.server_dir(server).join(FILLER)).unwrap();
    for _ in 0..SMALL {
        if !members_with_reserve(lab).contains(&server) || io::copy(&mut io::repeat(1).take(1 << 20), &mut file).is_err() {
            break;
        }
    }
}

#[test]
#[ignore = "long: fills three disks and waits for etcd to restart"]
fn members_with_full_disks_release_their_reserves_and_lose_no_write() {
    let cluster = &Cluster { lab: Lab::with_tiny(3) };
    let lab = &cluster.lab;
    lab.use_small_disks(LARGE, 8_000);
    cluster.ok("s1", "server promote s2 s3");
    cluster.add_site("3");
    let (instances, writer) = (cluster.instances("s1", "site"), Writer::start(cluster, &MANAGERS));
    assert_eq!(members_with_reserve(lab), MANAGERS);

    resize_disks(lab, SMALL);
    // An agent releases a reserve of its own, so one filling is not enough. The writer makes etcd's database grow.
    eventually(TIMEOUT, "every etcd has run out of space", || {
        MANAGERS.into_iter().for_each(|server| fill(lab, server));
        members_with_reserve(lab).is_empty()
    });
    cluster.write("s1", "full", 1);
    cluster.wait_until_tolerates("s1", 1);

    for server in MANAGERS {
        fs::remove_file(lab.server_dir(server).join(FILLER)).unwrap();
    }
    resize_disks(lab, LARGE);
    cluster.ok("s1", "cluster repair");
    assert_eq!(members_with_reserve(lab), MANAGERS);
    writer.finish();
    assert_eq!(cluster.instances("s1", "site"), instances);
}
