//! Normalises paths as strings, without accessing the file system.

/// Returns the shortest equivalent path, like Go's `path.Clean`: without `.`, inner `..`, or repeated or trailing slashes. An
/// empty path becomes `.`, and `..` at an absolute root is dropped.
pub fn clean(path: &str) -> String {
    let absolute = path.starts_with('/');
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => {
                parts.pop();
            }
            ".." if absolute => {}
            part => parts.push(part),
        }
    }
    match (absolute, parts.is_empty()) {
        (true, _) => format!("/{}", parts.join("/")),
        (false, true) => ".".to_owned(),
        (false, false) => parts.join("/"),
    }
}

/// Returns `path` cleaned and relative to the root of a build context or image (`.` for the root itself), or `None` if it escapes
/// the root. As in Dockerfiles, a leading slash refers to that root.
pub fn relative_to_root(path: &str) -> Option<String> {
    let relative = clean(path.trim_start_matches('/'));
    (relative != ".." && !relative.starts_with("../")).then_some(relative)
}

/// Returns `path` cleaned and relative to the root of a build context or image (`.` for the root itself). Any `..` that would
/// escape the root is dropped.
pub fn clamp_to_root(path: &str) -> String {
    let cleaned = clean(&format!("/{path}"));
    if cleaned == "/" { ".".to_owned() } else { cleaned.trim_start_matches('/').to_owned() }
}

/// Resolves `path` against `directory` and cleans it. The result ends in a slash if `path` ends in a slash, `.` or `..`, which
/// mark a directory.
pub fn resolve(directory: &str, path: &str) -> String {
    let joined = if path.starts_with('/') { path.to_owned() } else { format!("/{directory}/{path}") };
    let cleaned = clean(&joined);
    if is_directory(path) && cleaned != "/" { format!("{cleaned}/") } else { cleaned }
}

/// Whether the form of `path` shows that it is a directory: it is empty, or ends in a slash, `.` or `..`.
pub fn is_directory(path: &str) -> bool {
    path.is_empty() || path.ends_with('/') || matches!(path.rsplit('/').next(), Some("." | ".."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned() {
        for (path, expected) in [
            ("", "."),
            ("/", "/"),
            ("a//b/./c/", "a/b/c"),
            ("a/../b", "b"),
            ("../a", "../a"),
            ("/../a", "/a"),
            ("a/../..", ".."),
            ("./", "."),
            ("a/b/../../..", ".."),
        ] {
            assert_eq!(clean(path), expected, "{path}");
        }
    }

    #[test]
    fn paths_that_escape_are_detected() {
        assert_eq!(relative_to_root("a/../b").as_deref(), Some("b"));
        assert_eq!(relative_to_root("/a").as_deref(), Some("a"));
        assert_eq!(relative_to_root("").as_deref(), Some("."));
        for out in ["..", "../x", "a/../../b", "/../x"] {
            assert_eq!(relative_to_root(out), None, "{out}");
        }
    }

    #[test]
    fn paths_are_clamped_to_the_root() {
        assert_eq!(clamp_to_root("../../etc/passwd"), "etc/passwd");
        assert_eq!(clamp_to_root("/a/./b/"), "a/b");
        assert_eq!(clamp_to_root(""), ".");
        assert_eq!(clamp_to_root("/.."), ".");
    }

    #[test]
    fn destinations_keep_their_slash() {
        assert_eq!(resolve("/app", "."), "/app/");
        assert_eq!(resolve("/app", "bin/"), "/app/bin/");
        assert_eq!(resolve("/app", "bin"), "/app/bin");
        assert_eq!(resolve("/app", "/x/../y"), "/y");
        assert_eq!(resolve("/app", "../x"), "/x");
        assert_eq!(resolve("", ""), "/");
        assert_eq!(resolve("/", "./"), "/");
    }
}
