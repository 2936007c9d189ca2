//! The scripts, stylesheets and images in the binary.

use std::hash::{DefaultHasher, Hasher};
use std::sync::LazyLock;

#[derive(Clone, Copy, Debug)]
pub struct Asset {
    pub content_type: &'static str,
    pub bytes: &'static [u8],
    pub is_gzipped: bool,
    /// The value of the `ETag` header, with its quotes.
    pub etag: &'static str,
}

static FILES: &[(&str, &[u8])] = &[
    ("console.css", include_bytes!("../assets/console.css")),
    ("console.js", include_bytes!("../assets/console.js")),
    ("editor.js", include_bytes!("../assets/editor.js")),
    ("icon.svg", include_bytes!("../assets/icon.svg")),
    ("keyboard.js", include_bytes!("../assets/keyboard.js")),
    ("logs.js", include_bytes!("../assets/logs.js")),
    ("sign-in.js", include_bytes!("../assets/sign-in.js")),
    ("streams.css", include_bytes!("../assets/streams.css")),
    ("terminal.js", include_bytes!("../assets/terminal.js")),
    ("htmx.js", include_bytes!("../assets/vendor/htmx.js.gz")),
    ("hx-csp.js", include_bytes!("../assets/vendor/hx-csp.js.gz")),
    ("hx-sse.js", include_bytes!("../assets/vendor/hx-sse.js.gz")),
    ("xterm.css", include_bytes!("../assets/vendor/xterm.css.gz")),
    ("xterm.js", include_bytes!("../assets/vendor/xterm.js.gz")),
    ("xterm-fit.js", include_bytes!("../assets/vendor/xterm-fit.js.gz")),
];

static ETAG: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    FILES.iter().for_each(|file| hasher.write(file.1));
    format!("\"{:016x}\"", hasher.finish())
});

/// Returns the asset at a path such as `/assets/console.css`.
pub fn find(path: &str) -> Option<Asset> {
    let name = path.strip_prefix("/assets/")?;
    let bytes = FILES.iter().find(|file| file.0 == name)?.1;
    let content_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some(Asset { content_type, bytes, is_gzipped: bytes.starts_with(&[0x1f, 0x8b]), etag: &ETAG })
}

/// Returns the URL of an asset. It changes when any asset does, so browsers may keep the response.
pub fn url(name: &str) -> String {
    format!("/assets/{name}?v={}", ETAG.trim_matches('"'))
}
