//! Tests the import of archives that are damaged, malicious or too large for the disk.

use super::*;

/// Builds an archive with one entry whose name and link target are written verbatim, bypassing the tar library's path checks.
fn raw_entry(kind: tar::EntryType, (name, link): (&str, &str), content: &[u8]) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(0o644);
    header.set_size(content.len() as u64);
    let old = header.as_old_mut();
    old.name[..name.len()].copy_from_slice(name.as_bytes());
    old.linkname[..link.len()].copy_from_slice(link.as_bytes());
    header.set_cksum();
    let mut builder = tar::Builder::new(Vec::new());
    builder.append(&header, content).unwrap();
    builder.into_inner().unwrap()
}

/// Concatenates two archives, dropping the end marker of the first.
fn concat_archives(first: Vec<u8>, second: &[u8]) -> Vec<u8> {
    let mut all = first;
    all.truncate(all.len() - 1024);
    all.extend_from_slice(second);
    all
}

fn write_file(lab: &Lab, name: &str, bytes: &[u8]) -> String {
    let path: PathBuf = lab.files().join(name);
    std::fs::write(&path, bytes).unwrap();
    path.display().to_string()
}

#[test]
fn truncated_and_path_traversing_archives_are_rejected() {
    let lab = Lab::up(2);
    let before = state(&lab);
    let store = lab.server_dir("s1").join("lib/images");
    let files = || walk(&store);
    let there = files();
    let import = |name: &str, bytes: &[u8]| {
        let out = lab.roost(&["image", "import", &write_file(&lab, name, bytes), "--name", "evil"]);
        assert!(out.code != 0 && out.elapsed < REJECT_DEADLINE, "{out}");
        assert_eq!(files(), there, "something is left\n{out}");
        out.stderr.replace(&lab.files().display().to_string(), "…")
    };
    let tiny = RootFs::tiny().bytes();
    let mut zipped = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    zipped.write_all(&tiny).unwrap();
    let zipped = zipped.finish().unwrap();
    let (file, symlink, hard) = (tar::EntryType::Regular, tar::EntryType::Symlink, tar::EntryType::Link);
    let through = concat_archives(raw_entry(symlink, ("out", "/tmp"), b""), &raw_entry(file, ("out/roost-evil", ""), b"x"));
    assert_snapshot!(import("cut.tar", &tiny[..tiny.len() / 2]), @"error: evil:latest: archive is truncated: it ends within bin/busybox");
    assert_snapshot!(import("cut.tar.gz", &zipped[..zipped.len() / 2]), @"error: evil:latest: archive is truncated: its compressed data ends too soon");
    assert_snapshot!(import("empty.tar", b""), @"error: evil:latest is empty");
    assert_snapshot!(import("junk.tar", &[b'x'; 4096]), @"error: evil:latest is not a tar archive (nor one compressed by gzip or zstd)");
    assert_snapshot!(import("up.tar", &raw_entry(file, ("../../../../tmp/roost-evil", ""), b"x")), @"error: evil:latest: entry ../../../../tmp/roost-evil escapes the archive with '..'");
    assert_snapshot!(import("through.tar", &through), @"error: evil:latest: the archive escapes through a symbolic link: out points outside");
    assert_snapshot!(import("grab.tar", &raw_entry(hard, ("grab", "/etc/passwd"), b"")), @"error: evil:latest: the hard link grab leads to etc/passwd, which is not a file in the archive");
    assert_snapshot!(import("device.tar", &raw_entry(tar::EntryType::Block, ("disk", ""), b"")), @"error: evil:latest is not a tar archive (nor one compressed by gzip or zstd)");
    assert!(!std::path::Path::new("/tmp/roost-evil").exists());
    assert_eq!(state(&lab), before);
}

/// Lists all files and directories below a directory, sorted.
fn walk(folder: &std::path::Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut all: Vec<_> = entries
        .flat_map(|entry| {
            let path = entry.path();
            if path.is_dir() && !path.is_symlink() { [vec![path.clone()], walk(&path)].concat() } else { vec![path] }
        })
        .collect();
    all.sort();
    all
}

#[test]
fn a_full_disk() {
    let lab = Lab::up(2);
    let images = "/var/lib/roost/images";
    let mount = |server: &str| {
        let script = format!(
            "mount -t tmpfs -o size=1m none {images} && mkdir {images}/blobs {images}/images {images}/layers {images}/staging && touch {images}/lock"
        );
        lab.exec_on(server, &["/bin/sh", "-c", &script]).run().assert_code(0);
    };
    let used = |server: &str| lab.exec_on(server, &["du", "-sk", images]).run().assert_code(0).stdout;
    // Use incompressible data, so that a 2 MB archive needs 2 MB on disk.
    let noise: Vec<u8> = std::iter::repeat_with(base::env::random_bytes::<32>).take(64 * 1024).flatten().collect();
    let archive = write_file(&lab, "big.tar", &RootFs::tiny().file("noise", &noise).bytes());
    // Test both importing the image on a full server and fetching it onto that server from another one.
    mount("s2");
    let before = (state(&lab), used("s2"));
    let out = lab.fails(&["image", "import", &archive, "--name", "big", "--server", "s2"], 1);
    assert_snapshot!(out.stderr, @"error: no space left on the file system of /var/lib/roost/images");
    assert_eq!((state(&lab), used("s2")), before);
    lab.ok(&["image", "import", &archive, "--name", "big", "--server", "s1"]);
    // The command always runs into its timeout. The agent's report may take longer than that on a loaded machine.
    let out = lab.fails(&["run", "-d", "--timeout", "5s", "s2:c1", "big", "--", "/bin/sleep", "600"], 6);
    assert!(out.stderr.contains("\n  so far: "), "{out}");
    eventually(TIMEOUT, "the cause is shown", || lab.container("c1").message.is_some_and(|text| text.contains("no space left")));
    lab.ok(&["rm", "-f", "c1"]);
    // The image works once there is free space. An image copy in progress may keep the tmpfs busy for a moment.
    eventually(TIMEOUT, "the full tmpfs can be unmounted", || lab.exec_on("s2", &["umount", images]).run().code == 0);
    lab.ok(&["run", "-d", "s2:c2", "big", "--", "/bin/sleep", "600"]);
}
