//! Parses the location of a backup repository. The syntax is restic's, so the same text also works with restic itself.

use crate::{Error, Result, path};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    path::{Component, Path},
    str::FromStr,
};

/// A repository's location.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location<'a> {
    /// A local directory on the server.
    Directory(&'a Path),
    /// A directory of an SFTP server. `host` may begin with `user@`.
    Sftp { host: &'a str, port: Option<u16> },
    /// An S3 bucket.
    S3,
}

impl<'a> Location<'a> {
    /// Parses a location. Errors do not repeat the input, which may contain a password.
    pub fn parse(text: &'a str) -> Result<Self> {
        let found = match text.split_once(':') {
            _ if text.contains(char::is_control) => Err("a repository's name cannot contain control characters"),
            _ if text.starts_with('/') => parse_directory(Path::new(text)),
            Some(("sftp", rest)) => {
                parse_sftp(rest).ok_or("write an SFTP repository as sftp:user@host:/path or sftp://user@host:port//path")
            }
            Some(("s3", rest)) => {
                parse_s3(rest).ok_or("write an S3 repository as s3:https://host/bucket/path, without credentials")
            }
            _ => Err("a repository is an absolute path, sftp:user@host:/path or s3:https://host/bucket/path"),
        };
        found.map_err(Error::usage)
    }
}

/// How requests to an S3 server name the bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BucketLookup {
    /// In the host name for providers that are known to need that, and otherwise in the path.
    #[default]
    Auto,
    /// In the host name, as in `bucket.host`.
    Dns,
    /// In the path, as in `host/bucket`.
    Path,
}

impl BucketLookup {
    /// Returns the word that users and restic use.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Dns => "dns",
            Self::Path => "path",
        }
    }
}

impl FromStr for BucketLookup {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let found = [Self::Auto, Self::Dns, Self::Path].into_iter().find(|style| style.as_str() == text);
        found.ok_or_else(|| Error::usage("a bucket's look-up style is auto, dns or path"))
    }
}

fn parse_directory(place: &Path) -> Result<Location<'_>, &'static str> {
    if place.components().any(|part| part == Component::ParentDir) {
        return Err("write the repository's path without ..");
    }
    if place.starts_with(path::STATE_DIR) || place.starts_with(path::RUN_DIR) {
        return Err("a repository in Roost's own directories would be deleted with them: choose another directory");
    }
    Ok(Location::Directory(place))
}

fn parse_sftp(rest: &str) -> Option<Location<'_>> {
    let (authority, path) = rest.strip_prefix("//").map_or(rest.split_once(':'), |url| url.split_once('/'))?;
    let (host, port) = match authority.split_once(':') {
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (authority, None),
    };
    // The host is passed to ssh as an argument, so it must not look like an option.
    let is_plain = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-@".contains(&byte));
    let is_named = host.split('@').all(|part| !part.is_empty() && !part.starts_with('-'));
    (is_plain && is_named && !path.is_empty() && !path.contains('@')).then_some(Location::Sftp { host, port })
}

fn parse_s3(rest: &str) -> Option<Location<'_>> {
    let (host, bucket) = rest.trim_start_matches("https://").trim_start_matches("http://").split_once('/')?;
    (!host.is_empty() && !bucket.is_empty() && !rest.contains(['@', '?'])).then_some(Location::S3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_option_command_or_password_passes_as_a_location() {
        assert_eq!(Location::parse("sftp://ann@nas:23//srv"), Ok(Location::Sftp { host: "ann@nas", port: Some(23) }));
        assert_eq!(Location::parse("sftp:nas:backups"), Ok(Location::Sftp { host: "nas", port: None }));
        assert_eq!(Location::parse("s3:http://10.1.1.1:9000/bucket"), Ok(Location::S3));
        let sftp = ["sftp:-oProxyCommand:/x", "sftp:a b:/x", "sftp://ann:hunter2@nas/x", "sftp:ann:hunter2@nas:/x", "sftp:nas"];
        let others =
            ["s3:https://key:hunter2@host/bucket", "s3://bucket/x", "rclone:x:y", "here", "/srv/../x", "/var/lib/roost/x"];
        for text in sftp.into_iter().chain(others) {
            assert!(!Location::parse(text).unwrap_err().message.contains("hunter2"), "{text}");
        }
    }
}
