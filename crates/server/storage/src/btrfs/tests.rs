//! Tests the driver with a real pool file.

use super::Btrfs;
use driver::volume::{VolumeLocation, Volumes as _};
use model::{
    Bytes,
    volume::{Driver, Storage},
};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};

#[test]
fn a_volume_is_destroyed_while_it_is_being_attached_as_root() {
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let storage = Storage { driver: Driver::Btrfs, size: Some(Bytes(128 << 20)), ..Storage::default() };
    let location = VolumeLocation { volumes: directory.path().to_owned(), name: "data".to_owned(), storage };
    for _ in 0..10 {
        Btrfs.create(&location).unwrap();
        std::thread::scope(|scope| {
            let destroyed = scope.spawn(|| Btrfs.destroy(&location));
            while !destroyed.is_finished() {
                Btrfs.attach(&location).ok();
            }
            destroyed.join().unwrap().unwrap();
        });
        assert!(!location.store_dir().exists());
    }
}
