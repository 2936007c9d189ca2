//! The key pairs of a server's WireGuard links. They are generated locally and stored in files that only root can read. Only
//! public keys leave the server.

use crate::error::{Error, Result};
use boringtun::x25519;
use model::network::{
    dataplane::WIREGUARD_INTERFACE,
    mesh::{OwnKeys, Rotation},
    wireguard::PublicKey,
};
use serde::{Deserialize, Serialize};
use std::{
    fmt, fs,
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::PathBuf,
};

/// A WireGuard private key. It has no text form, so that it cannot end up in a log.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrivateKey([u8; 32]);

impl PrivateKey {
    pub fn random() -> Self {
        Self(x25519::StaticSecret::from(base::env::random_bytes()).to_bytes())
    }

    /// Returns the key as the type that the crypto library uses.
    pub fn secret(&self) -> x25519::StaticSecret {
        x25519::StaticSecret::from(self.0)
    }

    /// Returns the raw bytes, as the kernel expects them.
    pub const fn bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Derives the public key.
    pub fn public(&self) -> PublicKey {
        PublicKey(x25519::PublicKey::from(&self.secret()).to_bytes())
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PrivateKey of {}", self.public())
    }
}

/// The key store of this server's links. Each link has `<link>.key`, and also `<link>.next` during a key rotation.
#[derive(Clone, Debug)]
pub struct Keys {
    directory: PathBuf,
}

impl Keys {
    /// Uses `directory` as the key store. It is created when the first key is written.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self { directory: directory.into() }
    }

    /// Returns a link's public key, and generates its key pair if it has none.
    pub fn public(&self, link: &str) -> Result<PublicKey> {
        Ok(self.private(link)?.public())
    }

    /// Returns the public key that a link will have after its rotation. The next key pair is generated on the first call, and
    /// later calls return the same key.
    pub fn next(&self, link: &str) -> Result<PublicKey> {
        Ok(self.ensure(&format!("{link}.next"))?.public())
    }

    /// Replaces the current key pair with the one prepared by [`Keys::next`], if there is one. The link switches to it when it is
    /// next reconciled. Returns the public key that is now current.
    pub fn promote_next(&self, link: &str) -> Result<PublicKey> {
        let (next, own) = (self.directory.join(format!("{link}.next")), self.directory.join(format!("{link}.key")));
        match fs::rename(&next, own).and_then(|()| self.sync_directory()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("take over", &next)(error)),
            _ => self.public(link),
        }
    }

    /// Removes all keys of a link.
    pub fn remove(&self, link: &str) -> Result<()> {
        for file in [format!("{link}.next"), format!("{link}.key")] {
            let path = self.directory.join(file);
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed("remove", &path)(error)),
                _ => {}
            }
        }
        Ok(())
    }

    /// Lists the links that have a key, which are those that were created and not removed.
    pub fn links(&self) -> Result<Vec<String>> {
        let listing = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            listing => listing.map_err(failed("list", &self.directory))?,
        };
        let name = |entry: fs::DirEntry| Some(entry.file_name().to_str()?.strip_suffix(".key")?.to_owned());
        Ok(listing.flatten().filter_map(name).collect())
    }

    pub(super) fn private(&self, link: &str) -> Result<PrivateKey> {
        self.ensure(&format!("{link}.key"))
    }

    fn ensure(&self, file: &str) -> Result<PrivateKey> {
        let path = self.directory.join(file);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return self.generate(file),
            bytes => bytes.map_err(failed("read", &path))?,
        };
        let key = bytes.try_into().map_err(|_| io::Error::other("it should have 32 bytes"));
        key.map(PrivateKey).map_err(failed("read", &path))
    }

    /// Generates a key and writes it atomically and durably. Its public key may be published at once, and must still be valid
    /// after a crash.
    fn generate(&self, file: &str) -> Result<PrivateKey> {
        let (key, path) = (PrivateKey::random(), self.directory.join(file));
        let new = self.directory.join(format!("{file}.new"));
        let written = || -> io::Result<()> {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
            let mut kept = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            kept.write_all(key.bytes())?;
            kept.sync_all()?;
            fs::rename(&new, &path)?;
            self.sync_directory()
        };
        written().map_err(failed("keep a key at", &path))?;
        Ok(key)
    }

    fn sync_directory(&self) -> io::Result<()> {
        fs::File::open(&self.directory)?.sync_all()
    }
}

impl driver::LinkKeys for Keys {
    fn current(&self) -> driver::Result<PublicKey> {
        Ok(self.public(WIREGUARD_INTERFACE)?)
    }

    fn rotate(&self, rotation: &Rotation) -> driver::Result<OwnKeys> {
        let current = self.public(WIREGUARD_INTERFACE)?;
        if current != rotation.old {
            return Ok(OwnKeys { current, next: None });
        }
        let next = Some(self.next(WIREGUARD_INTERFACE)?);
        if rotation.accepted && rotation.new == next {
            return Ok(OwnKeys { current: self.promote_next(WIREGUARD_INTERFACE)?, next: None });
        }
        Ok(OwnKeys { current, next })
    }
}

fn failed(what: &str, path: &std::path::Path) -> impl Fn(io::Error) -> Error {
    move |error| Error::kernel(format!("{what} {}", path.display()), error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_key_is_made_once_and_changed_in_two_steps() {
        let directory = tempfile::tempdir().unwrap();
        let keys = Keys::new(directory.path().join("keys"));
        assert_eq!(keys.links().unwrap(), Vec::<String>::new());
        let first = keys.public("wg0").unwrap();
        assert_eq!(keys.public("wg0").unwrap(), first);
        assert_eq!(keys.promote_next("wg0").unwrap(), first, "there is no other yet");
        let next = keys.next("wg0").unwrap();
        assert_ne!(next, first);
        assert_eq!((keys.next("wg0").unwrap(), keys.public("wg0").unwrap()), (next, first));
        assert_eq!(keys.promote_next("wg0").unwrap(), next);
        assert_ne!(keys.next("wg0").unwrap(), next);
        assert_eq!(keys.links().unwrap(), ["wg0"]);
        let mode = |path: PathBuf| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(directory.path().join("keys")), mode(directory.path().join("keys/wg0.key"))), (0o700, 0o600));
        keys.remove("wg0").unwrap();
        assert_eq!(fs::read_dir(directory.path().join("keys")).unwrap().count(), 0);
    }

    #[test]
    fn a_rotation_switches_once_and_only_to_the_key_that_was_accepted() {
        use driver::LinkKeys as _;
        let directory = tempfile::tempdir().unwrap();
        let keys = Keys::new(directory.path());
        let old = keys.current().unwrap();
        let step = |new, accepted| keys.rotate(&Rotation { old, new, accepted }).unwrap();
        let made = step(None, false);
        assert_eq!([step(made.next, false), step(Some(PublicKey([1; 32])), true)], [OwnKeys { current: old, ..made }; 2]);
        let switched = OwnKeys { current: made.next.unwrap(), next: None };
        assert_eq!([step(made.next, true), step(made.next, true), step(None, false)], [switched; 3]);
    }

    #[test]
    fn a_private_key_is_never_printed() {
        let key = PrivateKey::random();
        assert_eq!(format!("{key:?}"), format!("PrivateKey of {}", key.public()));
    }
}
