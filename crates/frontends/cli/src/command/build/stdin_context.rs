//! Reads the build context of `roost build -` from standard input. As in Docker, it is a Dockerfile or a tar archive.

use api::{Error, Result};
use flate2::read::MultiGzDecoder;
use std::{
    fs,
    io::{self, Chain, Cursor, Read, StdinLock},
    path::Path,
};
use tempfile::TempDir;

/// The size of a tar header (tar(5)). This many bytes are enough to recognise a tar archive.
const TAR_HEADER_BYTES: usize = 512;

/// A build context read from standard input into a temporary directory, which is deleted on drop.
pub struct StdinContext(TempDir);

type Input = Chain<Cursor<Vec<u8>>, StdinLock<'static>>;

impl StdinContext {
    /// Reads all of standard input and unpacks it into a temporary directory.
    pub fn read() -> Result<Self> {
        let failed =
            |error: io::Error| Error::usage(format!("standard input is neither a Dockerfile nor a tar archive: {error}"));
        let folder = tempfile::Builder::new().prefix("roost-build-").tempdir().map_err(failed)?;
        let (mut first, mut input) = (Vec::new(), io::stdin().lock());
        input.by_ref().take(TAR_HEADER_BYTES as u64).read_to_end(&mut first).map_err(failed)?;
        let (is_zipped, is_tar) = (first.starts_with(&[0x1f, 0x8b]), first.get(257..262) == Some(b"ustar"));
        let input: Input = Cursor::new(first).chain(input);
        match (is_zipped, is_tar) {
            (true, _) => tar::Archive::new(MultiGzDecoder::new(input)).unpack(folder.path()).map_err(failed)?,
            (false, true) => tar::Archive::new(input).unpack(folder.path()).map_err(failed)?,
            (false, false) => {
                let text = api::primitives::text::read(input, &crate::input::name("-"))?;
                fs::write(folder.path().join("Dockerfile"), text).map_err(failed)?;
            }
        }
        Ok(Self(folder))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }
}
