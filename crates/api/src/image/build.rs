//! What `roost build` sends: a tar archive whose first member says what is asked for; what follows below `context/` is the folder
//! that files are copied from.

use crate::{
    error::{Error, Result},
    image::registry::RegistrySettings,
    spec::{ContainerKind, DnsOptions, HostEntry, HostSharing, Limits, NetworkMode, Privileges, Tuning},
    view::Login,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// Name of the first member.
pub const REQUEST_MEMBER: &str = "build.json";
/// Members of the context begin so.
pub const CONTEXT: &str = "context/";
/// Most bytes of the first member: a file, secrets, and a line for each image of the cluster.
pub const MAX_REQUEST_MEMBER_BYTES: u64 = 32 << 20;
/// What archives are made of (POSIX pax, ustar interchange format).
pub const BLOCK: usize = 512;

/// What is to be built.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BuildRequest {
    /// Name of the image.
    pub name: String,
    /// Name of the file, which says its language: `Recipe` and `*.recipe` are recipes, all else is a Dockerfile.
    pub file: String,
    /// What is in it.
    pub text: String,
    /// The stage to build; the last when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// Arguments of the build.
    #[serde(default)]
    pub build_args: BTreeMap<String, String>,
    /// Labels of the image, beside those in the file.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Do every step again.
    #[serde(default)]
    pub no_cache: bool,
    /// What steps may read and nobody else: by name.
    #[serde(default)]
    pub secrets: BTreeMap<String, Secret>,
    /// An app or a system; as the file says when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<ContainerKind>,
    /// How its commands are run.
    #[serde(default, skip_serializing_if = "BuildRunOptions::is_default")]
    pub commands: BuildRunOptions,
    /// Logins at registries that the build's images come from.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub logins: BTreeMap<String, Login>,
    /// How registries are reached. The manager fills it in.
    #[serde(default)]
    pub registries: RegistrySettings,
    /// Digests of the cluster's images by name. The manager fills it in.
    #[serde(default)]
    pub images: BTreeMap<String, String>,
}

/// What holds of every command of a build. None of it is part of the image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Commands")]
pub struct BuildRunOptions {
    /// What each may use.
    pub limits: Limits,
    /// What each may do beyond its own walls.
    pub rights: Privileges,
    /// How the kernel treats its programs.
    pub tuning: Tuning,
    /// Further lines of `/etc/hosts`.
    pub hosts: Vec<HostEntry>,
    /// The network of those that name none: `cluster` stands for a way out into the world.
    pub network: NetworkMode,
}

impl BuildRunOptions {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// What is wrong with it, a sentence each.
    pub fn validate(&self) -> Vec<String> {
        let names = DnsOptions { hosts: self.hosts.clone(), ..DnsOptions::default() };
        let own = [self.limits.validate(), self.rights.validate(), names.validate()];
        own.into_iter()
            .flatten()
            .chain(self.tuning.validate(HostSharing { network: self.network == NetworkMode::Host, ipc: false }))
            .collect()
    }
}

/// Bytes nobody is to see, in base64 (RFC 4648).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

/// Bytes that fill the last block of so much data.
pub const fn padding(size: u64) -> u64 {
    size.wrapping_neg() % BLOCK as u64
}

/// The first member, whole: header, content (a [`BuildRequest`] as JSON), padding.
pub fn encode_request_member(content: &[u8]) -> Result<Vec<u8>> {
    let size = content.len() as u64;
    if size > MAX_REQUEST_MEMBER_BYTES {
        return Err(Error::usage(format!(
            "the build's file, arguments and secrets have {size} bytes, and may have {MAX_REQUEST_MEMBER_BYTES}"
        )));
    }
    let mut bytes = header(size).to_vec();
    bytes.extend(content);
    bytes.resize(bytes.len() + usize::try_from(padding(size)).unwrap_or_default(), 0);
    Ok(bytes)
}

/// Where fields of a header begin (POSIX, ustar).
mod field {
    pub const MODE: usize = 100;
    pub const SIZE: usize = 124;
    pub const TIME: usize = 136;
    pub const SUM: usize = 148;
    pub const KIND: usize = 156;
    pub const MAGIC: usize = 257;
}

fn header(size: u64) -> [u8; BLOCK] {
    let mut block = [0u8; BLOCK];
    let mut put = |at: usize, bytes: &[u8]| block[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, REQUEST_MEMBER.as_bytes());
    put(field::MODE, b"0000600");
    put(field::MODE + 8, b"0000000");
    put(field::MODE + 16, b"0000000");
    put(field::SIZE, format!("{size:011o}").as_bytes());
    put(field::TIME, b"00000000000");
    put(field::SUM, b"        ");
    put(field::KIND, b"0");
    put(field::MAGIC, b"ustar\x0000");
    let sum: u32 = block.iter().map(|byte| u32::from(*byte)).sum();
    block[field::SUM..field::SUM + 7].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    block
}

/// Bytes of the first member, by its header.
pub fn member_size(header: &[u8; BLOCK]) -> Result<u64> {
    let wrong = |why: &str| Error::usage(format!("what was sent is no build: {why}"));
    let name = header.split(|byte| *byte == 0).next().unwrap_or_default();
    if name != REQUEST_MEMBER.as_bytes() {
        return Err(wrong(&format!("its first member is not {REQUEST_MEMBER}")));
    }
    let digits = std::str::from_utf8(&header[field::SIZE..field::SIZE + 11]).unwrap_or_default();
    let size = u64::from_str_radix(digits.trim_matches(['\0', ' ']), 8).map_err(|_| wrong("its first member has no size"))?;
    if size > MAX_REQUEST_MEMBER_BYTES {
        return Err(wrong(&format!("its first member has {size} bytes, and may have {MAX_REQUEST_MEMBER_BYTES}")));
    }
    Ok(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_read_back() {
        let request = BuildRequest {
            name: "web".to_owned(),
            text: "FROM scratch\n".repeat(100),
            secrets: [("key".to_owned(), Secret("c2VjcmV0".to_owned()))].into(),
            ..BuildRequest::default()
        };
        let bytes = encode_request_member(&serde_json::to_vec(&request).unwrap()).unwrap();
        assert_eq!(bytes.len() % BLOCK, 0);
        let size = member_size(bytes[..BLOCK].try_into().unwrap()).unwrap();
        let end = BLOCK + usize::try_from(size).unwrap();
        assert_eq!(serde_json::from_slice::<BuildRequest>(&bytes[BLOCK..end]).unwrap(), request);
        let sum: u32 = bytes[..148].iter().chain(&bytes[156..BLOCK]).map(|b| u32::from(*b)).sum::<u32>() + 8 * 32;
        assert_eq!(u32::from_str_radix(std::str::from_utf8(&bytes[148..154]).unwrap(), 8).unwrap(), sum);
        assert!(!format!("{request:?}").contains("c2VjcmV0"), "a secret is never shown");
    }

    #[test]
    fn an_invalid_first_member_is_rejected() {
        let mut block = [0u8; BLOCK];
        assert_eq!(member_size(&block).unwrap_err().message, "what was sent is no build: its first member is not build.json");
        block[..10].copy_from_slice(REQUEST_MEMBER.as_bytes());
        assert_eq!(member_size(&block).unwrap_err().message, "what was sent is no build: its first member has no size");
    }
}
