//! Properties of `.dockerignore`: the last matching line decides, the root is never ignored, and everything in a directory that a
//! walk may skip is ignored.

use ::recipe::Ignore;

/// Fixed paths that are tested in addition to the path from the input.
const PATHS: [&str; 6] = ["a", "a/b", "a/b/c.md", "node_modules/x", "é", "a b"];

/// Checks the properties. The input's first line is a path to test, and the remaining lines are the `.dockerignore` file.
pub fn check(bytes: &[u8]) {
    let Some((path, text)) = crate::as_text(bytes).and_then(|text| text.split_once('\n')) else { return };
    let ignore = match Ignore::parse(text) {
        Ok(ignore) => ignore,
        Err(error) => return crate::check_message(&error),
    };
    assert!(!ignore.ignores("") && !ignore.ignores("."), "the root is ignored");
    for path in PATHS.into_iter().chain([path]) {
        let below = format!("{path}/below");
        if ignore.prunes(path) {
            assert!(ignore.ignores(path), "{path:?} is pruned and not ignored");
            assert!(ignore.ignores(&below), "{path:?} is pruned, and {below:?} not ignored");
        }
        assert_eq!(ignore.ignores(path), ignore.ignores(&format!("/{path}")), "{path:?} and the same from the root");
    }
    check_last_line_wins(text, path);
}

fn check_last_line_wins(text: &str, path: &str) {
    let paths = || PATHS.into_iter().chain(Some(path).filter(|path| is_plain(path)));
    if let Ok(all) = Ignore::parse(&format!("{text}\n**")) {
        assert!(paths().all(|path| all.ignores(path)), "** does not ignore everything");
    }
    if let Ok(none) = Ignore::parse(&format!("{text}\n!**")) {
        assert!(!paths().any(|path| none.ignores(path)), "!** does not re-include everything");
    }
}

/// Whether a directory walk could produce `path`: it has no empty, `.` or `..` components.
fn is_plain(path: &str) -> bool {
    path.split('/').all(|part| !matches!(part, "" | "." | ".."))
}
