//! Imports an archive that contains an OCI image layout (OCI image specification, layout).

use super::{Rules, StoredBlobs, spool::Files};
use crate::{
    error::{Error, Result, io_error},
    format::{
        digest::Digest,
        manifest::{self, Descriptor, Document, MAX_MANIFEST},
    },
    store::{ImageClaim, Work},
    transfer::{
        export::REF_NAME,
        fetch::{self, LocalFirst, Source},
    },
};
use driver::image::LoadedImage;
use model::image::LocalImage;
use std::{
    collections::BTreeMap,
    fs::File,
    io::{Read, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

/// The annotation in which Docker and containerd store an image's full name.
const IMAGE_NAME: &str = "io.containerd.image.name";

impl Files<'_> {
    fn path(&self, digest: &Digest) -> Result<&Path> {
        let missing = || Error::content(format!("{} is incomplete: it lacks the blob {digest}", self.what));
        self.get(&format!("blobs/sha256/{}", digest.hex())).ok_or_else(missing)
    }
}

impl Source for Files<'_> {
    fn open(&self, digest: &Digest, offset: u64) -> Result<Box<dyn Read + Send>> {
        let path = self.path(digest)?;
        let mut file = File::open(path).map_err(io_error("open", path))?;
        file.seek(SeekFrom::Start(offset)).map_err(io_error("read", path))?;
        Ok(Box::new(file))
    }

    fn file(&self, digest: &Digest) -> Option<PathBuf> {
        self.path(digest).ok().map(Path::to_path_buf)
    }
}

/// Imports the layout's images, choosing the variant for this server's platform.
pub fn import_images(work: &Work<'_>, files: &Files<'_>, index: &Path, rules: Rules) -> Result<Vec<LoadedImage>> {
    let named = format!("index.json of {}", files.what);
    let index = Document::parse(&Files::read(index, MAX_MANIFEST, &named)?, &named)?;
    let listed = list_images(&index.manifests, &named)?;
    rules.limit.check(listed.len(), files.what)?;
    listed
        .into_iter()
        .map(|(names, start)| Ok(LoadedImage { names, image: import_image(work, files, start, rules.stored)? }))
        .collect()
}

/// Returns the images in an index, each with its names. The platform variants of one name count as one image.
fn list_images(manifests: &[Descriptor], what: &str) -> Result<Vec<(Vec<String>, Descriptor)>> {
    let mut called: BTreeMap<_, Vec<Descriptor>> = BTreeMap::new();
    let fits = manifests.iter().any(Descriptor::matches_platform);
    for one in manifests.iter().filter(|one| !one.is_attestation() && (!fits || one.matches_platform())) {
        let name = name(one);
        // An entry with neither a name nor a platform is an image of its own, not a platform variant of another.
        let alone = (name.is_none() && one.platform.is_none()).then(|| one.digest.clone());
        called.entry((name, alone)).or_default().push(one.clone());
    }
    if called.is_empty() {
        return Err(Error::content(format!("{what} holds no image")));
    }
    let mut all: Vec<(Vec<String>, Descriptor)> = Vec::new();
    for ((name, _), versions) in called {
        let chosen = manifest::choose(&versions, what)?;
        match all.iter_mut().find(|(_, known)| known.digest == chosen.digest) {
            Some((names, _)) => names.extend(name),
            None => all.push((name.into_iter().collect(), chosen.clone())),
        }
    }
    Ok(all)
}

/// Returns the image name from a descriptor's annotations, without the default `docker.io` prefix. A bare tag does not count as a
/// name.
fn name(descriptor: &Descriptor) -> Option<String> {
    let named = [IMAGE_NAME, REF_NAME].iter().find_map(|key| descriptor.annotations.get(*key))?;
    let short = ["docker.io/library/", "docker.io/"].iter().find_map(|registry| named.strip_prefix(registry));
    Some(short.unwrap_or(named).to_owned()).filter(|name| name.contains(['/', ':']))
}

fn import_image(work: &Work<'_>, files: &Files<'_>, start: Descriptor, stored: StoredBlobs) -> Result<LocalImage> {
    let open = |digest: &Digest| fetch::read_verified(files, digest, MAX_MANIFEST, &format!("a manifest of {}", files.what));
    let (digest, bytes) = fetch::resolve(start, &open, &format!("index.json of {}", files.what))?;
    if stored == StoredBlobs::Required {
        fetch::verify_source(work.store, &bytes, files, &[])?;
    }
    let _busy = match work.store.claim_image(&digest) {
        ImageClaim::Stored(image) => return Ok(*image),
        ImageClaim::Acquired(busy) => busy,
    };
    fetch::fetch_image(work, &bytes, &LocalFirst { work, fallback: files })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_grouped_by_name() {
        let one = |byte: char, platform: Option<&str>, named: &[(&str, &str)]| {
            let platform =
                platform.map(|architecture| format!(r#""platform":{{"architecture":"{architecture}","os":"linux"}},"#));
            let named: BTreeMap<_, _> = named.iter().copied().collect();
            let text = format!(
                r#"{{"digest":"sha256:{}","size":1,{}"annotations":{}}}"#,
                byte.to_string().repeat(64),
                platform.unwrap_or_default(),
                serde_json::to_string(&named).unwrap()
            );
            model::json::from_str::<Descriptor>(&text).unwrap()
        };
        let names = |manifests: &[Descriptor]| -> Vec<Vec<String>> {
            list_images(manifests, "x").unwrap().into_iter().map(|(names, _)| names).collect()
        };
        let ours = Some(manifest::architecture());
        let web = (IMAGE_NAME, "docker.io/library/web:1");
        // One of the two entries is for another platform.
        assert_eq!(names(&[one('a', Some("s390x"), &[web]), one('b', ours, &[web])]), [["web:1"]]);
        assert_eq!(names(&[one('a', None, &[web]), one('b', None, &[(REF_NAME, "db:2")])]), [["db:2"], ["web:1"]]);
        assert_eq!(names(&[one('a', None, &[web]), one('a', None, &[(REF_NAME, "db:2")])]), [["db:2", "web:1"]]);
        assert_eq!(names(&[one('a', None, &[(REF_NAME, "latest")])]), [Vec::<String>::new()]);
        assert_eq!(names(&[one('a', None, &[]), one('b', None, &[])]).len(), 2);
        assert!(list_images(&[], "x").is_err());
    }
}
