//! Tests committing a container's changes to an image, with a real overlayfs mount where that matters.

use crate::fixtures::*;
use driver::{
    Commit as _, Images as _,
    image::{IdRange, Upper},
};
use model::{
    image::{ConfigChange, ImageConfig, LocalImage},
    spec::ContainerKind,
};
use nix::{
    mount::{MsFlags, mount, umount},
    sys::stat::{Mode, SFlag, makedev, mknod},
};
use std::{
    collections::BTreeMap,
    ffi::CString,
    fs::{self, File, Permissions},
    io::{Seek as _, SeekFrom, Write as _},
    os::unix::{
        ffi::OsStrExt as _,
        fs::{MetadataExt as _, PermissionsExt as _, chown, symlink},
        net::UnixListener,
    },
    path::{Path, PathBuf},
    process::Command,
};

fn no_change() -> ConfigChange {
    ConfigChange::default()
}

/// Creates a writable layer and lets `fill` populate it.
fn upper(store: &TestStore, name: &str, fill: impl FnOnce(&Path)) -> Upper {
    let path = store.dir.path().join(name);
    fs::create_dir(&path).unwrap();
    fill(&path);
    Upper { path, ids: None }
}

fn commit(store: &TestStore, base: &LocalImage, upper: &Upper) -> LocalImage {
    store.store.commit(&base.digest, Some(upper), &no_change(), &no_progress).unwrap()
}

fn set_xattr(path: &Path, name: &str, value: &[u8]) {
    let path = CString::new(path.as_os_str().as_bytes()).unwrap();
    let name = CString::new(name).unwrap();
    let done = unsafe { libc::lsetxattr(path.as_ptr(), name.as_ptr(), value.as_ptr().cast(), value.len(), 0) };
    assert_eq!(done, 0, "{}", std::io::Error::last_os_error());
}

/// An overlayfs mount of an image, which is unmounted on drop.
struct Mounted {
    root: PathBuf,
    upper: Upper,
}

impl Mounted {
    fn new(store: &TestStore, image: &LocalImage, name: &str) -> Self {
        let dir = store.dir.path().join(name);
        let [root, upper, work] = ["root", "upper", "work"].map(|part| dir.join(part));
        [&root, &upper, &work].iter().for_each(|part| fs::create_dir_all(part).unwrap());
        let lower: Vec<_> = image.layers.iter().rev().map(|layer| layer.display().to_string()).collect();
        let options = format!("lowerdir={},upperdir={},workdir={}", lower.join(":"), upper.display(), work.display());
        mount(Some("overlay"), &root, Some("overlay"), MsFlags::empty(), Some(options.as_str())).unwrap();
        Self { root, upper: Upper { path: upper, ids: None } }
    }

    /// Returns the metadata and content of every visible file as text, for comparison.
    fn describe_files(&self) -> BTreeMap<PathBuf, String> {
        let mut seen = BTreeMap::new();
        describe_dir(&self.root, Path::new(""), &mut seen);
        seen
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        umount(&self.root).unwrap();
    }
}

fn describe_dir(root: &Path, at: &Path, seen: &mut BTreeMap<PathBuf, String>) {
    for entry in fs::read_dir(root.join(at)).unwrap() {
        let path = at.join(entry.unwrap().file_name());
        let full = root.join(&path);
        let meta = full.symlink_metadata().unwrap();
        let content = match (meta.is_file(), meta.is_symlink()) {
            (true, _) => sha(&fs::read(&full).unwrap()),
            (_, true) => fs::read_link(&full).unwrap().display().to_string(),
            _ => String::new(),
        };
        let links = if meta.is_file() { meta.nlink() } else { 0 };
        let (mode, uid, gid) = (meta.mode(), meta.uid(), meta.gid());
        let time = (meta.mtime(), meta.mtime_nsec());
        seen.insert(path.clone(), format!("{mode:o} {uid}:{gid} {time:?} {links} {content} {:?}", xattr(&full, "user.note")));
        if meta.is_dir() {
            describe_dir(root, &path, seen);
        }
    }
}

fn base(store: &TestStore) -> LocalImage {
    let archive = Tar::new()
        .dir("etc/")
        .file("etc/motd", b"hello")
        .file("etc/passwd", b"root")
        .dir("old/")
        .file("old/a", b"a")
        .dir("old/sub/")
        .file("old/sub/b", b"b")
        .dir("gone/")
        .file("gone/x", b"x")
        .file("was-file", b"f")
        .finish();
    store.import(&archive).unwrap()
}

/// Applies every kind of file change that a container can make.
fn change(root: &Path) {
    fs::write(root.join("etc/motd"), "changed").unwrap();
    fs::remove_file(root.join("etc/passwd")).unwrap();
    fs::remove_dir_all(root.join("gone")).unwrap();
    fs::remove_dir_all(root.join("old")).unwrap();
    fs::create_dir(root.join("old")).unwrap();
    fs::write(root.join("old/new"), "new").unwrap();
    fs::remove_file(root.join("was-file")).unwrap();
    fs::create_dir(root.join("was-file")).unwrap();
    fs::write(root.join("was-file/inside"), "inside").unwrap();
    fs::write(root.join("first"), "linked").unwrap();
    fs::hard_link(root.join("first"), root.join("second")).unwrap();
    symlink("first", root.join("link")).unwrap();
    fs::write(root.join("program"), "#!run").unwrap();
    fs::set_permissions(root.join("program"), Permissions::from_mode(0o4755)).unwrap();
    chown(root.join("first"), Some(1000), Some(1000)).unwrap();
    set_xattr(&root.join("program"), "user.note", b"mine");
    let long = "n".repeat(120);
    fs::create_dir_all(root.join(&long).join(&long)).unwrap();
    fs::write(root.join(&long).join(&long).join("deep"), "deep").unwrap();
    let old = File::open(root.join("first")).unwrap();
    old.set_modified(std::time::UNIX_EPOCH + std::time::Duration::new(1_000_000_000, 123_456_789)).unwrap();
}

#[test]
fn the_store_passes_the_suite() {
    let store = test_store();
    let image = base(&store);
    let upper = upper(&store, "upper", |dir| fs::write(dir.join("file"), "content").unwrap());
    driver::conformance::commit(&store.store, &image.digest, &upper).unwrap();
}

#[test]
fn a_committed_image_has_the_containers_files_on_every_server() {
    let (store, other) = (test_store(), crate::fixtures::test_store());
    let image = base(&store);
    let container = Mounted::new(&store, &image, "container");
    change(&container.root);
    let wanted = container.describe_files();
    let made = commit(&store, &image, &container.upper);
    assert_eq!(made.layers.len(), 2);
    assert_eq!(Mounted::new(&store, &made, "again").describe_files(), wanted);
    let copy = other.store.ensure(&made.digest, &Peer(&store.store), &no_progress).unwrap();
    assert_eq!(Mounted::new(&other, &copy, "copy").describe_files(), wanted);
    assert_eq!(fs::read(top(&image, "etc/motd")).unwrap(), b"hello", "the base is as it was");
    assert!(!Mounted::new(&other, &copy, "twice").root.join("etc/passwd").exists());
}

#[test]
fn a_second_commit_on_a_first_adds_up() {
    let store = test_store();
    let image = base(&store);
    let one = Mounted::new(&store, &image, "one");
    change(&one.root);
    let first = commit(&store, &image, &one.upper);
    let two = Mounted::new(&store, &first, "two");
    fs::remove_dir_all(two.root.join("old")).unwrap();
    fs::write(two.root.join("etc/motd"), "twice").unwrap();
    let second = commit(&store, &first, &two.upper);
    assert_eq!(second.layers.len(), 3);
    assert_eq!(Mounted::new(&store, &second, "three").describe_files(), two.describe_files());
}

#[test]
fn the_archive_uses_oci_whiteouts() {
    let store = test_store();
    let image = base(&store);
    let upper = upper(&store, "upper", |dir| {
        mknod(&dir.join("was-file"), SFlag::S_IFCHR, Mode::empty(), makedev(0, 0)).unwrap();
        fs::create_dir(dir.join("old")).unwrap();
        set_xattr(&dir.join("old"), "trusted.overlay.opaque", b"y");
        fs::create_dir(dir.join("etc")).unwrap();
        mknod(&dir.join("etc/passwd"), SFlag::S_IFCHR, Mode::empty(), makedev(0, 0)).unwrap();
    });
    let made = commit(&store, &image, &upper);
    assert_eq!(top_layer_entries(&store, &made), ["etc/", "etc/.wh.passwd", "old/", "old/.wh..wh..opq", ".wh.was-file"]);
    let root = top(&made, "");
    assert_eq!(root.join("was-file").symlink_metadata().unwrap().rdev(), 0);
    assert_eq!(xattr(&root.join("old"), "trusted.overlay.opaque").as_deref(), Some(&b"y"[..]));
}

/// Lists the entries of the topmost layer's archive with the system's `tar`.
fn top_layer_entries(store: &TestStore, image: &LocalImage) -> Vec<String> {
    let manifest: serde_json::Value = serde_json::from_reader(store.store.blob(&image.digest).unwrap()).unwrap();
    let layer = manifest["layers"].as_array().unwrap().last().unwrap().clone();
    assert_eq!(layer["mediaType"], "application/vnd.oci.image.layer.v1.tar+zstd");
    let blob = store.root().join("blobs/sha256").join(&layer["digest"].as_str().unwrap()[7..]);
    let archive = store.dir.path().join("layer.tar");
    zstd::stream::copy_decode(File::open(blob).unwrap(), File::create(&archive).unwrap()).unwrap();
    run_tool("tar", &["-tf", archive.to_str().unwrap()]).lines().map(str::to_owned).collect()
}

#[test]
fn user_overlay_attributes_are_honoured() {
    let store = test_store();
    let image = base(&store);
    let upper = upper(&store, "upper", |dir| {
        fs::create_dir(dir.join("old")).unwrap();
        set_xattr(&dir.join("old"), "user.overlay.opaque", b"y");
        fs::write(dir.join("was-file"), "").unwrap();
        set_xattr(&dir.join("was-file"), "user.overlay.whiteout", b"");
    });
    let made = commit(&store, &image, &upper);
    assert_eq!(top_layer_entries(&store, &made), ["old/", "old/.wh..wh..opq", ".wh.was-file"]);
    assert_eq!(xattr(&top(&made, "old"), "user.overlay.opaque"), None);
}

#[test]
fn part_of_a_file_is_refused() {
    let store = test_store();
    let image = base(&store);
    let upper = upper(&store, "upper", |dir| {
        fs::create_dir(dir.join("renamed")).unwrap();
        set_xattr(&dir.join("renamed"), "trusted.overlay.redirect", b"old");
    });
    let error = store.store.commit(&image.digest, Some(&upper), &no_change(), &no_progress).unwrap_err();
    assert!(error.message.contains("renamed") && error.message.contains("redirect"), "{error}");
    assert!(!error.retryable);
}

#[test]
fn unsupported_files_are_skipped_and_reported() {
    let store = test_store();
    let image = base(&store);
    let upper = upper(&store, "upper", |dir| {
        let _socket = UnixListener::bind(dir.join("socket")).unwrap();
        mknod(&dir.join("disk"), SFlag::S_IFBLK, Mode::empty(), makedev(8, 0)).unwrap();
        mknod(&dir.join("null"), SFlag::S_IFCHR, Mode::empty(), makedev(1, 3)).unwrap();
        nix::unistd::mkfifo(&dir.join("pipe"), Mode::from_bits_truncate(0o600)).unwrap();
        fs::write(dir.join(".wh.trick"), "hides nothing").unwrap();
        fs::write(dir.join("kept"), "").unwrap();
    });
    let told = std::sync::Mutex::new(String::new());
    let progress = |line: model::image::ImageProgress| *told.lock().unwrap() += &format!("{line:?}\n");
    let made = store.store.commit(&image.digest, Some(&upper), &no_change(), &progress).unwrap();
    assert_eq!(top_layer_entries(&store, &made), ["kept", "pipe"]);
    assert!(told.lock().unwrap().contains("4 sockets, device nodes and reserved names"), "{told:?}");
}

#[test]
fn owners_are_mapped_to_container_ids() {
    let store = test_store();
    let image = base(&store);
    let fill = |dir: &Path| {
        for (file, owner) in [("root", 100_000), ("user", 101_000), ("nobody", 5)] {
            fs::write(dir.join(file), file).unwrap();
            chown(dir.join(file), Some(owner), Some(owner)).unwrap();
        }
        // A file capability as root sets it inside a user namespace: revision 3, which ends with the host uid of that namespace's
        // root.
        let capability = [0x0300_0001u32, 0x400, 0, 0, 0, 100_000];
        let bytes: Vec<u8> = capability.iter().flat_map(|n| n.to_le_bytes()).collect();
        set_xattr(&dir.join("root"), "security.capability", &bytes);
    };
    let upper = Upper { ids: Some(IdRange { first: 100_000, count: 65_536 }), ..upper(&store, "upper", fill) };
    let made = commit(&store, &image, &upper);
    let owner = |file| fs::metadata(top(&made, file)).unwrap().uid();
    assert_eq!((owner("root"), owner("user"), owner("nobody")), (0, 1000, 65_534));
    let capability = xattr(&top(&made, "root"), "security.capability").unwrap();
    assert_eq!(capability, [0x0200_0001u32, 0x400, 0, 0, 0].iter().flat_map(|n| n.to_le_bytes()).collect::<Vec<_>>());
}

#[test]
fn access_lists_are_kept_and_children_do_not_inherit_them_twice() {
    let store = test_store();
    let image = base(&store);
    let entry = |tag: u16, permissions: u8, id: u32| [&tag.to_le_bytes()[..], &[permissions, 0], &id.to_le_bytes()].concat();
    let list = [
        vec![2, 0, 0, 0],
        entry(1, 7, u32::MAX),
        entry(2, 5, 1000),
        entry(4, 5, u32::MAX),
        entry(0x10, 5, u32::MAX),
        entry(0x20, 5, u32::MAX),
    ]
    .concat();
    let upper = upper(&store, "upper", |dir| {
        fs::create_dir(dir.join("journal")).unwrap();
        fs::write(dir.join("journal/plain"), "").unwrap();
        set_xattr(&dir.join("journal"), "system.posix_acl_default", &list);
        set_xattr(&dir.join("journal"), "system.posix_acl_access", &list);
    });
    let made = commit(&store, &image, &upper);
    for name in ["system.posix_acl_default", "system.posix_acl_access"] {
        assert_eq!(xattr(&top(&made, "journal"), name).as_deref(), Some(&list[..]), "{name}");
    }
    assert_eq!(xattr(&top(&made, "journal/plain"), "system.posix_acl_access"), None);
}

#[test]
fn holes_stay_holes() {
    let store = test_store();
    let image = base(&store);
    let size = 3 << 30;
    let upper = upper(&store, "upper", |dir| {
        let mut file = File::create(dir.join("disk")).unwrap();
        file.write_all(b"begin").unwrap();
        file.seek(SeekFrom::Start(1 << 30)).unwrap();
        file.write_all(b"middle").unwrap();
        file.set_len(size).unwrap();
        File::create(dir.join("nothing")).unwrap().set_len(1 << 30).unwrap();
    });
    let made = commit(&store, &image, &upper);
    let disk = fs::metadata(top(&made, "disk")).unwrap();
    assert_eq!(disk.len(), size);
    assert!(disk.blocks() * 512 < 1 << 20, "{} blocks", disk.blocks());
    let nothing = fs::metadata(top(&made, "nothing")).unwrap();
    assert_eq!((nothing.len(), nothing.blocks()), (1 << 30, 0));
    let mut file = File::open(top(&made, "disk")).unwrap();
    file.seek(SeekFrom::Start(1 << 30)).unwrap();
    let mut middle = [0; 6];
    std::io::Read::read_exact(&mut file, &mut middle).unwrap();
    assert_eq!(&middle, b"middle");
    assert!(made.size.0 < 100_000, "{}", made.size);
}

#[test]
fn the_same_files_give_the_same_digest_in_whatever_order_they_came() {
    let (one, two) = (test_store(), test_store());
    let write = |dir: &Path, names: &[&str]| {
        for name in names {
            fs::write(dir.join(name), name).unwrap();
            let file = File::open(dir.join(name)).unwrap();
            file.set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_600_000_000)).unwrap();
        }
    };
    let a = upper(&one, "upper", |dir| write(dir, &["b", "a", "ä", "c-long"]));
    let b = upper(&two, "upper", |dir| write(dir, &["c-long", "ä", "a", "b"]));
    let (base_one, base_two) = (base(&one), base(&two));
    assert_eq!(
        commit(&one, &base_one, &a),
        LocalImage { layers: commit(&one, &base_one, &a).layers, ..commit(&two, &base_two, &b) }
    );
}

#[test]
fn nothing_changed_is_the_same_image_under_another_configuration() {
    let store = test_store();
    let image = base(&store);
    let empty = upper(&store, "empty", |_| ());
    assert_eq!(commit(&store, &image, &empty), image);
    let absent = Upper { path: store.dir.path().join("never"), ids: None };
    assert_eq!(commit(&store, &image, &absent), image);
    let execution = ImageConfig { kind: ContainerKind::System, entrypoint: vec!["/sbin/init".into()], ..ImageConfig::default() };
    let change = ConfigChange { execution: Some(execution), ..no_change() };
    let made = store.store.commit(&image.digest, Some(&empty), &change, &no_progress).unwrap();
    assert_eq!(made.layers, image.layers);
    assert_eq!((made.config.kind, made.config.entrypoint), (ContainerKind::System, vec!["/sbin/init".to_owned()]));
    assert!(made.config.command.is_empty());
}

#[test]
fn layers_of_the_base_stay_as_long_as_a_commit_needs_them() {
    let store = test_store();
    let image = base(&store);
    let upper = upper(&store, "upper", |dir| fs::write(dir.join("file"), "content").unwrap());
    let made = commit(&store, &image, &upper);
    store.store.prune(std::slice::from_ref(&made.digest)).unwrap().discard().unwrap();
    assert_eq!(store.store.find(&image.digest).unwrap(), None);
    assert_eq!(fs::read(made.layers[0].join("etc/motd")).unwrap(), b"hello");
    let error = store.store.commit(&image.digest, Some(&upper), &no_change(), &no_progress).unwrap_err();
    assert!(error.message.ends_with("is not in this server's image store"), "{error}");
    store.store.prune(&[]).unwrap().discard().unwrap();
    assert!(fs::read_dir(store.root().join("layers")).unwrap().next().is_none());
}

#[test]
fn other_tools_read_the_layer() {
    let store = test_store();
    let image = base(&store);
    let upper = upper(&store, "upper", |dir| {
        fs::write(dir.join("first"), "linked").unwrap();
        fs::hard_link(dir.join("first"), dir.join("second")).unwrap();
        let mut file = File::create(dir.join("sparse")).unwrap();
        file.seek(SeekFrom::Start(1 << 20)).unwrap();
        file.write_all(b"end").unwrap();
        fs::write(dir.join("x".repeat(200)), "long").unwrap();
    });
    let made = commit(&store, &image, &upper);
    assert_eq!(top_layer_entries(&store, &made), ["first", "second", "sparse", &"x".repeat(200)]);
    let out = store.dir.path().join("out");
    fs::create_dir(&out).unwrap();
    let archive = store.dir.path().join("layer.tar");
    run_tool("tar", &["-xf", archive.to_str().unwrap(), "-C", out.to_str().unwrap()]);
    assert_eq!(fs::metadata(out.join("first")).unwrap().nlink(), 2);
    assert_eq!(fs::read(out.join("sparse")).unwrap(), fs::read(upper.path.join("sparse")).unwrap());
    let script = "import sys,tarfile; print(sorted(m.name[:9] for m in tarfile.open(sys.argv[1])))";
    let python = Command::new("python3").args(["-c", script]).arg(&archive).output();
    if let Ok(python) = python {
        assert_eq!(String::from_utf8_lossy(&python.stdout).trim(), "['first', 'second', 'sparse', 'xxxxxxxxx']");
    }
}
