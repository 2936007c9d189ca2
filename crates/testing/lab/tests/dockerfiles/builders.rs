//! The two builders: a sandbox for Roost, and a store for buildah in the sandbox's temporary directory.

use crate::{case::Case, image::Image};
use lab::{Background, Lab, Output, RootFs, TestCommand, eventually};
use std::{
    fs,
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The error that buildah prints when it fails to seal its in-memory copy of itself. This happens occasionally and is unrelated
/// to the build.
const MEMFD_BUSY_ERROR: &str = "sealing memfd copy: Device or resource busy";
/// How often a build is retried after [`MEMFD_BUSY_ERROR`] before it counts as a real failure.
const MEMFD_BUSY_RETRIES: u32 = 4;
/// A generous timeout for one build on a loaded machine.
const BUILD_TIMEOUT: Duration = Duration::from_secs(60);
/// A generous timeout for the web server to start.
const WEB_START_TIMEOUT: Duration = Duration::from_secs(20);
/// The Dockerfile of the base image that most cases start from, in both builders.
const BASE: &str = "FROM scratch\nADD root.tar /\nENV PATH=/bin BASE=base\nCMD [\"/bin/sh\"]\n";

/// The parameters of one build, for either builder.
pub struct Request<'a> {
    /// The case, which supplies the target stage and the secrets.
    pub case: &'a Case,
    /// The directory of the build context.
    pub context: PathBuf,
    /// The Dockerfile, relative to the context.
    pub file: &'a str,
    /// The name of the resulting image.
    pub name: &'a str,
    /// The build arguments, as `NAME=value`.
    pub args: &'a [String],
    /// Whether to build without the cache.
    pub no_cache: bool,
}

impl Request<'_> {
    /// Returns the command-line arguments that both builders accept.
    fn words(&self, builders: &Builders) -> Vec<String> {
        let mut words = vec!["-t".to_owned(), self.name.to_owned(), "-f".to_owned(), display(&self.context.join(self.file))];
        words.extend(self.args.iter().flat_map(|arg| ["--build-arg".to_owned(), arg.clone()]));
        words.extend(self.case.target.iter().flat_map(|stage| ["--target".to_owned(), stage.clone()]));
        words.extend(self.case.web.then(|| format!("--build-arg=WEB={}", builders.web)));
        let secrets = builders.write_secrets(self.case);
        for id in self.case.secrets.keys() {
            words.extend(["--secret".to_owned(), format!("id={id},src={}", secrets.join(id).display())]);
        }
        words.extend(self.no_cache.then(|| "--no-cache".to_owned()));
        words.push(display(&self.context));
        words
    }
}

fn display(path: &Path) -> String {
    path.display().to_string()
}

/// The two image builders, Roost and buildah, each of which has the base image.
pub struct Builders {
    lab: Lab,
    /// The address of the web server from which cases download files. It runs on the host, through which a sandbox's servers
    /// reach external addresses.
    web: String,
    _server: Background,
}

impl Builders {
    /// Starts a one-server sandbox and the web server, and gives both builders the base image.
    pub fn new() -> Self {
        let lab = Lab::up(1);
        let (pages, base) = (lab.files().join("web"), lab.files().join("base"));
        fs::create_dir_all(&pages).unwrap();
        fs::create_dir_all(&base).unwrap();
        fs::write(pages.join("page.txt"), "from the web\n").unwrap();
        let free = TcpListener::bind("127.0.0.1:0").unwrap();
        let web = free.local_addr().unwrap().to_string();
        drop(free);
        let mut command = Command::new("busybox");
        command.args(["httpd", "-f", "-p", &web, "-h", &display(&pages)]);
        let server = TestCommand::new(command).start();
        eventually(WEB_START_TIMEOUT, "the web server answers", || TcpStream::connect(&web).is_ok());
        let builders = Self { lab, web, _server: server };
        // Include buildah's mount points in the base image, so that buildah does not add them to the images of unrelated cases.
        let root =
            RootFs::tiny().dir("run").dir("root").file("etc/hosts", "").file("etc/hostname", "").file("etc/resolv.conf", "");
        root.write(&base.join("root.tar"));
        fs::write(base.join("Dockerfile"), BASE).unwrap();
        builders.share_base_image(&base);
        builders
    }

    /// Builds the base image with buildah and imports the same image into Roost.
    fn share_base_image(&self, folder: &Path) {
        let archive = self.lab.files().join("base.tar");
        self.buildah(&["build", "--format", "docker", "--identity-label=false", "--quiet", "-t", "base", &display(folder)])
            .assert_code(0);
        self.buildah(&["push", "--quiet", "base", &format!("oci-archive:{}:base", archive.display())]).assert_code(0);
        self.lab.ok(&["image", "import", &display(&archive), "--name", "base"]);
    }

    /// Creates a working directory for a case and returns its path.
    pub fn work_dir(&self, name: &str) -> PathBuf {
        let folder = self.lab.files().join(name);
        fs::create_dir_all(&folder).unwrap();
        folder
    }

    /// Writes a case's secrets to files and returns their directory.
    fn write_secrets(&self, case: &Case) -> PathBuf {
        let folder = self.work_dir(&format!("{}/secrets", case.name));
        for (id, secret) in &case.secrets {
            fs::write(folder.join(id), secret).unwrap();
        }
        folder
    }

    fn buildah(&self, words: &[&str]) -> Output {
        let store = self.lab.files().join("buildah");
        let (root, runs) = (display(&store.join("root")), display(&store.join("run")));
        // buildah keeps cache mounts below its temporary directory. Use a private directory, so that another test run does not
        // reuse these caches.
        let temporary = store.join("tmp");
        fs::create_dir_all(&temporary).unwrap();
        let mut command = Command::new("buildah");
        command.args(["--root", &root, "--runroot", &runs, "--storage-driver", "overlay"]).args(words);
        TestCommand::new(command).env("TMPDIR", &display(&temporary)).timeout(BUILD_TIMEOUT).run()
    }

    /// Runs `buildah build` with Docker's image format, because OCI's has no health checks, `ONBUILD` triggers or shells. The
    /// image gets a single layer, which is three times faster, unless the case tests layers or the cache.
    pub fn build_with_buildah(&self, request: &Request<'_>) -> Output {
        let words = request.words(self);
        let layers = format!("--layers={}", request.case.layers || !request.case.then.is_empty());
        let fixed = [
            "build",
            "--isolation",
            "chroot",
            "--pull-never",
            "--force-rm",
            &layers,
            "--format",
            "docker",
            "--identity-label=false",
        ];
        let words: Vec<&str> = fixed.into_iter().chain(words.iter().map(String::as_str)).collect();
        let mut tries =
            (0..MEMFD_BUSY_RETRIES).map(|_| self.buildah(&words)).skip_while(|out| out.stderr.contains(MEMFD_BUSY_ERROR));
        tries.next().unwrap_or_else(|| self.buildah(&words))
    }

    /// Runs `roost build`.
    pub fn build_with_roost(&self, request: &Request<'_>) -> Output {
        let words = request.words(self);
        let words: Vec<&str> = ["build"].into_iter().chain(words.iter().map(String::as_str)).collect();
        self.lab.command(&words).timeout(BUILD_TIMEOUT).run()
    }

    /// Exports an image from buildah and reads it. Files below `folder` are overwritten.
    pub fn buildah_image(&self, name: &str, folder: &Path) -> Image {
        let folder = recreate_dir(folder, "theirs");
        self.buildah(&["push", "--quiet", "--disable-compression", name, &format!("dir:{}", folder.display())]).assert_code(0);
        Image::from_dir(&folder)
    }

    /// Exports an image from Roost and reads it.
    pub fn roost_image(&self, name: &str, folder: &Path) -> Image {
        let folder = recreate_dir(folder, "ours");
        let archive = folder.join("image.tar");
        self.lab.ok(&["image", "export", name, &display(&archive)]);
        Image::from_archive(&archive, &folder)
    }

    /// Returns the digest of Roost's image with this name, if it exists.
    pub fn digest(&self, name: &str) -> Option<String> {
        let images = self.lab.json(&["image", "list"]);
        let all = images.as_array().unwrap();
        let found =
            all.iter().find(|image| image["name"].as_str().is_some_and(|full| full == name || full == format!("{name}:latest")));
        found.map(|image| image["digest"].as_str().unwrap().to_owned())
    }
}

impl Drop for Builders {
    /// Removes buildah's working containers. An aborted build leaves them mounted, which would prevent deleting the lab's files.
    fn drop(&mut self) {
        drop(self.buildah(&["rm", "--all"]));
    }
}

fn recreate_dir(folder: &Path, name: &str) -> PathBuf {
    let folder = folder.join(name);
    if folder.exists() {
        fs::remove_dir_all(&folder).unwrap();
    }
    fs::create_dir_all(&folder).unwrap();
    folder
}
