//! Resolves user and group names with the `/etc/passwd` and `/etc/group` of a stage's root file system.

use crate::{
    error::{Error, Result},
    filesystem::root::{Ids, Root},
};
use nix::fcntl::OFlag;
use std::{fs::File, io::Read as _, path::Path};

/// The maximum number of bytes read from `etc/passwd` or `etc/group`. The files come from an untrusted image.
const DATABASE_MAX: u64 = 1 << 20;

/// Resolves `user` or `user:group`, given as names or numbers. Without a group, a numeric user gets the same number as its group,
/// and a named user gets its primary group.
pub fn resolve_owner(root: &Root, text: &str) -> Result<Ids> {
    let read = |path: &str| {
        let mut content = Vec::new();
        let opened = root.open_in(Path::new(path), OFlag::O_RDONLY | OFlag::O_NONBLOCK);
        if let Some(file) = opened.ok().map(File::from).filter(|file| file.metadata().is_ok_and(|meta| meta.is_file())) {
            // Treat an unreadable file as empty.
            let _ = file.take(DATABASE_MAX).read_to_end(&mut content);
        }
        String::from_utf8_lossy(&content).into_owned()
    };
    resolve(text, &read("etc/passwd"), &read("etc/group"))
}

fn resolve(text: &str, passwd: &str, group: &str) -> Result<Ids> {
    let (user, wanted) = text.split_once(':').map_or((text, None), |(user, group)| (user, Some(group)));
    let user = if user.is_empty() { "0" } else { user };
    let (uid, own) = match user.parse() {
        Ok(uid) => (uid, uid),
        Err(_) => {
            let fields = entry(passwd, user, 4).ok_or_else(|| not_found("user", user, "passwd"))?;
            let number = |index: usize| fields[index].parse::<u32>().map_err(|_| not_found("user", user, "passwd"));
            (number(2)?, number(3)?)
        }
    };
    let gid = match wanted.filter(|group| !group.is_empty()) {
        None => own,
        Some(name) => match name.parse() {
            Ok(gid) => gid,
            Err(_) => {
                let fields = entry(group, name, 3).ok_or_else(|| not_found("group", name, "group"))?;
                fields[2].parse().map_err(|_| not_found("group", name, "group"))?
            }
        },
    };
    Ok(Ids { uid, gid })
}

fn entry<'a>(database: &'a str, name: &str, least: usize) -> Option<Vec<&'a str>> {
    database.lines().map(|line| line.split(':').collect::<Vec<_>>()).find(|fields| fields.len() >= least && fields[0] == name)
}

fn not_found(what: &str, name: &str, file: &str) -> Error {
    Error::Invalid(format!("there is no {what} {name} in the stage's /etc/{file}: add it before, or write its number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\nweb:x:33:34::/var/www:/bin/false\nbroken\n";
    const GROUP: &str = "root:x:0:\nadm:x:4:web\n";

    #[test]
    fn every_form_is_understood() {
        for (text, uid, gid) in [
            ("web", 33, 34),
            ("web:adm", 33, 4),
            ("1000", 1000, 1000),
            ("1000:5", 1000, 5),
            ("5:adm", 5, 4),
            (":4", 0, 4),
            ("web:", 33, 34),
        ] {
            assert_eq!(resolve(text, PASSWD, GROUP).unwrap(), Ids { uid, gid }, "{text}");
        }
    }

    #[test]
    fn unknown_users_and_groups_are_reported() {
        let says = |text: &str| resolve(text, PASSWD, GROUP).unwrap_err().to_string();
        assert_eq!(says("me"), "there is no user me in the stage's /etc/passwd: add it before, or write its number");
        assert_eq!(says("web:us"), "there is no group us in the stage's /etc/group: add it before, or write its number");
        assert_eq!(says("broken"), "there is no user broken in the stage's /etc/passwd: add it before, or write its number");
    }
}
