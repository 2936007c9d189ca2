//! Tests the built-in registry with Debian's image tools and with plain HTTP requests.

use lab::{Background, Lab, OUTSIDE, Output, RootFs, TestCommand, eventually};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::{path::PathBuf, process::Command, time::Duration};

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The address of the built-in registry, as seen from the manager.
const REGISTRY: &str = "127.0.0.1:7445";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// Runs a program on the host and asserts that it exits with 0.
#[track_caller]
fn run_tool(argv: &[&str]) -> Output {
    let mut command = Command::new(argv[0]);
    command.args(&argv[1..]);
    TestCommand::new(command).run().assert_code(0)
}

fn sha256(lab: &Lab, bytes: &[u8]) -> String {
    let file = lab.files().join("to-hash");
    std::fs::write(&file, bytes).unwrap();
    format!("sha256:{}", run_tool(&["sha256sum", &file.display().to_string()]).stdout.split(' ').next().unwrap())
}

/// A cluster and a token with push access, with helpers that send requests to the registry.
struct Fixture {
    lab: Lab,
    token: String,
}

/// An HTTP response as printed by `curl -i`.
struct Response {
    status: u16,
    head: String,
    body: String,
}

impl Response {
    fn header(&self, name: &str) -> Option<&str> {
        self.head
            .lines()
            .find_map(|line| line.split_once(": ").filter(|(key, _)| key.eq_ignore_ascii_case(name)))
            .map(|(_, v)| v.trim())
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.body))
    }

    #[track_caller]
    fn assert_status(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{}{}", self.head, self.body);
        self
    }

    /// Asserts that the response has this status and exactly one error, with this code. Returns the error's message.
    #[track_caller]
    fn assert_error(self, status: u16, code: &str) -> String {
        let answer = self.assert_status(status);
        let errors = answer.json()["errors"].clone();
        assert_eq!((errors.as_array().unwrap().len(), errors[0]["code"].as_str()), (1, Some(code)), "{}", answer.body);
        let sentence = errors[0]["message"].as_str().unwrap().to_owned();
        assert!(sentence.len() > 12 && !sentence.ends_with('.'), "{sentence}");
        sentence
    }
}

impl Fixture {
    fn up(servers: u16) -> Self {
        let lab = Lab::up(servers);
        let token = lab.ok(&["token", "create", "--registry", "--push"]).text().to_owned();
        Self { lab, token }
    }

    /// Sends a request to the registry with `curl` on the manager, using the push token.
    #[track_caller]
    fn request(&self, path: &str, more: &[&str]) -> Response {
        self.request_as(Some(&self.token), path, more)
    }

    #[track_caller]
    fn request_as(&self, token: Option<&str>, path: &str, more: &[&str]) -> Response {
        let url = if path.starts_with("http") { path.to_owned() } else { format!("http://{REGISTRY}{path}") };
        let user = token.map(|token| format!("token:{token}"));
        let mut argv = vec!["curl", "-s", "-i", "--max-time", "30"];
        if let Some(user) = &user {
            argv.extend(["-u", user]);
        }
        argv.extend(more);
        argv.push(&url);
        parse_response(&self.lab.exec_on("s1", &argv).run().assert_code(0).stdout)
    }

    /// Uploads a blob in a single request and returns its digest.
    fn push_blob(&self, name: &str, bytes: &str) -> String {
        let digest = sha256(&self.lab, bytes.as_bytes());
        let path = format!("/v2/{name}/blobs/uploads/?digest={digest}");
        self.request(&path, &["-X", "POST", "--data-binary", bytes, "-H", "Content-Type: application/octet-stream"])
            .assert_status(201);
        digest
    }

    /// Pushes the manifest of a non-image artifact, optionally referring to `subject`. Returns its digest and descriptor.
    fn push_artifact(&self, (name, reference): (&str, &str), kind: &str, subject: Option<Value>) -> (String, Value) {
        let (config, layer) = (self.push_blob(name, "{}"), self.push_blob(name, kind));
        let mut manifest = json!({
            "schemaVersion": 2, "mediaType": MANIFEST, "artifactType": kind, "annotations": {"kind": kind},
            "config": {"mediaType": "application/vnd.oci.empty.v1+json", "digest": config, "size": 2},
            "layers": [{"mediaType": "text/plain", "digest": layer, "size": kind.len()}],
        });
        if let Some(subject) = &subject {
            manifest["subject"] = subject.clone();
        }
        let bytes = manifest.to_string();
        let digest = sha256(&self.lab, bytes.as_bytes());
        let reference = if reference.is_empty() { digest.clone() } else { reference.to_owned() };
        let path = format!("/v2/{name}/manifests/{reference}");
        let kind = format!("Content-Type: {MANIFEST}");
        let answer = self.request(&path, &["-X", "PUT", "--data-binary", &bytes, "-H", &kind]).assert_status(201);
        assert_eq!(answer.header("Docker-Content-Digest"), Some(digest.as_str()));
        let about = subject.map(|subject| subject["digest"].as_str().unwrap().to_owned());
        assert_eq!(answer.header("OCI-Subject"), about.as_deref());
        (digest.clone(), json!({"mediaType": MANIFEST, "digest": digest, "size": bytes.len()}))
    }

    /// Creates an OCI layout with one image, using `umoci`. An empty `architecture` means the host's.
    fn create_layout(&self, name: &str, architecture: &str) -> String {
        let path = |end: &str| self.lab.files().join(format!("{name}{end}")).display().to_string();
        let (layout, layer) = (path(""), path(".tar"));
        RootFs::tiny().file("marker", format!("{name}\n")).write(&PathBuf::from(&layer));
        let image = format!("{layout}:latest");
        run_tool(&["umoci", "init", "--layout", &layout]);
        run_tool(&["umoci", "new", "--image", &image]);
        run_tool(&["umoci", "raw", "add-layer", "--image", &image, &layer]);
        let mut words = vec!["umoci", "config", "--image", &image, "--config.cmd", "/bin/sleep", "--config.cmd", "600"];
        if !architecture.is_empty() {
            words.extend(["--architecture", architecture]);
        }
        run_tool(&words);
        image
    }

    /// Builds a `skopeo copy` command that runs on a server.
    fn copy(&self, server: &str, more: &[&str], from: &str, to: &str) -> TestCommand {
        let creds = format!("token:{}", self.token);
        let mut argv = vec!["skopeo", "--insecure-policy", "copy", "--quiet"];
        if to.contains(REGISTRY) {
            argv.extend(["--dest-creds", &creds, "--dest-tls-verify=false"]);
        }
        if from.contains(REGISTRY) {
            argv.extend(["--src-creds", &creds, "--src-tls-verify=false"]);
        }
        argv.extend(more);
        argv.extend([from, to]);
        self.lab.exec_on(server, &argv)
    }

    fn push(&self, layout: &str, name: &str) {
        self.copy("s1", &[], &format!("oci:{layout}"), &format!("docker://{REGISTRY}/{name}")).run().assert_code(0);
    }
}

fn parse_response(text: &str) -> Response {
    let text = text.replace("\r\n", "\n");
    let mut rest = text.as_str();
    loop {
        let (head, body) = rest.split_once("\n\n").unwrap_or((rest, ""));
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or_default();
        if status != 100 {
            return Response { status, head: head.to_owned(), body: body.to_owned() };
        }
        rest = body;
    }
}

fn read_marker(lab: &Lab, container: &str) -> String {
    lab.ok(&["exec", container, "--", "/bin/cat", "/marker"]).stdout
}

/// Combines the images in `others` into one index in `layout` and returns its digest. The index is written directly, because no
/// Debian tool can do this.
fn write_index(layout: &str, others: &[(&str, &str)]) -> String {
    let folder = PathBuf::from(layout.trim_end_matches(":latest"));
    let read =
        |folder: &PathBuf| -> Value { serde_json::from_slice(&std::fs::read(folder.join("index.json")).unwrap()).unwrap() };
    let mut manifests = Vec::new();
    for (other, architecture) in others {
        let from = PathBuf::from(other.trim_end_matches(":latest"));
        let mut one = read(&from)["manifests"][0].clone();
        one["platform"] = json!({"os": "linux", "architecture": architecture});
        one.as_object_mut().unwrap().remove("annotations");
        manifests.push(one);
        if from != folder {
            let all = format!("{}/blobs/sha256/.", from.display());
            run_tool(&["cp", "-r", &all, &format!("{}/blobs/sha256", folder.display())]);
        }
    }
    let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests}).to_string();
    let file = folder.join("inner.json");
    std::fs::write(&file, &index).unwrap();
    let digest = run_tool(&["sha256sum", &file.display().to_string()]).stdout.split(' ').next().unwrap().to_owned();
    std::fs::rename(&file, folder.join("blobs/sha256").join(&digest)).unwrap();
    let named = json!({"org.opencontainers.image.ref.name": "all"});
    let top = json!({"mediaType": INDEX, "digest": format!("sha256:{digest}"), "size": index.len(), "annotations": named});
    std::fs::write(folder.join("index.json"), json!({"schemaVersion": 2, "manifests": [top]}).to_string()).unwrap();
    format!("sha256:{digest}")
}

fn architectures() -> (&'static str, &'static str) {
    if cfg!(target_arch = "x86_64") { ("amd64", "arm64") } else { ("arm64", "amd64") }
}

#[test]
fn skopeo_pushes_and_pulls_with_unchanged_digests() {
    let fixture = Fixture::up(2);
    let (own, other) = architectures();
    let (layout, theirs) = (fixture.create_layout("web", ""), fixture.create_layout("other", other));
    let folder = layout.trim_end_matches(":latest").to_owned();
    let index = write_index(&layout, &[(&layout, own), (&theirs, other)]);
    fixture.copy("s1", &["--all"], &format!("oci:{folder}:all"), &format!("docker://{REGISTRY}/team/web:1")).run().assert_code(0);
    // A pushed tag becomes a cluster image, and its manifest for the host's architecture runs on any server.
    let image = fixture.lab.json(&["image", "show", "team/web:1"]);
    assert_eq!(image["index"].as_str(), Some(index.as_str()), "{image}");
    for (server, container) in [("s1", "c1"), ("s2", "c2")] {
        fixture.lab.ok(&["run", "-d", &format!("{server}:{container}"), "team/web:1"]);
        assert_eq!(read_marker(&fixture.lab, container), "web\n");
    }
    // Pulling all architectures returns the same index.
    let back = fixture.lab.files().join("back").display().to_string();
    fixture.copy("s1", &["--all"], &format!("docker://{REGISTRY}/team/web:1"), &format!("oci:{back}:all")).run().assert_code(0);
    let text = std::fs::read_to_string(PathBuf::from(&back).join("index.json")).unwrap();
    assert!(text.contains(&index), "{text}");
    // Roost's own push and pull to an external registry also transfer the index with all its images.
    let registry = DebianRegistry::start(&fixture.lab, "s1", "127.0.0.1:5000");
    fixture.lab.ok(&["image", "push", "team/web:1", "127.0.0.1:5000/out/web:1"]);
    let inspect = ["curl", "-s", "-I", "-H", &format!("Accept: {INDEX}"), "http://127.0.0.1:5000/v2/out/web/manifests/1"];
    let out = fixture.lab.exec_on("s1", &inspect).run().assert_code(0).stdout;
    assert!(out.contains(&index), "{out}");
    fixture.lab.ok(&["image", "pull", "127.0.0.1:5000/out/web:1"]);
    let pulled = fixture.lab.json(&["image", "show", "127.0.0.1:5000/out/web:1"]);
    assert_eq!((&pulled["index"], &pulled["digest"]), (&image["index"], &image["digest"]));
    drop(registry);
    // An image for a foreign architecture is stored, but running it is rejected.
    fixture.push(&theirs, "team/other:1");
    let out = fixture.lab.fails(&["run", "-d", "c3", "team/other:1"], 2);
    assert!(out.stderr.contains(&format!("image team/other:1 cannot be run: it is for linux on {other}")), "{out}");
}

/// Debian's `docker-registry` running on a lab server. It is stopped on drop.
struct DebianRegistry {
    _process: Background,
}

impl DebianRegistry {
    fn start(lab: &Lab, server: &str, address: &str) -> Self {
        let (folder, config) = (lab.files().join(format!("debian-{server}")), lab.files().join(format!("debian-{server}.yml")));
        let root = folder.display();
        let text = format!(
            "version: 0.1\nlog: {{level: error}}\nstorage: {{delete: {{enabled: true}}, filesystem: {{rootdirectory: {root}}}}}\nhttp: {{addr: \"{address}\"}}\n"
        );
        std::fs::write(&config, text).unwrap();
        let process = lab.exec_on(server, &["docker-registry", "serve", &config.display().to_string()]).start();
        let answers =
            || lab.exec_on(server, &["curl", "-sf", "--max-time", "2", &format!("http://{address}/v2/")]).run().code == 0;
        eventually(TIMEOUT, "the registry answers", answers);
        Self { _process: process }
    }
}

#[test]
fn debians_registry_and_ours_serve_the_same() {
    let fixture = Fixture::up(1);
    let layout = fixture.create_layout("web", "");
    let _debian = DebianRegistry::start(&fixture.lab, "s1", "127.0.0.1:5000");
    fixture.push(&layout, "web:1");
    fixture
        .copy("s1", &["--dest-tls-verify=false"], &format!("oci:{layout}"), "docker://127.0.0.1:5000/web:1")
        .run()
        .assert_code(0);
    let accept = format!("Accept: {MANIFEST}");
    let both = |path: &str, more: &[&str]| {
        let ours = fixture.request(path, more);
        let theirs = fixture.request_as(None, &format!("http://127.0.0.1:5000{path}"), more);
        (ours, theirs)
    };
    let same = |path: &str, more: &[&str]| {
        let (ours, theirs) = both(path, more);
        assert_eq!(ours.status, theirs.status, "{path} {}{}", ours.head, ours.body);
        assert_eq!(ours.body, theirs.body, "{path}");
        for header in ["Content-Type", "Content-Length", "Docker-Content-Digest", "Content-Range", "ETag"] {
            if theirs.header(header).is_some() && theirs.status < 300 {
                assert_eq!(ours.header(header), theirs.header(header), "{path} {more:?} {header}");
            }
        }
        ours
    };
    let manifest = same("/v2/web/manifests/1", &["-H", &accept]).json();
    same("/v2/web/manifests/1", &["-I", "-H", &accept]);
    let digest = sha256(&fixture.lab, fixture.request("/v2/web/manifests/1", &["-H", &accept]).body.as_bytes());
    same(&format!("/v2/web/manifests/{digest}"), &["-H", &accept]);
    let config = format!("/v2/web/blobs/{}", manifest["config"]["digest"].as_str().unwrap());
    same(&config, &[]);
    same(&config, &["-I"]);
    same(&config, &["-H", "Range: bytes=10-19"]);
    same(&config, &["-H", "Range: bytes=10-"]);
    let (ours, theirs) = (fixture.request("/v2/web/tags/list", &[]).json(), both("/v2/web/tags/list", &[]).1.json());
    assert_eq!(ours, theirs);
    // Both registries reject these requests with the same status and error code.
    let zeros = format!("sha256:{}", "0".repeat(64));
    for path in
        ["/v2/web/manifests/2", &format!("/v2/web/manifests/{zeros}"), &format!("/v2/web/blobs/{zeros}"), "/v2/none/tags/list"]
    {
        let (ours, theirs) = both(path, &[]);
        assert_eq!(
            (ours.status, &ours.json()["errors"][0]["code"]),
            (theirs.status, &theirs.json()["errors"][0]["code"]),
            "{path}"
        );
    }
}

#[test]
fn uploads_can_be_chunked_and_resumed() {
    let fixture = Fixture::up(1);
    let digest = sha256(&fixture.lab, b"hello, world");
    let begun = fixture.request("/v2/web/blobs/uploads/", &["-X", "POST"]).assert_status(202);
    let place = begun.header("Location").unwrap().to_owned();
    assert!(place.starts_with("/v2/web/blobs/uploads/"), "{place}");
    let piece = |bytes: &str, range: &str| {
        let (range, kind) = (format!("Content-Range: {range}"), "Content-Type: application/octet-stream");
        fixture.request(&place, &["-X", "PATCH", "-H", &range, "-H", kind, "--data-binary", bytes])
    };
    let first = piece("hello, ", "0-6").assert_status(202);
    assert_eq!((first.header("Range"), first.header("Location")), (Some("0-6"), Some(place.as_str())));
    assert!(piece("world", "8-12").assert_error(416, "BLOB_UPLOAD_INVALID").contains("continues at byte 7"));
    piece("world", "7-99").assert_error(416, "BLOB_UPLOAD_INVALID");
    // A client that lost its connection can query the upload's progress, even after the agent has restarted.
    let agent = fixture.lab.roost_process("s1", "agent").unwrap();
    run_tool(&["kill", "-9", &agent.pid.to_string()]);
    let far = || {
        let answer = fixture.request(&place, &[]);
        (answer.status == 204).then(|| answer.header("Range").map(str::to_owned))
    };
    assert_eq!(lab::eventually_some(TIMEOUT, "the upload is found again", far).as_deref(), Some("0-6"));
    piece("wor", "7-9").assert_status(202);
    let done = fixture.request(&format!("{place}?digest={digest}"), &["-X", "PUT", "--data-binary", "ld"]).assert_status(201);
    assert_eq!(done.header("Location"), Some(format!("/v2/web/blobs/{digest}").as_str()));
    assert_eq!(fixture.request(&format!("/v2/web/blobs/{digest}"), &[]).assert_status(200).body, "hello, world");
    fixture.request(&place, &[]).assert_error(404, "BLOB_UPLOAD_UNKNOWN");
    // Upload one blob in a single request. Then use POST and PUT to upload content that does not match its digest.
    fixture.push_blob("web", "at once");
    let again =
        fixture.request("/v2/web/blobs/uploads/", &["-X", "POST"]).assert_status(202).header("Location").unwrap().to_owned();
    let wrong = fixture.request(&format!("{again}?digest={digest}"), &["-X", "PUT", "--data-binary", "hello, World"]);
    assert!(wrong.assert_error(400, "DIGEST_INVALID").contains("another digest"));
    let gone =
        fixture.request("/v2/web/blobs/uploads/", &["-X", "POST"]).assert_status(202).header("Location").unwrap().to_owned();
    fixture.request(&gone, &["-X", "DELETE"]).assert_status(204);
    fixture.request(&gone, &["-X", "DELETE"]).assert_error(404, "BLOB_UPLOAD_UNKNOWN");
}

#[test]
fn tokens_control_pull_and_push_access() {
    let fixture = Fixture::up(1);
    fixture.push_artifact(("web", "1"), "text/one", None);
    let pull = fixture.lab.ok(&["token", "create", "--registry"]).text().to_owned();
    for path in ["/v2/", "/v2/web/tags/list", "/v2/web/manifests/1"] {
        let answer = fixture.request_as(None, path, &[]);
        assert_eq!(answer.header("WWW-Authenticate"), Some("Basic realm=\"roost\", charset=\"UTF-8\""));
        answer.assert_error(401, "UNAUTHORIZED");
        fixture.request_as(Some("wrong"), path, &[]).assert_error(401, "UNAUTHORIZED");
        fixture.request_as(Some(&pull), path, &[]).assert_status(200);
    }
    let push = ["-X", "POST"];
    fixture.request_as(None, "/v2/web/blobs/uploads/", &push).assert_error(401, "UNAUTHORIZED");
    assert!(fixture.request_as(Some(&pull), "/v2/web/blobs/uploads/", &push).assert_error(403, "DENIED").contains("--push"));
    fixture.request_as(Some(&pull), "/v2/web/manifests/1", &["-X", "DELETE"]).assert_error(403, "DENIED");
    // A tool without a token gets an authentication error.
    let layout = fixture.create_layout("app", "");
    let argv = [
        "skopeo",
        "--insecure-policy",
        "copy",
        "--dest-tls-verify=false",
        &format!("oci:{layout}"),
        &format!("docker://{REGISTRY}/app:1"),
    ];
    let out = fixture.lab.exec_on("s1", &argv).run();
    assert!(out.code != 0 && out.stderr.to_lowercase().contains("auth"), "{out}");
    // Enabling anonymous pulls does not allow anonymous pushes.
    assert_eq!(fixture.lab.roost(&["registry", "set", "--anonymous-pull", "true", "--dry-run"]).code, 2);
    fixture.lab.ok(&["registry", "set", "--anonymous-pull", "true"]);
    fixture.request_as(None, "/v2/web/manifests/1", &[]).assert_status(200);
    fixture.request_as(None, "/v2/", &[]).assert_error(401, "UNAUTHORIZED");
    fixture.request_as(None, "/v2/web/blobs/uploads/", &push).assert_error(401, "UNAUTHORIZED");
    fixture.lab.ok(&["registry", "set", "--anonymous-pull", "false"]);
    fixture.request_as(None, "/v2/web/manifests/1", &[]).assert_error(401, "UNAUTHORIZED");
    // A revoked token is rejected. The token list shows each token's purpose but not its secret.
    let list = fixture.lab.json(&["token", "list"]);
    let id =
        list.as_array().unwrap().iter().find(|token| token["registry"] == "pull").unwrap()["id"].as_str().unwrap().to_owned();
    assert!(!list.to_string().contains(&pull), "{list}");
    fixture.lab.ok(&["token", "revoke", &id]);
    fixture.request_as(Some(&pull), "/v2/web/manifests/1", &[]).assert_error(401, "UNAUTHORIZED");
    // Registry tokens and join tokens are not interchangeable.
    let join = fixture.lab.ok(&["token", "create"]).text().to_owned();
    fixture.request_as(Some(&join), "/v2/", &[]).assert_error(401, "UNAUTHORIZED");
    assert!(
        fixture
            .lab
            .command_on(OUTSIDE, &["join", &fixture.token])
            .run()
            .assert_code(2)
            .stderr
            .contains("that is not a join token")
    );
}

#[test]
fn tls_with_the_clusters_authority_from_outside() {
    let fixture = Fixture::up(2);
    fixture.push_artifact(("web", "1"), "text/one", None);
    let shown = fixture.lab.json(&["registry", "show"]);
    assert_eq!(shown["address"], "10.200.0.1:7445");
    let authority = fixture.lab.files().join("authority.pem");
    std::fs::write(&authority, shown["authority"].as_str().unwrap()).unwrap();
    let url = "https://10.200.0.1:7445/v2/web/tags/list";
    let (user, trusted) = (format!("token:{}", fixture.token), authority.display().to_string());
    for place in [OUTSIDE, "s2"] {
        let out = fixture.lab.exec_on(place, &["curl", "-s", "-u", &user, "--cacert", &trusted, url]).run().assert_code(0);
        assert_eq!(serde_json::from_str::<Value>(&out.stdout).unwrap(), json!({"name": "web", "tags": ["1"]}));
        assert_ne!(fixture.lab.exec_on(place, &["curl", "-s", "-u", &user, url]).run().code, 0, "without trust");
        assert_ne!(fixture.lab.exec_on(place, &["curl", "-s", "http://10.200.0.1:7445/v2/"]).run().code, 0, "in the clear");
    }
}

#[test]
fn fifty_pushes_at_once_lose_nothing() {
    let fixture = Fixture::up(1);
    let layout = fixture.create_layout("web", "");
    let name = |n: usize| format!("team{}/web:{n}", n % 5);
    let from = format!("oci:{layout}");
    let pushes: Vec<Background> =
        (0..50).map(|n| fixture.copy("s1", &[], &from, &format!("docker://{REGISTRY}/{}", name(n))).start()).collect();
    for push in pushes {
        push.wait(Duration::from_secs(240)).assert_code(0);
    }
    let images = fixture.lab.json(&["image", "list"]);
    let digests: Vec<&str> = images.as_array().unwrap().iter().map(|image| image["digest"].as_str().unwrap()).collect();
    assert_eq!(digests.len(), 50);
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{images}");
    for n in [0, 49] {
        let argv = ["skopeo", "inspect", "--tls-verify=false", "--creds", &format!("token:{}", fixture.token)];
        let out =
            fixture.lab.exec_on("s1", &[&argv[..], &[&format!("docker://{REGISTRY}/{}", name(n))]].concat()).run().assert_code(0);
        assert!(out.stdout.contains(digests[0]), "{out}");
    }
    fixture.lab.ok(&["run", "-d", "c1", &name(49)]);
    assert_eq!(read_marker(&fixture.lab, "c1"), "web\n");
    an_upload_waits_for_a_stalled_agent(&fixture);
}

fn an_upload_waits_for_a_stalled_agent(fixture: &Fixture) {
    let digest = sha256(&fixture.lab, b"late");
    let begun = fixture.request("/v2/late/blobs/uploads/", &["-X", "POST"]).assert_status(202);
    let finish = format!("{}?digest={digest}", begun.header("Location").unwrap());
    let agent = fixture.lab.roost_process("s1", "agent").unwrap();
    agent.signal(Signal::SIGSTOP);
    std::thread::scope(|scope| {
        // The stall outlasts the manager's timeout of 5 s for a TLS handshake.
        scope.spawn(|| {
            std::thread::sleep(Duration::from_secs(7));
            agent.signal(Signal::SIGCONT);
        });
        fixture.request(&finish, &["-X", "PUT", "--data-binary", "late"]).assert_status(201);
    });
    assert_eq!(fixture.request(&format!("/v2/late/blobs/{digest}"), &[]).assert_status(200).body, "late");
}

#[test]
fn lists_mounts_referrers_and_deletes() {
    let fixture = Fixture::up(1);
    for tag in ["a", "b", "c", "d", "e"] {
        fixture.push_artifact(("team/things", tag), &format!("text/{tag}"), None);
    }
    let first = fixture.request("/v2/team/things/tags/list?n=2", &[]).assert_status(200);
    assert_eq!(first.json(), json!({"name": "team/things", "tags": ["a", "b"]}));
    assert_eq!(first.header("Link"), Some("</v2/team/things/tags/list?n=2&last=b>; rel=\"next\""));
    let last = fixture.request("/v2/team/things/tags/list?n=9&last=b", &[]).assert_status(200);
    assert_eq!((last.json()["tags"].clone(), last.header("Link")), (json!(["c", "d", "e"]), None));
    fixture.request("/v2/team/things/tags/list?n=x", &[]).assert_error(400, "PAGINATION_NUMBER_INVALID");
    assert_eq!(fixture.request("/v2/_catalog", &[]).assert_status(200).json(), json!({"repositories": ["team/things"]}));
    // Mount a blob from another repository without uploading it again.
    let blob = sha256(&fixture.lab, b"text/a");
    let mounted =
        fixture.request(&format!("/v2/other/blobs/uploads/?mount={blob}&from=team/things"), &["-X", "POST"]).assert_status(201);
    assert_eq!(mounted.header("Location"), Some(format!("/v2/other/blobs/{blob}").as_str()));
    let unknown = format!("sha256:{}", "0".repeat(64));
    fixture.request(&format!("/v2/other/blobs/uploads/?mount={unknown}&from=team/things"), &["-X", "POST"]).assert_status(202);
    // The referrers API lists the artifacts that refer to a manifest.
    let (subject, descriptor) = fixture.push_artifact(("team/things", "subject"), "text/subject", None);
    let (signature, _) = fixture.push_artifact(("team/things", ""), "x/signature", Some(descriptor.clone()));
    fixture.push_artifact(("team/things", ""), "x/sbom", Some(descriptor));
    let all = fixture.request(&format!("/v2/team/things/referrers/{subject}"), &[]).assert_status(200);
    assert_eq!((all.header("Content-Type"), all.json()["manifests"].as_array().unwrap().len()), (Some(INDEX), 2));
    let one = fixture.request(&format!("/v2/team/things/referrers/{subject}?artifactType=x/signature"), &[]).assert_status(200);
    assert_eq!(one.header("OCI-Filters-Applied"), Some("artifactType"));
    assert_eq!(one.json()["manifests"][0]["digest"].as_str(), Some(signature.as_str()));
    assert_eq!(one.json()["manifests"][0]["annotations"], json!({"kind": "x/signature"}));
    assert_eq!(
        fixture.request(&format!("/v2/team/things/referrers/{unknown}"), &[]).assert_status(200).json()["manifests"],
        json!([])
    );
    // Deleting a tag removes only that tag. Deleting by digest also removes the manifest's tags and content.
    fixture.request("/v2/team/things/manifests/a", &["-X", "DELETE"]).assert_status(202);
    fixture.request("/v2/team/things/manifests/a", &[]).assert_error(404, "MANIFEST_UNKNOWN");
    let b = fixture
        .request("/v2/team/things/manifests/b", &["-I"])
        .assert_status(200)
        .header("Docker-Content-Digest")
        .unwrap()
        .to_owned();
    fixture
        .request(&format!("/v2/team/things/blobs/{}", sha256(&fixture.lab, b"text/b")), &["-X", "DELETE"])
        .assert_error(403, "DENIED");
    fixture.request(&format!("/v2/team/things/manifests/{b}"), &["-X", "DELETE"]).assert_status(202);
    fixture.request("/v2/team/things/manifests/b", &[]).assert_error(404, "MANIFEST_UNKNOWN");
    fixture.request(&format!("/v2/team/things/manifests/{b}"), &[]).assert_error(404, "MANIFEST_UNKNOWN");
    fixture.request(&format!("/v2/team/things/blobs/{}", sha256(&fixture.lab, b"text/b")), &[]).assert_error(404, "BLOB_UNKNOWN");
    let fresh = fixture.push_blob("team/things", "nobody needs this");
    fixture.request(&format!("/v2/team/things/blobs/{fresh}"), &["-X", "DELETE"]).assert_status(202);
    fixture.request(&format!("/v2/team/things/blobs/{fresh}"), &["-X", "DELETE"]).assert_error(404, "BLOB_UNKNOWN");
}

#[test]
fn invalid_input_gives_one_error_message() {
    let fixture = Fixture::up(1);
    let zeros = format!("sha256:{}", "0".repeat(64));
    let put = |path: &str, body: &str, kind: &str| {
        fixture.request(path, &["-X", "PUT", "--data-binary", body, "-H", &format!("Content-Type: {kind}")])
    };
    fixture.request("/v2/Web/tags/list", &[]).assert_error(400, "NAME_INVALID");
    fixture.request("/v2/web/tags/list", &[]).assert_error(404, "NAME_UNKNOWN");
    fixture.request("/v2/web/manifests/1", &[]).assert_error(404, "MANIFEST_UNKNOWN");
    fixture.request("/v2/web/blobs/sha256:12", &[]).assert_error(400, "DIGEST_INVALID");
    fixture.request(&format!("/v2/web/blobs/{zeros}"), &[]).assert_error(404, "BLOB_UNKNOWN");
    fixture.request("/v2/web/blobs/uploads/00ff", &[]).assert_error(404, "BLOB_UPLOAD_UNKNOWN");
    fixture.request("/v1/search", &[]).assert_error(405, "UNSUPPORTED");
    fixture.request("/v2/_catalog", &["-X", "POST"]).assert_error(405, "UNSUPPORTED");
    put("/v2/web/manifests/1", "{", MANIFEST).assert_error(400, "MANIFEST_INVALID");
    put(&format!("/v2/web/manifests/{zeros}"), "{}", MANIFEST).assert_error(400, "DIGEST_INVALID");
    put("/v2/web/manifests/.x", "{}", MANIFEST).assert_error(400, "MANIFEST_INVALID");
    let names = json!({"schemaVersion": 2, "config": {"mediaType": "x", "digest": zeros, "size": 2}, "layers": []}).to_string();
    put("/v2/web/manifests/1", &names, MANIFEST).assert_error(404, "MANIFEST_BLOB_UNKNOWN");
    put("/v2/web/manifests/1", &names, INDEX).assert_error(404, "MANIFEST_BLOB_UNKNOWN");
    let large = fixture.lab.files().join("large.json");
    std::fs::write(&large, vec![b' '; 5 << 20]).unwrap();
    let kind = format!("Content-Type: {MANIFEST}");
    let from = format!("@{}", large.display());
    fixture.request("/v2/web/manifests/1", &["-X", "PUT", "-H", &kind, "--data-binary", &from]).assert_error(413, "SIZE_INVALID");
    assert_eq!(fixture.lab.json(&["image", "list"]), json!([]));
    for (words, code) in [
        (&["image", "push", "nothing", "127.0.0.1:5000/x:1"][..], 3),
        (&["image", "export", "nothing", "-"], 3),
        (&["image", "pull", "-u", "me", "127.0.0.1:5000/x:1"], 2),
        (&["token", "create", "--push"], 2),
    ] {
        assert_eq!(fixture.lab.roost(words).code, code, "{words:?}");
    }
}

#[test]
fn cluster_images_are_pulled_by_name_from_any_server() {
    let fixture = Fixture::up(2);
    let file = fixture.lab.files().join("tiny.tar").display().to_string();
    RootFs::tiny().file("marker", "tiny\n").write(&PathBuf::from(&file));
    fixture.lab.ok(&["image", "import", &file, "--name", "team/tiny:1", "--server", "s2"]);
    let digest = fixture.lab.json(&["image", "show", "team/tiny:1"])["digest"].as_str().unwrap().to_owned();
    let to = fixture.lab.files().join("out").display().to_string();
    let copied = || fixture.copy("s1", &[], &format!("docker://{REGISTRY}/team/tiny:1"), &format!("oci:{to}:1")).run().code == 0;
    eventually(TIMEOUT, "the image's location is reported", copied);
    assert!(std::fs::read_to_string(PathBuf::from(&to).join("index.json")).unwrap().contains(&digest));
    // The digest survives an export and import, and also a pull and push with a login to the built-in registry.
    let archive = fixture.lab.files().join("out.tar").display().to_string();
    fixture.lab.ok(&["image", "export", "team/tiny:1", &archive]);
    fixture.lab.fails(&["image", "export", "team/tiny:1", &archive], 4);
    fixture.lab.ok(&["image", "import", &archive, "--name", "again"]);
    let pull = ["image", "pull", "-u", "token", "127.0.0.1:7445/team/tiny:1"];
    fixture.lab.command(&pull).stdin(fixture.token.clone()).run().assert_code(0);
    fixture
        .lab
        .command(&["image", "push", "-u", "token", "again", "127.0.0.1:7445/copy:1"])
        .stdin(format!("{}\n", fixture.token))
        .run()
        .assert_code(0);
    let out = fixture.lab.fails(&["image", "push", "again", "127.0.0.1:7445/copy:2"], 1);
    let sentence =
        "error: registry 127.0.0.1:7445 denies access to copy:2: it does not exist there, or needs a login (roost login)\n";
    assert!(out.stderr.ends_with(sentence), "{out}");
    for name in ["again", "127.0.0.1:7445/team/tiny:1", "copy:1"] {
        assert_eq!(fixture.lab.json(&["image", "show", name])["digest"].as_str(), Some(digest.as_str()), "{name}");
    }
    let docker = fixture.lab.files().join("docker.tar").display().to_string();
    fixture.lab.ok(&["image", "export", "copy:1", &docker, "--format", "docker-archive"]);
    fixture.lab.ok(&["image", "import", &docker, "--name", "loaded"]);
    fixture.lab.ok(&["run", "-d", "c1", "loaded", "--", "/bin/sleep", "600"]);
    assert_eq!(read_marker(&fixture.lab, "c1"), "tiny\n");
}

#[test]
fn prune_keeps_images_that_are_in_use() {
    let fixture = Fixture::up(2);
    for name in ["one", "two", "three", "idle"] {
        let layout = fixture.create_layout(name, "");
        fixture.push(&layout, &format!("{name}:1"));
    }
    fixture.lab.ok(&["addjob", "one:1", "1", "--name", "job", "--stop-timeout", "0"]);
    fixture.lab.ok(&["upgradejob", "job", "--image", "two:1", "--monitor", "0"]);
    fixture.lab.ok(&["run", "-d", "s2:c1", "three:1"]);
    assert_eq!(read_marker(&fixture.lab, "job/1"), "two\n");
    assert_eq!(fixture.lab.roost(&["image", "prune", "--all", "--dry-run"]).code, 2);
    fixture.lab.ok(&["image", "prune"]);
    let names = || -> Vec<String> {
        let images = fixture.lab.json(&["image", "list"]);
        images.as_array().unwrap().iter().map(|image| image["name"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!(names(), ["idle:1", "one:1", "three:1", "two:1"]);
    let out = fixture.lab.ok(&["image", "prune", "--all"]);
    assert_eq!(names(), ["one:1", "three:1", "two:1"], "{out}");
    fixture.request("/v2/idle/manifests/1", &[]).assert_error(404, "MANIFEST_UNKNOWN");
    // The job's previous image was kept, so the rollback works.
    fixture.lab.ok(&["rollbackjob", "job"]);
    assert_eq!(read_marker(&fixture.lab, "job/1"), "one\n");
    assert_eq!(read_marker(&fixture.lab, "c1"), "three\n");
    // The registry API also refuses to delete a tag that is in use.
    assert!(
        fixture
            .request("/v2/three/manifests/1", &["-X", "DELETE"])
            .assert_error(403, "DENIED")
            .contains("is used by container c1")
    );
}
