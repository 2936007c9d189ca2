//! Validates archive paths, package names and release names, and classifies whiteout entries.

use model::error::sanitise_message;

/// The meaning of a file name in a layer (OCI image specification, layer, "Whiteouts").
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role<'a> {
    /// A normal entry.
    Ordinary,
    /// A whiteout, which hides the file with this name in lower layers.
    Whiteout(&'a [u8]),
    /// An opaque marker, which hides the directory's contents in lower layers.
    Opaque,
    /// Internal metadata of the aufs union file system, which is skipped.
    Bookkeeping,
}

const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";
const RESERVED: &[u8] = b".wh..wh.";

/// Classifies a file name in a layer. A whiteout of an empty name, `.` or `..` is an error.
pub fn role(name: &[u8]) -> Result<Role<'_>, String> {
    match name.strip_prefix(WHITEOUT) {
        None => Ok(Role::Ordinary),
        Some(_) if name == OPAQUE => Ok(Role::Opaque),
        Some(_) if name.starts_with(RESERVED) => Ok(Role::Bookkeeping),
        Some(b"" | b"." | b"..") => {
            Err(sanitise_message(format!("entry {} is a whiteout of an invalid name", name.escape_ascii())))
        }
        Some(hidden) => Ok(Role::Whiteout(hidden)),
    }
}

/// Normalises an archive path by removing empty and `.` components. The root becomes the empty path, and a leading slash means
/// the archive's root. A path with `..` or a NUL byte is an error.
pub fn clean(path: &[u8]) -> Result<Vec<u8>, String> {
    if path.contains(&0) {
        return Err(sanitise_message(format!("entry {} has a name with a zero byte", path.escape_ascii())));
    }
    let mut parts = Vec::new();
    for part in path.split(|b| *b == b'/') {
        match part {
            b"" | b"." => {}
            b".." => return Err(sanitise_message(format!("entry {} escapes the archive with '..'", path.escape_ascii()))),
            part => parts.push(part),
        }
    }
    Ok(parts.join(&b'/'))
}

/// Splits a normalised path into its directory and file name.
pub fn split(clean: &[u8]) -> (&[u8], &[u8]) {
    match clean.iter().rposition(|b| *b == b'/') {
        Some(slash) => (clean.get(..slash).unwrap_or_default(), clean.get(slash + 1..).unwrap_or_default()),
        None => (b"", clean),
    }
}

/// Whether `name` is a valid package name (Debian Policy 5.6.1), and so is safe in a command argument.
pub fn is_package(name: &str) -> bool {
    (2..=100).contains(&name.len())
        && name.starts_with(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "+-.".contains(c))
}

/// Whether `name` has the form of a release code name, such as `bookworm` or `jammy`.
pub fn is_release(name: &str) -> bool {
    (2..=40).contains(&name.len())
        && name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn whiteouts() {
        assert_eq!(role(b"passwd"), Ok(Role::Ordinary));
        assert_eq!(role(b".wh.passwd"), Ok(Role::Whiteout(b"passwd")));
        assert_eq!(role(b".wh..wh..opq"), Ok(Role::Opaque));
        assert_eq!(role(b".wh..wh.plnk"), Ok(Role::Bookkeeping));
        assert_eq!(role(b".wh..hidden"), Ok(Role::Whiteout(b".hidden")));
        for bad in [&b".wh."[..], b".wh..", b".wh..."] {
            assert!(role(bad).is_err(), "{}", bad.escape_ascii());
        }
    }

    #[test]
    fn packages_and_releases() {
        for good in ["nginx-light", "g++", "libc6", "0ad"] {
            assert!(is_package(good), "{good}");
        }
        for bad in ["", "a", "-y", "nginx light", "Nginx", "a/b", "a,b", "a;rm", "$(id)", "?essential", "./x.deb"] {
            assert!(!is_package(bad), "{bad}");
        }
        assert!(is_release("bookworm"));
        for bad in ["", "-x", "book worm", "../x", "Bookworm", "x=y"] {
            assert!(!is_release(bad), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn a_clean_path_stays_inside(path in proptest::collection::vec(prop::sample::select(b"/.ab\0".to_vec()), 0..24)) {
            match clean(&path) {
                Ok(clean) => {
                    for part in clean.split(|b| *b == b'/') {
                        prop_assert!(clean.is_empty() || !matches!(part, b"" | b"." | b".."));
                    }
                    prop_assert_eq!(super::clean(&clean), Ok(clean.clone()));
                    let (dir, last) = split(&clean);
                    let joined = if dir.is_empty() { last.to_vec() } else { [dir, b"/", last].concat() };
                    prop_assert_eq!(joined, clean);
                }
                Err(_) => prop_assert!(path.contains(&0) || path.split(|b| *b == b'/').any(|p| p == b"..")),
            }
        }

        #[test]
        fn a_whiteout_hides_exactly_one_name(name in "[.wh]{0,8}[a-z]{0,3}") {
            if let Ok(Role::Whiteout(hidden)) = role(name.as_bytes()) {
                prop_assert!(!matches!(hidden, b"" | b"." | b".."));
                prop_assert_eq!([WHITEOUT, hidden].concat(), name.as_bytes());
            }
        }
    }
}
