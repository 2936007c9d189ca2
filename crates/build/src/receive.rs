//! What is sent: the request, then the context, which the confined process unpacks.

use crate::{
    error::{Error, Result, cannot},
    filesystem::work_dir::WorkDir,
};
use api::image::build::{BLOCK, BuildRequest, CONTEXT, REQUEST_MEMBER, member_size, padding};
use driver::Layers;
use std::{
    fs,
    io::Read,
    path::{Path, PathBuf},
};

/// A build as it was asked for.
pub struct BuildInput {
    /// What is asked for.
    pub request: BuildRequest,
    /// The folder that files are copied from.
    pub context: PathBuf,
}

/// Receives a build into its directory.
pub fn receive(archive: &mut (dyn Read + Send), layers: &dyn Layers, work: &WorkDir) -> Result<BuildInput> {
    let cut = || Error::io("receive the build");
    let mut header = [0; BLOCK];
    archive.read_exact(&mut header).map_err(cut())?;
    let size = member_size(&header)?;
    let mut content = vec![0; usize::try_from(size + padding(size)).unwrap_or_default()];
    archive.read_exact(&mut content).map_err(cut())?;
    content.truncate(usize::try_from(size).unwrap_or_default());
    let request = serde_json::from_slice(&content);
    let request = request.map_err(|error| Error::Invalid(format!("what was sent is no build: {REQUEST_MEMBER}: {error}")))?;
    let whole = work.create_subdir()?;
    layers.unpack(archive, &whole, "the build context")?;
    let context = whole.join(CONTEXT.trim_end_matches('/'));
    match fs::symlink_metadata(&context) {
        Ok(meta) if meta.is_dir() => {}
        Ok(_) => return Err(Error::Invalid(format!("what was sent is no build: its {CONTEXT} is no directory"))),
        // An empty folder is not worth a member.
        Err(_) => fs::create_dir(&context).map_err(Error::io(cannot("make", &context)))?,
    }
    Ok(BuildInput { request, context })
}

/// Unpacks a file into a directory of its own, if it is an archive.
pub fn unpack_if_archive(file: &mut fs::File, layers: &dyn Layers, work: &WorkDir, shown: &Path) -> Result<Option<PathBuf>> {
    use std::io::Seek as _;
    let is_archive = layers.is_archive(file);
    file.rewind().map_err(Error::io(cannot("read", shown)))?;
    if !is_archive {
        return Ok(None);
    }
    let directory = work.create_subdir()?;
    let what = shown.display().to_string();
    layers.unpack(file, &directory, &what).map_err(|error| Error::Invalid(error.message))?;
    Ok(Some(directory))
}
