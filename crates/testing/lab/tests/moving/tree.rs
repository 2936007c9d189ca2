//! Creates a file tree with every attribute that copying tends to lose, and describes trees so that they can be compared.

use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use sha2::{Digest as _, Sha256};
use std::{
    collections::{BTreeMap, HashMap},
    ffi::OsStr,
    fs::{self, File, Permissions},
    os::unix::{
        ffi::OsStrExt as _,
        fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink},
    },
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

pub fn fill(top: &Path) {
    let at = |name: &str| top.join(name);
    fs::create_dir_all(at("shared/empty")).unwrap();
    for name in [&b"latin-\xe9\xff"[..], b"line\nbreak", b" -*\\", b".wh.name", b"shared/plain", b"program", &[b'n'; 255]] {
        fs::write(top.join(OsStr::from_bytes(name)), name).unwrap();
    }
    let sparse = File::create(at("sparse")).unwrap();
    sparse.set_len(16 << 20).unwrap();
    sparse.write_all_at(b"island", 5_000_000).unwrap();
    sparse.set_modified(UNIX_EPOCH - Duration::new(1_000, 123_456_789)).unwrap();
    fs::hard_link(at("program"), at("shared/link")).unwrap();
    symlink("/etc/shadow", at("absolute")).unwrap();
    for (name, kind) in [("fifo", SFlag::S_IFIFO), ("socket", SFlag::S_IFSOCK), ("null", SFlag::S_IFCHR)] {
        mknod(&at(name), kind, Mode::S_IRUSR, makedev(1, 3)).unwrap();
    }
    ["absolute", "program", "shared"].into_iter().for_each(|name| lchown(at(name), Some(100_033), Some(7)).unwrap());
    fs::set_permissions(at("program"), Permissions::from_mode(0o6751)).unwrap();
    let bytes = |numbers: &[u32]| numbers.iter().flat_map(|number| number.to_le_bytes()).collect::<Vec<u8>>();
    xattr::set(at("program"), "security.capability", &bytes(&[0x0200_0001, 0x400, 0, 0, 0])).unwrap();
    xattr::set(at("program"), "user.note", b"\0\xff").unwrap();
    // ACL entries for the owner, user 1000, the group, the mask and others. Each has its permissions in the upper 16 bits.
    let acl = bytes(&[2, 0x7_0001, !0, 0x6_0002, 1000, 0x5_0004, !0, 0x7_0010, !0, 0x20, !0]);
    xattr::set(at("shared"), "system.posix_acl_default", &acl).unwrap();
    xattr::set(at("sparse"), "system.posix_acl_access", &acl).unwrap();
}

/// Returns one line for each file below `top`, with its metadata, extended attributes and content hash.
pub fn describe(top: &Path) -> Vec<String> {
    let (mut lines, mut first, mut open) = (Vec::new(), HashMap::new(), vec![PathBuf::new()]);
    while let Some(name) = open.pop() {
        let path = top.join(&name);
        let stat = path.symlink_metadata().unwrap();
        if stat.is_dir() {
            open.extend(fs::read_dir(&path).unwrap().map(|entry| name.join(entry.unwrap().file_name())));
            open.sort();
        }
        let attributes: BTreeMap<_, _> =
            xattr::list(&path).unwrap().map(|key| (key.clone(), xattr::get(&path, key).unwrap())).collect();
        let is_sparse = stat.blocks() * 512 < stat.len() / 100;
        let content = stat.is_file().then(|| (hex::encode(Sha256::digest(fs::read(&path).unwrap())), is_sparse));
        let facts = (stat.mode(), stat.uid(), stat.gid(), stat.rdev(), stat.modified().unwrap(), path.read_link().ok());
        lines.push(format!(
            "{name:?} = {:?} {facts:?} {attributes:?} {content:?}",
            first.entry(stat.ino()).or_insert(name.clone())
        ));
    }
    lines
}
