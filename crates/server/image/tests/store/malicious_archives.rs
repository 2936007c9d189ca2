//! Tests malicious and damaged archives: wrong digests, path traversal, truncation and bombs. Each must give a clear error and
//! leave no files behind.

use crate::fixtures::*;
use driver::{Archives as _, Images as _};
use std::{
    fs,
    io::Write as _,
    process::{Command, Stdio},
    time::Duration,
};
use tar::EntryType;

/// Imports an archive that must be rejected, checks that no files are left behind, and returns the error message.
fn import_error(bytes: &[u8]) -> String {
    let store = test_store();
    let before = store.files();
    let error = store.import(bytes).expect_err("must be refused");
    assert_eq!(store.files(), before, "something was left: {error}");
    assert_eq!(store.store.list().unwrap(), []);
    error
}

#[test]
fn names_that_escape_are_rejected() {
    let error = import_error(&Tar::new().file("ok", b"").file("../../../evil", b"x").finish());
    assert!(error.contains("escapes the archive with '..'") && error.contains("../../../evil"), "{error}");
    assert!(import_error(&Tar::new().file("a/../../b", b"").finish()).contains("escapes"));
    assert!(import_error(&Tar::new().pax("path", b"x\0y").file("x", b"").finish()).contains("zero byte"));
    assert!(import_error(&Tar::new().file("etc/.wh...", b"").finish()).contains("whiteout of an invalid name"));
}

#[test]
fn links_that_escape_are_rejected() {
    let out = tempfile::tempdir().unwrap();
    let target = out.path().to_str().unwrap();
    for link in [target, "/", "../..", "x/../../.."] {
        let error = import_error(&Tar::new().dir("x/").symlink("out", link).file("out/evil", b"x").finish());
        assert!(error.contains("escapes through a symbolic link") && error.contains("out"), "{link}: {error}");
    }
    assert!(!out.path().join("evil").exists());
    let error = import_error(&Tar::new().symlink("out", target).hard("grab", "out/passwd").finish());
    assert!(error.contains("escapes"), "{error}");
    let error = import_error(&Tar::new().hard("grab", "/etc/passwd").finish());
    assert!(error.contains("not a file in the archive"), "{error}");
    let error = import_error(&Tar::new().hard("grab", "../../etc/passwd").finish());
    assert!(error.contains("escapes"), "{error}");
    assert!(import_error(&Tar::new().symlink("a", "b").symlink("b", "a").file("a/x", b"").finish()).contains("form a loop"));
    assert!(import_error(&Tar::new().file("a", b"").file("a/x", b"").finish()).contains("not a directory"));
    // A file entry replaces an existing link instead of writing to its target.
    let store = test_store();
    fs::write(out.path().join("kept"), "kept").unwrap();
    let image = store.import(&Tar::new().symlink("f", &format!("{target}/kept")).file("f", b"new").finish()).unwrap();
    assert_eq!(fs::read(top(&image, "f")).unwrap(), b"new");
    assert_eq!(fs::read(out.path().join("kept")).unwrap(), b"kept");
}

#[test]
fn device_nodes() {
    let error = import_error(&Tar::new().device(EntryType::Block, "disk", 8, 0).finish());
    assert!(error.contains("device node disk (8, 0)"), "{error}");
    assert!(import_error(&Tar::new().device(EntryType::Char, "dev/mem", 1, 1).finish()).contains("dev/mem"));
    assert!(import_error(&Tar::new().device(EntryType::Char, "dev/null", 1, 1).finish()).contains("dev/null"));
    // The standard devices that every container has are skipped, not created.
    let store = test_store();
    let image = store.import(&Tar::new().dir("dev/").device(EntryType::Char, "dev/null", 1, 3).file("x", b"").finish()).unwrap();
    assert!(!top(&image, "dev/null").exists());
}

#[test]
fn invalid_owners_are_rejected() {
    assert!(import_error(&Tar::new().pax("uid", b"4294967295").file("x", b"").finish()).contains("not a valid user or group"));
}

#[test]
fn truncated_at_any_place() {
    let tar = Tar::new().dir("etc/").file("etc/a", &[7; 3000]).file("etc/b", &[8; 100]).finish();
    for cut in [700, 1024, 1600, 4096, tar.len() - 1024] {
        for bytes in [tar[..cut].to_vec(), gzip(&tar[..cut])] {
            let error = import_error(&bytes);
            assert!(error.contains("archive is truncated"), "{cut}: {error}");
        }
    }
    let zipped = gzip(&tar);
    assert!(import_error(&zipped[..zipped.len() - 9]).contains("truncated"));
    let mut blobs = Blobs::default();
    let digest = blobs.image(&[small_root()]);
    let layout = blobs.layout(&digest);
    assert!(import_error(&layout[..layout.len() / 2]).contains("truncated"));
    assert_eq!(import_error(b""), "the archive is empty");
    assert!(
        import_error(b"just some text").contains("truncated") || import_error(b"just some text").contains("not a tar archive")
    );
    assert!(import_error(&[b'x'; 2000]).contains("is not a tar archive"));
}

#[test]
fn a_wrong_digest_is_rejected() {
    let mut blobs = Blobs::default();
    let digest = blobs.image(&[small_root()]);
    let keys: Vec<_> = blobs.0.keys().cloned().collect();
    for key in keys {
        let store = test_store();
        let before = store.files();
        let mut bad = blobs.clone();
        let bytes = bad.0.get_mut(&key).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        let error = store.store.ensure(&digest, &bad, &no_progress).unwrap_err();
        assert!(error.message.contains("is damaged") && error.message.contains(&key), "{error}");
        assert!(!error.retryable);
        assert_eq!(store.files(), before);
        let shorter = store.import(&bad.layout(&digest)).unwrap_err();
        assert!(shorter.contains("damaged"), "{shorter}");
    }
}

#[test]
fn a_wrong_diff_id_is_rejected() {
    let mut blobs = Blobs::default();
    let digest = blobs.image_from_blobs(&[gzip(&small_root())], &[sha(b"something else")]);
    let store = test_store();
    let error = store.store.ensure(&digest, &blobs, &no_progress).unwrap_err();
    assert!(error.message.contains("does not match the image's configuration"), "{error}");
    let error = import_error(&blobs.layout(&digest));
    assert!(error.contains("does not match the image's configuration"), "{error}");
    let none = blobs.image_from_blobs(&[gzip(&small_root())], &[]);
    assert!(import_error(&blobs.layout(&none)).contains("names 0 layers, its manifest 1"));
}

#[test]
fn oversized_archives_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(&dir.path().join("images"));
    options.max_unpacked = model::Bytes(1 << 20);
    let store = image::ContentStore::open(options).unwrap();
    let import = |bytes: &[u8]| store.import(&mut &bytes[..], "big", &no_progress).unwrap_err().message;
    let error = import(&gzip(&Tar::new().file("zeros", &vec![0; 2 << 20]).finish()));
    assert!(error.contains("more than is allowed: zeros is too much"), "{error}");
    // A sparse file that declares a petabyte but has no data.
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(EntryType::GNUSparse);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(0);
    let gnu = header.as_gnu_mut().unwrap();
    gnu.name[..4].copy_from_slice(b"hole");
    gnu.set_real_size(1 << 50);
    header.set_cksum();
    let mut archive = header.as_bytes().to_vec();
    archive.extend([0; 1024]);
    assert!(import(&archive).contains("hole is too much"));
    assert_eq!(store.list().unwrap(), []);
}

#[test]
fn a_decompression_bomb() {
    // Two gigabytes of zeros in a few hundred kilobytes.
    let bomb = {
        let mut header = tar::Header::new_gnu();
        header.set_size(2 << 30);
        header.set_path("zeros").unwrap();
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.set_cksum();
        let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
        std::io::copy(
            &mut std::io::Read::chain(&header.as_bytes()[..], std::io::Read::take(std::io::repeat(0), 2 << 30)),
            &mut encoder,
        )
        .unwrap();
        encoder.finish().unwrap()
    };
    assert!(bomb.len() < 1 << 20);
    let error = import_error(&bomb);
    assert!(error.contains("decompression bomb"), "{error}");
}

#[test]
fn the_helper_is_confined() {
    let dir = tempfile::tempdir().unwrap();
    let mut helper = Command::new(env!("CARGO_BIN_EXE_image-unpack"))
        .arg(dir.path())
        .arg("1000000")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let tar = Tar::new().dir("seen/").finish();
    let mut input = helper.stdin.take().unwrap();
    input.write_all(&tar[..512]).unwrap();
    let begun = (0..200).any(|_| {
        dir.path().join("seen").exists() || {
            std::thread::sleep(Duration::from_millis(20));
            false
        }
    });
    assert!(begun, "it waits for more with its first entry made");
    let proc = format!("/proc/{}", helper.id());
    let status = fs::read_to_string(format!("{proc}/status")).unwrap();
    // CHOWN, DAC_OVERRIDE, FOWNER, FSETID, SETFCAP: bits 0, 1, 3, 4, 31.
    for line in ["CapEff:\t000000008000001b", "CapPrm:\t000000008000001b", "CapBnd:\t000000008000001b", "NoNewPrivs:\t1"] {
        assert!(status.contains(line), "{line} in {status}");
    }
    for namespace in ["mnt", "net", "ipc", "uts"] {
        let of = |proc: &str| fs::read_link(format!("{proc}/ns/{namespace}")).unwrap();
        assert_ne!(of(&proc), of("/proc/self"), "{namespace}");
    }
    let root: Vec<_> = fs::read_dir(format!("{proc}/root")).unwrap().map(|e| e.unwrap().file_name()).collect();
    assert_eq!(root, ["seen"], "the helper's root is the layer's directory");
    assert_eq!(fs::read_to_string(format!("{proc}/mounts")).unwrap().lines().count(), 1);
    input.write_all(&tar[512..]).unwrap();
    drop(input);
    let output = helper.wait_with_output().unwrap();
    assert!(output.status.success() && output.stdout.starts_with(b"{\"done\""), "{output:?}");
}
