//! Tests the sources of images: three archive formats, registries, and other servers, which send only the missing layers.

use lab::{Background, Lab, OUTSIDE, Output, RootFs, TestCommand, eventually};
use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The size of the layer that large test images share. It far exceeds all other network traffic during a test.
const SHARED_LAYER_BYTES: usize = 8 << 20;

/// Runs a program on the host and asserts that it exits with 0.
#[track_caller]
fn run_tool(argv: &[&str]) -> Output {
    let mut command = Command::new(argv[0]);
    command.args(&argv[1..]);
    TestCommand::new(command).run().assert_code(0)
}

/// Returns random bytes, which cannot be compressed.
fn random_bytes(size: usize) -> Vec<u8> {
    std::iter::repeat_with(base::env::random_bytes::<1024>).take(size / 1024).flatten().collect()
}

/// OCI layouts created with `umoci`, whose images share their lowest layer.
struct Layouts {
    dir: PathBuf,
}

impl Layouts {
    /// Creates the shared layer, which holds BusyBox.
    fn new(folder: &Path) -> Self {
        Self::with_shared(folder, RootFs::tiny())
    }

    /// Like [`Self::new`], with a large file of random bytes in the shared layer.
    fn large(folder: &Path) -> Self {
        Self::with_shared(folder, RootFs::tiny().file("shared", random_bytes(SHARED_LAYER_BYTES)))
    }

    fn with_shared(folder: &Path, shared: RootFs) -> Self {
        let layouts = Self { dir: folder.to_owned() };
        shared.write(&layouts.file("shared.tar"));
        run_tool(&["umoci", "init", "--layout", &layouts.path("all")]);
        run_tool(&["umoci", "new", "--image", &layouts.image("shared")]);
        run_tool(&["umoci", "raw", "add-layer", "--image", &layouts.image("shared"), &layouts.path("shared.tar")]);
        layouts
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    fn path(&self, name: &str) -> String {
        self.file(name).display().to_string()
    }

    fn image(&self, tag: &str) -> String {
        format!("{}:{tag}", self.path("all"))
    }

    /// Adds an image on top of the shared layer. It has its tag in `/marker`, runs `sleep` and sets `FROM=umoci` in its
    /// environment.
    fn add(&self, tag: &str) -> &Self {
        let layer = format!("{tag}.tar");
        RootFs::empty().file("marker", format!("{tag}\n")).write(&self.file(&layer));
        run_tool(&["umoci", "raw", "add-layer", "--image", &self.image("shared"), "--tag", tag, &self.path(&layer)]);
        let words =
            ["--config.cmd", "/bin/sleep", "--config.cmd", "600", "--config.env", "PATH=/bin", "--config.env", "FROM=umoci"];
        run_tool(&[&["umoci", "config", "--image", &self.image(tag)], &words[..]].concat());
        self
    }

    /// Writes one image as an OCI layout archive and returns the archive's path.
    fn oci_archive(&self, tag: &str) -> String {
        let (layout, archive) = (self.path(&format!("layout-{tag}")), self.path(&format!("layout-{tag}.tar")));
        run_tool(&["skopeo", "copy", "--quiet", &format!("oci:{}", self.image(tag)), &format!("oci:{layout}:latest")]);
        run_tool(&["tar", "-C", &layout, "-cf", &archive, "."]);
        archive
    }

    /// Writes one image in the format of `docker save` and returns the archive's path.
    fn docker_archive(&self, tag: &str) -> String {
        let archive = self.path(&format!("docker-{tag}.tar"));
        run_tool(&[
            "skopeo",
            "copy",
            "--quiet",
            &format!("oci:{}", self.image(tag)),
            &format!("docker-archive:{archive}:{tag}:1"),
        ]);
        archive
    }
}

/// Debian's `docker-registry` running on a lab server. It is stopped on drop.
struct Registry {
    address: String,
    _process: Background,
}

impl Registry {
    fn start(lab: &Lab, server: &str, address: &str) -> Self {
        let folder = lab.files().join(format!("registry-{server}"));
        let config = lab.files().join(format!("registry-{server}.yml"));
        let root = folder.display();
        let text = format!(
            "version: 0.1\nlog: {{level: error}}\nstorage: {{filesystem: {{rootdirectory: {root}}}}}\nhttp: {{addr: \"{address}\"}}\n"
        );
        std::fs::write(&config, text).unwrap();
        let process = lab.exec_on(server, &["docker-registry", "serve", &config.display().to_string()]).start();
        let answers =
            || lab.exec_on(server, &["curl", "-sf", "--max-time", "2", &format!("http://{address}/v2/")]).run().code == 0;
        eventually(TIMEOUT, "the registry answers", answers);
        Self { address: address.to_owned(), _process: process }
    }

    /// Pushes an image to this registry by running `skopeo` on the registry's server. Returns the image's reference.
    fn push(&self, lab: &Lab, (server, from): (&str, &str), name: &str) -> String {
        let reference = format!("{}/{name}", self.address);
        let words =
            ["skopeo", "copy", "--quiet", "--dest-tls-verify=false", &format!("oci:{from}"), &format!("docker://{reference}")];
        lab.exec_on(server, &words).run().assert_code(0);
        reference
    }
}

fn read_marker(lab: &Lab, container: &str) -> String {
    lab.ok(&["exec", container, "--", "/bin/cat", "/marker"]).stdout
}

#[test]
fn every_archive_format_can_be_imported() {
    let lab = Lab::up(1);
    let layouts = Layouts::new(lab.files());
    layouts.add("oci").add("docker");
    let root = RootFs::tiny().file("marker", "root\n");
    root.write(&lab.files().join("root.tar"));
    let plain = lab.files().join("root.tar").display().to_string();
    run_tool(&["gzip", "--keep", "--fast", &plain]);
    run_tool(&["zstd", "--quiet", &plain]);
    let kinds = [
        (layouts.oci_archive("oci"), "oci"),
        (layouts.docker_archive("docker"), "docker"),
        (plain.clone(), "root"),
        (format!("{plain}.gz"), "root"),
        (format!("{plain}.zst"), "root"),
    ];
    for (number, (file, expected)) in kinds.iter().enumerate() {
        let (image, container) = (format!("i{number}"), format!("c{number}"));
        lab.ok(&["image", "import", file, "--name", &image]);
        // The image's own command and environment apply. A plain root file system has neither.
        let words = if *expected == "root" { vec!["--", "/bin/sleep", "600"] } else { vec![] };
        lab.ok(&[&["run", "-d", &container, &image], &words[..]].concat());
        assert_eq!(read_marker(&lab, &container), format!("{expected}\n"), "{file}");
        let env = lab.ok(&["exec", &container, "--", "/bin/env"]).stdout;
        assert_eq!(env.contains("FROM=umoci"), *expected != "root", "{env}");
    }
    // Import from standard input, and with the name taken from the file. The same content always gives the same digest.
    let bytes = std::fs::read(&plain).unwrap();
    lab.command(&["image", "import", "-", "--name", "piped"]).stdin(bytes).run().assert_code(0);
    lab.ok(&["image", "import", &plain]);
    let digest = |name: &str| lab.json(&["image", "show", name])["digest"].as_str().map(str::to_owned).unwrap();
    assert_eq!(digest("piped"), digest("root"));
    assert_eq!(digest("i2"), digest("root"));
}

/// Returns the number of bytes that a server has received on the underlay network.
fn received_bytes(lab: &Lab, server: &str) -> usize {
    let out = lab.exec_on(server, &["cat", "/sys/class/net/eth0/statistics/rx_bytes"]).run().assert_code(0);
    out.text().parse().unwrap()
}

#[test]
fn another_server_fetches_only_missing_layers() {
    let lab = Lab::up(2);
    let layouts = Layouts::large(lab.files());
    layouts.add("first").add("second");
    // Background replication copies the image to s2 while the container also needs it there. Each layer must still be transferred
    // only once.
    let cost = |image: &str, container: &str, import: bool| {
        let (before, archive) = (received_bytes(&lab, "s2"), layouts.oci_archive(image));
        if import {
            lab.ok(&["image", "import", &archive, "--name", image, "--server", "s1"]);
        }
        lab.ok(&["run", "-d", &format!("s2:{container}"), image]);
        assert_eq!(read_marker(&lab, container), format!("{image}\n"));
        received_bytes(&lab, "s2") - before
    };
    let whole = cost("first", "c1", true);
    assert!((SHARED_LAYER_BYTES..SHARED_LAYER_BYTES + SHARED_LAYER_BYTES / 2).contains(&whole), "{whole} bytes for everything");
    let rest = cost("second", "c2", true);
    assert!(rest < SHARED_LAYER_BYTES / 8, "{rest} bytes for one small layer");
    let nothing = cost("second", "c3", false);
    assert!(nothing < SHARED_LAYER_BYTES / 8, "{nothing} bytes for an image that is already present");
}

#[test]
fn pulls_from_registries() {
    let lab = Lab::up(2);
    let layouts = Layouts::new(lab.files());
    layouts.add("web");
    let (near, far) = (Registry::start(&lab, "s1", "127.0.0.1:5000"), Registry::start(&lab, OUTSIDE, "10.200.0.254:5000"));
    let local = near.push(&lab, ("s1", &layouts.image("web")), "team/web:1");
    let remote = far.push(&lab, (OUTSIDE, &layouts.image("web")), "web:2");
    // Plain HTTP is allowed on loopback. Any other address needs `--insecure`.
    lab.ok(&["image", "pull", &local]);
    let out = lab.fails(&["image", "pull", &remote], 1);
    assert!(out.stderr.contains("registry 10.200.0.254:5000"), "{out}");
    lab.ok(&["image", "pull", "--insecure", "--server", "s2", &remote]);
    let digest = |name: &str| lab.json(&["image", "show", name])["digest"].as_str().map(str::to_owned).unwrap();
    assert_eq!(digest(&local), digest(&remote));
    for (container, image) in [("s2:c1", &local), ("s1:c2", &remote)] {
        lab.ok(&["run", "-d", container, image]);
        assert_eq!(read_marker(&lab, container), "web\n");
    }
    // Pulling a missing image gives a clear error and creates nothing.
    let images = || lab.json(&["image", "list"]).as_array().map(Vec::len);
    let before = images();
    for missing in ["127.0.0.1:5000/team/web:9", "127.0.0.1:5000/nothing:1"] {
        let out = lab.fails(&["image", "pull", missing], 1);
        assert!(out.stderr.contains("no image ") && out.stderr.contains("in registry 127.0.0.1:5000"), "{out}");
    }
    assert_eq!(images(), before);
}

#[test]
fn a_missing_image_is_pulled_before_it_runs() {
    let lab = Lab::up(2);
    let layouts = Layouts::new(lab.files());
    layouts.add("web").add("newer");
    let registry = Registry::start(&lab, "s1", "127.0.0.1:5000");
    let web = registry.push(&lab, ("s1", &layouts.image("web")), "web:1");
    let newer = registry.push(&lab, ("s1", &layouts.image("newer")), "web:2");
    lab.ok(&["run", "-d", "s2:c1", &web]);
    assert_eq!(read_marker(&lab, "c1"), "web\n");
    lab.ok(&["rm", "-f", "c1"]);
    lab.ok(&["image", "delete", &web]);
    lab.ok(&["addjob", &web, "2", "--name", "web", "-s", "spread", "--stop-timeout", "0"]);
    assert_eq!((read_marker(&lab, "web/1"), read_marker(&lab, "web/2")), ("web\n".to_owned(), "web\n".to_owned()));
    lab.ok(&["upgradejob", "web", "--image", &newer, "--monitor", "0"]);
    assert_eq!((read_marker(&lab, "web/1"), read_marker(&lab, "web/2")), ("newer\n".to_owned(), "newer\n".to_owned()));
}

#[test]
fn a_pull_fails_cleanly_on_a_full_disk() {
    let lab = Lab::up(2);
    let layouts = Layouts::large(lab.files());
    layouts.add("web");
    let registry = Registry::start(&lab, OUTSIDE, "10.200.0.254:5000");
    let image = registry.push(&lab, (OUTSIDE, &layouts.image("web")), "web:1");
    let store = "/var/lib/roost/images";
    let folders = ["blobs", "images", "layers", "staging"].map(|name| format!("{store}/{name}")).join(" ");
    let script = format!("mount -t tmpfs -o size=4m none {store} && mkdir {folders} && touch {store}/lock");
    lab.exec_on("s2", &["/bin/sh", "-c", &script]).run().assert_code(0);
    let used = || lab.exec_on("s2", &["du", "-sk", store]).run().assert_code(0).stdout;
    let before = used();
    let pull = ["image", "pull", "--insecure", "--server", "s2", image.as_str()];
    let out = lab.fails(&pull, 1);
    assert!(out.stderr.contains("no space left"), "{out}");
    assert_eq!((used(), lab.json(&["image", "list"]).as_array().map(Vec::len)), (before, Some(0)));
    lab.exec_on("s2", &["umount", store]).run().assert_code(0);
    lab.ok(&pull);
}

#[test]
fn only_an_unused_image_is_deleted_and_from_every_server() {
    let lab = Lab::up(2);
    let layouts = Layouts::large(lab.files());
    layouts.add("web");
    lab.ok(&["image", "import", &layouts.oci_archive("web"), "--name", "web"]);
    lab.ok(&["run", "-d", "s2:c1", "web"]);
    lab.ok(&["addjob", "web", "1", "--name", "job", "--on", "s1", "--stop-timeout", "0"]);
    let out = lab.fails(&["image", "delete", "web"], 4);
    assert!(out.stderr.contains("image web:latest is used by container c1"), "{out}");
    lab.ok(&["rm", "-f", "c1"]);
    let out = lab.fails(&["image", "delete", "web"], 4);
    assert!(out.stderr.contains("image web:latest is used by job job"), "{out}");
    assert_eq!(read_marker(&lab, "job/1"), "web\n");
    lab.ok(&["deljob", "job"]);
    lab.ok(&["image", "delete", "web"]);
    assert_eq!(lab.json(&["image", "list"]).as_array().map(Vec::len), Some(0));
    // The deleted image's content is removed from every server that had it.
    let size = |server: &str| {
        let out = lab.exec_on(server, &["du", "-sm", "/var/lib/roost/images"]).run().assert_code(0);
        out.stdout.split('\t').next().and_then(|text| text.parse::<usize>().ok()).unwrap()
    };
    eventually(TIMEOUT, "the content is gone", || lab.servers().iter().all(|server| size(server) < SHARED_LAYER_BYTES >> 20));
    lab.fails(&["image", "show", "web"], 3);
}

#[test]
fn missing_mount_points_and_declared_volumes_are_created() {
    let lab = Lab::with_tiny(1);
    let busybox = std::fs::read("/bin/busybox").unwrap();
    let names = ["sh", "cat", "ls", "mkdir", "stat", "sleep", "init"];
    let bare = RootFs::empty().program("bin/busybox", &busybox);
    let bare = names.iter().fold(bare, |root, name| root.link(&format!("bin/{name}"), "busybox"));
    lab.import("bare", bare.link("sbin/init", "../bin/busybox"));
    // An `/sbin/init` that is only a link to BusyBox does not make this a system image.
    assert_eq!(lab.json(&["image", "show", "bare"])["config"]["kind"], "app");
    let folder = lab.files().join("declares");
    std::fs::create_dir(&folder).unwrap();
    let text = "FROM tiny\nRUN mkdir /own && echo kept >/own/f && busybox chown -R 1000:1000 /own\nVOLUME /own /far/data\nVOLUME [\"/json\"]\nUSER user\n";
    std::fs::write(folder.join("Dockerfile"), text).unwrap();
    lab.ok(&["build", &folder.display().to_string(), "-q", "-t", "declares"]);
    let script = "for d in /own /far/data /json; do echo $d >$d/new && cat $d/new; done; cat /own/f; busybox stat -c %u /own/f";
    for flags in [&[][..], &["--read-only"], &["--userns", "--read-only"]] {
        let run = |image: &str, script: &str| {
            lab.ok(&[&["run", "--rm"], flags, &["c1", image, "--", "/bin/sh", "-c", script]].concat()).stdout
        };
        assert_eq!(run("declares", script), "/own\n/far/data\n/json\nkept\n1000\n", "{flags:?}");
        assert!(run("bare", "ls -d /proc/self /sys/class /dev/null /etc/hosts").lines().count() == 4, "{flags:?}");
    }
    for flags in [&[][..], &["--read-only"]] {
        lab.ok(&[&["run", "-d", "--type", "system", "--stop-timeout", "0"], flags, &["s", "bare"]].concat());
        let looks = || lab.roost(&["exec", "s", "--", "/bin/ls", "-d", "/proc/self", "/sys/class", "/dev/null", "/etc/hosts"]);
        eventually(TIMEOUT, "the system runs", || looks().code == 0);
        lab.ok(&["rm", "-f", "s"]);
    }
}

#[test]
fn a_tag_is_an_alias_for_a_digest() {
    let lab = Lab::with_tiny(2);
    let digests = || -> Vec<(String, String)> {
        let images = lab.json(&["image", "list"]);
        let text = |image: &serde_json::Value, key: &str| image[key].as_str().unwrap().to_owned();
        images.as_array().unwrap().iter().map(|image| (text(image, "name"), text(image, "digest"))).collect()
    };
    let [(_, tiny)] = &digests()[..] else { panic!("{:?}", digests()) };
    lab.ok(&["image", "tag", "tiny", "team/web:2"]);
    lab.ok(&["image", "tag", "tiny", "team/web:2"]);
    assert_eq!(digests(), [("team/web:2".to_owned(), tiny.clone()), ("tiny:latest".to_owned(), tiny.clone())]);
    lab.ok(&["run", "-d", "--stop-timeout", "0", "s2:c1", "team/web:2", "--", "/bin/sleep", "600"]);
    lab.ok(&["image", "delete", "tiny"]);
    lab.fails(&["image", "delete", "team/web:2"], 4);
    // Moving the tag to another image does not affect the running container.
    lab.ok(&["exec", "c1", "--", "/bin/sh", "-c", "echo more >/srv/more"]);
    lab.ok(&["commit", "c1", "more"]);
    let before = lab.container("c1");
    lab.ok(&["image", "tag", "more", "team/web:2"]);
    let after = digests();
    assert!(after.len() == 2 && after[0].1 == after[1].1 && after[0].1 != *tiny, "{after:?}");
    assert_eq!((lab.container("c1").pid, lab.container("c1").started), (before.pid, before.started));
    lab.ok(&["image", "prune"]);
    lab.ok(&["restart", "c1"]);
    lab.fails(&["image", "tag", "nothing", "x"], 3);
    lab.fails(&["image", "tag", "more", "/x"], 2);
    lab.fails(&["image", "tag", "more", &format!("x@{tiny}")], 2);
    lab.fails(&["image", "tag", "more"], 2);
    assert_eq!(digests(), after);
}
