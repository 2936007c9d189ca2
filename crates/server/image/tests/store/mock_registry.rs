//! A mock registry on loopback. Tests override individual responses, and all other requests get normal registry behaviour.

use crate::fixtures::{Blobs, TestStore, options, sha, small_root};
use image::{ContentStore, RegistryOptions};
use model::view::{PullRequest, PushRequest};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// The request line and headers of a received request.
#[derive(Clone, Debug)]
pub struct Head {
    pub method: String,
    pub target: String,
    headers: BTreeMap<String, String>,
    /// How many earlier requests had the same path.
    pub repeat: usize,
}

impl Head {
    pub fn path(&self) -> &str {
        self.target.split('?').next().unwrap()
    }

    /// Returns the header with this lower-case name, or an empty string if it is absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

/// Builds a raw HTTP response with `connection: close`.
pub fn response(status: u16, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Vec<u8> {
    let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let length = body.as_ref().len();
    let head = format!("HTTP/1.1 {status} Status\r\nconnection: close\r\ncontent-length: {length}\r\n{headers}\r\n");
    [head.as_bytes(), body.as_ref()].concat()
}

/// Builds an error response with the distribution specification's JSON body.
pub fn error(status: u16, headers: &[(&str, &str)], message: &str) -> Vec<u8> {
    response(status, headers, serde_json::json!({"errors": [{"code": "UNKNOWN", "message": message}]}).to_string())
}

/// The image that every mock serves under every name, and the digest of its manifest.
pub fn image() -> (Blobs, String) {
    let mut blobs = Blobs::default();
    let digest = blobs.image(&[small_root()]);
    (blobs, digest)
}

/// Returns the response of a healthy registry without authentication. Every repository except `empty` has the blobs of [`image`].
pub fn default_response(head: &Head, body: &mut dyn Read) -> Vec<u8> {
    let ((blobs, digest), path) = (image(), head.path());
    let mut received = Vec::new();
    let _broken = body.read_to_end(&mut received);
    match head.method.as_str() {
        "POST" => response(202, &[("location", "/upload/1?state=a%2Fb")], ""),
        "PUT" if path.contains("/manifests/") => response(201, &[], ""),
        "PUT" if head.target.ends_with(&format!("?state=a%2Fb&digest={}", sha(&received).replace(':', "%3A"))) => {
            response(201, &[], "")
        }
        "PUT" => error(400, &[], "digest invalid"),
        _ if path.ends_with("/v2/") => response(200, &[], "{}"),
        _ if path.contains("/manifests/") => response(200, &[("docker-content-digest", &digest)], &blobs.0[&digest]),
        _ => match blobs.0.get(path.rsplit('/').next().unwrap()).filter(|_| !path.contains("/empty/")) {
            Some(blob) => response(200, &[], blob),
            None => error(404, &[], "blob unknown"),
        },
    }
}

type Handler = dyn Fn(&Head, &mut dyn Read) -> Option<Vec<u8>> + Send + Sync;

/// A mock registry server that runs until it is dropped.
pub struct Mock {
    pub address: String,
    seen: Arc<Mutex<Vec<Head>>>,
    stopped: Arc<AtomicBool>,
}

impl Mock {
    /// Starts a plain HTTP server. If the handler returns `None`, [`default_response`] is used.
    pub fn start(handler: impl Fn(&Head, &mut dyn Read) -> Option<Vec<u8>> + Send + Sync + 'static) -> Self {
        Self::serve(None, Arc::new(handler))
    }

    /// Starts a registry with default responses behind TLS.
    pub fn tls(config: ServerConfig) -> Self {
        Self::serve(Some(Arc::new(config)), Arc::new(|_, _| None))
    }

    fn serve(tls: Option<Arc<ServerConfig>>, handler: Arc<Handler>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self { address: listener.local_addr().unwrap().to_string(), seen: Arc::default(), stopped: Arc::default() };
        let (seen, stopped) = (Arc::clone(&mock.seen), Arc::clone(&mock.stopped));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !stopped.load(Ordering::SeqCst)) {
                let (tls, handler, seen) = (tls.clone(), Arc::clone(&handler), Arc::clone(&seen));
                std::thread::spawn(move || match tls {
                    Some(config) => exchange(StreamOwned::new(ServerConnection::new(config).unwrap(), stream), &*handler, &seen),
                    None => exchange(stream, &*handler, &seen),
                });
            }
        });
        mock
    }

    /// Returns the requests received so far whose target contains `text`.
    pub fn requests(&self, text: &str) -> Vec<Head> {
        self.seen.lock().unwrap().iter().filter(|head| head.target.contains(text)).cloned().collect()
    }

    pub fn pull(&self) -> PullRequest {
        PullRequest::new(&format!("{}/web:1", self.address))
    }

    /// Returns a request that pushes an image to the repository `empty`.
    pub fn push(&self, digest: &str) -> PushRequest {
        PushRequest { image: digest.to_owned(), to: format!("{}/empty:1", self.address), ..PushRequest::default() }
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        let _wakes_the_listener = TcpStream::connect(&self.address);
    }
}

fn exchange(stream: impl Read + Write, handler: &Handler, seen: &Mutex<Vec<Head>>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    if !reader.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
        return reader.get_mut().write_all(&response(400, &[], "this is not HTTP"));
    }
    let lines: Vec<String> = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let words: Vec<&str> = lines[0].split(' ').collect();
    let headers =
        lines.iter().filter_map(|line| line.split_once(": ")).map(|(name, value)| (name.to_lowercase(), value.to_owned()));
    let mut head = Head { method: words[0].to_owned(), target: words[1].to_owned(), headers: headers.collect(), repeat: 0 };
    {
        let mut seen = seen.lock().unwrap();
        head.repeat = seen.iter().filter(|earlier| earlier.path() == head.path()).count();
        seen.push(head.clone());
    }
    let mut body = (&mut reader).take(head.header("content-length").parse().unwrap_or(0));
    let bytes = handler(&head, &mut body).unwrap_or_else(|| default_response(&head, &mut body));
    // Closing a socket with unread bytes would reset it.
    io::copy(&mut body, &mut io::sink())?;
    reader.get_mut().write_all(&bytes)?;
    reader.get_mut().flush()
}

/// Creates a store with short pauses between retries, and with `certs.d` in its temporary directory.
pub fn fast_retry_store() -> TestStore {
    let dir = tempfile::tempdir().unwrap();
    let registry = RegistryOptions {
        certificate_dirs: vec![dir.path().join("certs.d")],
        first_pause: Duration::from_millis(5),
        upload_stall: Duration::from_secs(2),
    };
    TestStore { store: ContentStore::open(image::Options { registry, ..options(&dir.path().join("images")) }).unwrap(), dir }
}

/// Creates a store that contains [`image`]. Returns it with the image's digest.
pub fn store_with_image() -> (TestStore, String) {
    let (store, (blobs, digest)) = (fast_retry_store(), image());
    store.import(&blobs.layout(&digest)).unwrap();
    (store, digest)
}
