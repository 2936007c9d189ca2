//! Resolves the user of a program (`""`, `1000`, `www-data`, `1000:1000`) in the container's `/etc/passwd` and `/etc/group`.

use crate::{Error, Result, sys};
use nix::fcntl::OFlag;
use std::{fs::File, io::Read as _, os::fd::BorrowedFd, path::Path};

/// Maximum number of bytes read from `/etc/passwd` or `/etc/group`, because images are untrusted.
const DATABASE_MAX: u64 = 1 << 20;

/// The id that means "do not change" to setresuid(2). A container that requested it would keep running as root.
const UNCHANGED: u32 = u32::MAX;

/// The user and groups of a program. The ids are those inside the container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    /// The supplementary groups.
    pub groups: Vec<u32>,
    pub home: String,
}

/// Resolves `text` in the user and group files below `root`. `extra_groups` are added to the user's supplementary groups.
pub fn lookup(root: BorrowedFd<'_>, text: &str, extra_groups: &[String]) -> Result<User> {
    let group = read_database(root, "/etc/group");
    let mut user = resolve(text, &read_database(root, "/etc/passwd"), &group)?;
    for wanted in extra_groups {
        let number = group_number(wanted, &group)?;
        if !user.groups.contains(&number) {
            user.groups.push(number);
        }
    }
    match [user.uid, user.gid].iter().chain(&user.groups).find(|number| **number == UNCHANGED) {
        Some(_) => Err(Error::text(format!("{UNCHANGED} is not a valid user or group id: use 0 to {}", UNCHANGED - 1))),
        None => Ok(user),
    }
}

/// Reads a user or group file of the container. Returns an empty string if it is missing, as in single-binary images.
fn read_database(root: BorrowedFd<'_>, path: &str) -> String {
    let mut text = Vec::new();
    if let Ok(fd) = sys::open_in_root(root, Path::new(path), OFlag::O_RDONLY | OFlag::O_NONBLOCK) {
        let file = File::from(fd);
        if file.metadata().is_ok_and(|m| m.is_file()) {
            let _ = file.take(DATABASE_MAX).read_to_end(&mut text);
        }
    }
    String::from_utf8_lossy(&text).into_owned()
}

/// Resolves `user[:group]` in the contents of `/etc/passwd` and `/etc/group`. An empty user means root.
pub fn resolve(text: &str, passwd: &str, group: &str) -> Result<User> {
    let (user, wanted_group) = match text.split_once(':') {
        Some((user, group)) => (user, Some(group)),
        None => (text, None),
    };
    let user = if user.is_empty() { "0" } else { user };
    let number = user.parse::<u32>().ok();
    let entry = passwd
        .lines()
        .map(|line| line.split(':').collect::<Vec<_>>())
        .find(|fields| fields.len() >= 6 && (fields[0] == user || (number.is_some() && fields[2].parse().ok() == number)));
    let (uid, default_gid, home, name) = match (&entry, number) {
        (Some(fields), _) => {
            let bad = |_| Error::text(format!("the container's /etc/passwd has a malformed line for user {user:?}"));
            (fields[2].parse().map_err(bad)?, fields[3].parse().map_err(bad)?, fields[5].to_owned(), fields[0])
        }
        (None, Some(uid)) => (uid, 0, "/".to_owned(), ""),
        (None, None) => return Err(Error::text(format!("there is no user {user:?} in the container's /etc/passwd"))),
    };
    let gid = match wanted_group.filter(|g| !g.is_empty()) {
        Some(wanted) => group_number(wanted, group)?,
        None => default_gid,
    };
    // As in Docker, an explicit group disables the supplementary groups.
    let groups = if wanted_group.is_some() { Vec::new() } else { member_groups(name, gid, group) };
    Ok(User { uid, gid, groups, home: if home.is_empty() { "/".to_owned() } else { home } })
}

fn group_number(wanted: &str, group: &str) -> Result<u32> {
    if let Ok(number) = wanted.parse() {
        return Ok(number);
    }
    group
        .lines()
        .map(|line| line.split(':').collect::<Vec<_>>())
        .find(|fields| fields.len() >= 3 && fields[0] == wanted)
        .and_then(|fields| fields[2].parse().ok())
        .ok_or_else(|| Error::text(format!("there is no group {wanted:?} in the container's /etc/group")))
}

/// Returns the groups that list the user as a member, except its primary group.
fn member_groups(name: &str, own: u32, group: &str) -> Vec<u32> {
    let mut numbers: Vec<u32> = group
        .lines()
        .map(|line| line.split(':').collect::<Vec<_>>())
        .filter(|fields| fields.len() >= 4 && !name.is_empty() && fields[3].split(',').any(|member| member == name))
        .filter_map(|fields| fields[2].parse().ok())
        .filter(|gid| *gid != own)
        .collect();
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\nwww-data:x:33:33::/var/www:/bin/false\nbroken\n";
    const GROUP: &str = "root:x:0:\nwww-data:x:33:\nadm:x:4:www-data,root\nssl:x:90:www-data\n";

    fn user(uid: u32, gid: u32, groups: &[u32], home: &str) -> User {
        User { uid, gid, groups: groups.to_vec(), home: home.to_owned() }
    }

    #[test]
    fn every_form_is_understood() {
        for (text, wanted) in [
            ("", user(0, 0, &[4], "/root")),
            ("33", user(33, 33, &[4, 90], "/var/www")),
            ("www-data", user(33, 33, &[4, 90], "/var/www")),
            ("www-data:adm", user(33, 4, &[], "/var/www")),
            ("1000", user(1000, 0, &[], "/")),
            ("1000:1001", user(1000, 1001, &[], "/")),
        ] {
            assert_eq!(resolve(text, PASSWD, GROUP).unwrap(), wanted, "{text:?}");
        }
    }

    #[test]
    fn an_image_without_databases_knows_numbers_only() {
        assert_eq!(resolve("", "", "").unwrap(), user(0, 0, &[], "/"));
        let error = resolve("web", "", "").unwrap_err().to_string();
        assert_eq!(error, "there is no user \"web\" in the container's /etc/passwd");
        let root = tempfile::tempdir().unwrap();
        use std::os::fd::AsFd as _;
        let root = sys::open_directory(root.path()).unwrap();
        let further = lookup(root.as_fd(), "", &["7".to_owned(), "7".to_owned()]).unwrap();
        assert_eq!(further.groups, [7]);
        let error = resolve("0:web", "", "").unwrap_err().to_string();
        assert_eq!(error, "there is no group \"web\" in the container's /etc/group");
    }

    #[test]
    fn the_id_that_means_no_change_is_rejected() {
        use std::os::fd::AsFd as _;
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("etc")).unwrap();
        std::fs::write(root.path().join("etc/passwd"), "n:x:4294967295:1::/:/bin/sh\ng:x:1:4294967295::/:/bin/sh\n").unwrap();
        std::fs::write(root.path().join("etc/group"), "all:x:4294967295:\n").unwrap();
        let root = sys::open_directory(root.path()).unwrap();
        for text in ["4294967295", "1000:4294967295", "n", "g", "0:all"] {
            let error = lookup(root.as_fd(), text, &[]).unwrap_err().to_string();
            assert_eq!(error, "4294967295 is not a valid user or group id: use 0 to 4294967294", "{text}");
        }
        assert!(lookup(root.as_fd(), "0", &["all".to_owned()]).is_err());
        assert_eq!(lookup(root.as_fd(), "4294967294", &[]).unwrap().uid, 4_294_967_294);
    }

    #[test]
    fn a_link_cannot_lead_out_of_the_container() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("etc")).unwrap();
        std::os::unix::fs::symlink("/etc/passwd", root.path().join("etc/group")).unwrap();
        std::os::unix::fs::symlink("/../../../../etc/hostname", root.path().join("etc/passwd")).unwrap();
        let directory = sys::open_directory(root.path()).unwrap();
        use std::os::fd::AsFd as _;
        assert_eq!(read_database(directory.as_fd(), "/etc/passwd"), "");
        assert!(lookup(directory.as_fd(), "root", &[]).is_err());
    }
}
