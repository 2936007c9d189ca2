//! Tests pulls and pushes against a real registry, Debian's docker-registry, on loopback.

use crate::fixtures::*;
use driver::{Images as _, Registries as _};
use model::{
    image::ImageProgress,
    view::{PullRequest, PushRequest},
};
use std::{
    fs,
    net::{TcpListener, TcpStream},
    process::{Child, Command, Stdio},
    time::Duration,
};
use tempfile::TempDir;

pub struct Registry {
    child: Child,
    pub address: String,
    dir: TempDir,
}

impl Registry {
    pub fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let address = format!("127.0.0.1:{port}");
        let data = dir.path().join("data");
        let config = format!(
            "version: 0.1\nlog:\n  level: error\nstorage:\n  filesystem:\n    rootdirectory: {}\nhttp:\n  addr: {address}\n",
            data.display()
        );
        fs::write(dir.path().join("config.yml"), config).unwrap();
        let child = Command::new("docker-registry")
            .arg("serve")
            .arg(dir.path().join("config.yml"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let registry = Self { child, address, dir };
        for _ in 0..200 {
            if TcpStream::connect(&registry.address).is_ok() {
                return registry;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        panic!("the registry does not listen");
    }

    /// Pushes an image with these layers, and returns the digest of its manifest.
    pub fn push(&self, name: &str, layers: &[Vec<u8>]) -> String {
        let mut blobs = Blobs::default();
        let digest = blobs.image(layers);
        let archive = self.dir.path().join("push.tar");
        fs::write(&archive, blobs.layout(&digest)).unwrap();
        self.copy(&format!("oci-archive:{}", archive.display()), name, &[]);
        digest
    }

    pub fn copy(&self, from: &str, name: &str, more: &[&str]) {
        let to = format!("docker://{}/{name}", self.address);
        let mut args = vec!["--insecure-policy", "copy", "--quiet", "--dest-tls-verify=false", "--src-tls-verify=false"];
        args.extend(more);
        args.extend([from, to.as_str()]);
        run_tool("skopeo", &args);
    }

    pub fn request(&self, name: &str) -> PullRequest {
        PullRequest::new(&format!("{}/{name}", self.address))
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _killed = self.child.kill();
        let _ended = self.child.wait();
    }
}

#[test]
fn pulls_images_and_reports_missing_ones() {
    let registry = Registry::start();
    let layers: Vec<_> = (0..6).map(|n| Tar::new().file(&format!("layer{n}"), &vec![n; 200_000]).finish()).collect();
    let digest = registry.push("team/web:1", &layers);
    let store = test_store();
    let image = store.store.pull(&registry.request("team/web:1"), &no_progress).unwrap();
    assert_eq!((image.digest.as_str(), image.layers.len()), (digest.as_str(), 6));
    for (n, layer) in image.layers.iter().enumerate() {
        assert_eq!(fs::read(layer.join(format!("layer{n}"))).unwrap().len(), 200_000);
    }
    let by_digest = store.store.pull(&registry.request(&format!("team/web@{digest}")), &no_progress).unwrap();
    assert_eq!(by_digest, image);
    let error = store.store.pull(&registry.request("team/web:2"), &no_progress).unwrap_err();
    assert_eq!(error.message, format!("no image team/web:2 in registry {}", registry.address));
    assert!(!error.retryable);
    assert_eq!(error.reason, Some(model::Reason::NotInRegistry));
    let error = store.store.pull(&registry.request("nobody"), &no_progress).unwrap_err();
    assert_eq!(error.message, format!("no image nobody:latest in registry {}", registry.address));
}

#[test]
fn docker_manifests_and_lists_of_several_machines() {
    let registry = Registry::start();
    registry.push("one:1", &[small_root()]);
    registry.copy(&format!("docker://{}/one:1", registry.address), "two:1", &["--format", "v2s2"]);
    let store = test_store();
    let (one, two) = (
        store.store.pull(&registry.request("one:1"), &no_progress).unwrap(),
        store.store.pull(&registry.request("two:1"), &no_progress).unwrap(),
    );
    assert_eq!(one.layers, two.layers);
    assert_ne!(one.digest, two.digest);
    // Push a manifest list for two platforms, in the format that Docker's tools write.
    registry.push("other:1", &[Tar::new().file("other", b"machine").finish()]);
    let mut entries = Vec::new();
    for (from, architecture) in [("other:1", "s390x"), ("one:1", "amd64")] {
        registry.copy(&format!("docker://{}/{from}", registry.address), &format!("list:{architecture}"), &["--format", "v2s2"]);
        let image = format!("docker://{}/list:{architecture}", registry.address);
        let manifest = run_tool("skopeo", &["inspect", "--raw", "--tls-verify=false", &image]);
        entries.push(serde_json::json!({
            "mediaType": "application/vnd.docker.distribution.manifest.v2+json", "digest": sha(manifest.as_bytes()),
            "size": manifest.len(), "platform": {"architecture": architecture, "os": "linux"},
        }));
    }
    let kind = "application/vnd.docker.distribution.manifest.list.v2+json";
    let list = serde_json::json!({"schemaVersion": 2, "mediaType": kind, "manifests": entries}).to_string();
    let (header, url) = (format!("content-type: {kind}"), format!("http://{}/v2/list/manifests/1", registry.address));
    run_tool("curl", &["-sSf", "--noproxy", "*", "-X", "PUT", "-H", &header, "--data-binary", &list, &url]);
    let chosen = store.store.pull(&registry.request("list:1"), &no_progress).unwrap();
    assert_eq!((&chosen.layers, chosen.index.as_deref()), (&one.layers, Some(&sha(list.as_bytes())[..])));
}

#[test]
fn an_unresponsive_registry_fails_quickly() {
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let request = PullRequest::new(&format!("127.0.0.1:{port}/web"));
    let store = test_store();
    let error = store.store.pull(&request, &no_progress).unwrap_err();
    assert_eq!(error.message, format!("registry 127.0.0.1:{port} does not answer: connection refused"));
    assert!(error.retryable);
    // A registry that accepts the connection but never responds also fails, well before the transfer timeout.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let registry = silent.local_addr().unwrap();
    let request = PullRequest::new(&format!("{registry}/web"));
    let (began, said) = (base::env::instant(), std::sync::Mutex::new(Vec::new()));
    let error = store.store.pull(&request, &|line| said.lock().unwrap().push(line)).unwrap_err();
    assert_eq!(error.message, format!("registry {registry} does not answer"));
    assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    let said = said.into_inner().unwrap();
    assert!(matches!(&said[..], [ImageProgress::Waiting { message }] if message.contains(&registry.to_string())), "{said:?}");
    let request = PullRequest::new("not an image");
    assert!(!store.store.pull(&request, &no_progress).unwrap_err().retryable);
}

#[test]
fn damage_in_the_registry_is_noticed() {
    let registry = Registry::start();
    registry.push("web:1", &[small_root()]);
    // Corrupt the layer, which is the only blob that starts with the gzip magic byte.
    let blobs = registry.dir.path().join("data/docker/registry/v2/blobs/sha256");
    for dir in fs::read_dir(blobs).unwrap().flat_map(|d| fs::read_dir(d.unwrap().path()).unwrap()) {
        let path = dir.unwrap().path().join("data");
        let mut bytes = fs::read(&path).unwrap();
        if bytes[0] == 0x1f {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            fs::write(&path, bytes).unwrap();
        }
    }
    let store = test_store();
    let before = store.files();
    let error = store.store.pull(&registry.request("web:1"), &no_progress).unwrap_err();
    assert!(error.message.contains("damaged"), "{error}");
    assert_eq!(store.files(), before);
}

#[test]
fn pushes_only_what_is_missing_and_the_digest_stays() {
    let registry = Registry::start();
    let layers: Vec<_> = (0..3).map(|n| Tar::new().file(&format!("layer{n}"), &vec![n; 2_000_000]).finish()).collect();
    let store = test_store();
    let mut blobs = Blobs::default();
    let digest = blobs.image(&layers);
    let image = store.import(&blobs.layout(&digest)).unwrap();
    let to = |name: &str| PushRequest {
        image: image.digest.clone(),
        to: format!("{}/{name}", registry.address),
        ..PushRequest::default()
    };
    assert_eq!(store.store.push(&to("out/web:1"), &no_progress).unwrap(), digest);
    assert_eq!(store.store.push(&to("out/web:2"), &no_progress).unwrap(), digest);
    let told = run_tool("skopeo", &["inspect", "--tls-verify=false", &format!("docker://{}/out/web:2", registry.address)]);
    assert!(told.contains(&digest), "{told}");
    let other = crate::fixtures::test_store();
    assert_eq!(other.store.pull(&registry.request("out/web:1"), &no_progress).unwrap().digest, digest);
    let by_digest = store.store.push(&to(&format!("web@{digest}")), &no_progress).unwrap_err();
    assert!(by_digest.message.ends_with("names a digest: an image is pushed to a tag"), "{by_digest}");
    let unreachable = PushRequest { to: "127.0.0.1:1/web:1".to_owned(), ..to("web:1") };
    assert_eq!(
        store.store.push(&unreachable, &no_progress).unwrap_err().message,
        "registry 127.0.0.1:1 does not answer: connection refused"
    );
}
