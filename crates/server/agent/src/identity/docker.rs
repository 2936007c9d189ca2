//! The sockets of the Docker Engine API: root's on the server, and those that pods mount. Both pass requests on to the manager.

use axum::{Router, extract::Request};
use base::supervise::Scope;
use driver::runtime::{LISTENERS_DIR, PodRun};
use model::{
    Error, Result,
    docker::{self, DOCKER_SOCKETS, SocketAccess},
    reader::Reader,
};
use std::{
    fs,
    os::unix::{fs::FileTypeExt as _, net::UnixListener},
    path::{Path, PathBuf},
};
use wire::{
    client::Client,
    server::{ApiError, for_reader},
};

/// Serves root's socket. Its requests go through the API's socket beside it, and so have exactly the same rights.
pub async fn serve_root(run_dir: PathBuf, scope: Scope) {
    let api = Client::unix(run_dir.join(Path::new(model::path::SOCKET).file_name().unwrap_or_default()));
    let forward = |request: Request| async move { Ok::<_, ApiError>(api.forward(for_manager(request)?).await?) };
    let path = run_dir.join(docker::SOCKET_NAME);
    // An earlier release has created a directory if a container mounted this path.
    fs::remove_dir(&path).ok();
    let router = for_reader(Reader::RESTRICTED, Router::new().fallback(forward));
    if let Err(error) = wire::server::serve_unix(router, &path, scope).await {
        tracing::warn!(%error, "the socket of the Docker API is not served");
    }
}

/// Gives a Docker client's request the path that it has on the manager.
pub fn for_manager(mut request: Request) -> Result<Request> {
    let path = request.uri().path_and_query().map_or("", |path| path.as_str().trim_start_matches('/'));
    *request.uri_mut() =
        format!("{}/{path}", docker::PATH).parse().map_err(|_| Error::usage("the request's path is too long"))?;
    Ok(request)
}

/// Points the mounts of `docker.sock` at the pod's own sockets, unless they name the socket of a Docker on this server.
pub fn redirect_mounts(run: &mut PodRun, projected: &Path) {
    let own = Path::new(docker::SOCKET);
    for mount in run.containers.iter_mut().flat_map(|container| &mut container.mounts) {
        let is_dockers = DOCKER_SOCKETS.iter().any(|path| mount.source == Path::new(path));
        if mount.source == own || is_dockers && !is_other_socket(&mount.source, own) {
            let access = if mount.read_only { SocketAccess::Read } else { SocketAccess::Write };
            mount.source = projected.join(LISTENERS_DIR).join(access.audience());
        }
    }
}

/// Whether there is a socket at `path`, and it is not a link to `own`.
fn is_other_socket(path: &Path, own: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.file_type().is_socket()) && path.canonicalize().ok() != own.canonicalize().ok()
}

/// Returns the access of a pod's socket, which its file name shows.
pub fn access_of(listener: &UnixListener) -> Option<SocketAccess> {
    SocketAccess::of_audience(listener.local_addr().ok()?.as_pathname()?.file_name()?.to_str()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_to_roosts_socket_is_not_dockers() {
        let directory = tempfile::tempdir().unwrap();
        let [own, other, link, missing] = ["own", "other", "link", "missing"].map(|name| directory.path().join(name));
        let _listeners = [&own, &other].map(|path| UnixListener::bind(path).unwrap());
        std::os::unix::fs::symlink(&own, &link).unwrap();
        let paths = [other, link, missing, directory.path().to_owned()];
        assert_eq!(paths.map(|path| is_other_socket(&path, &own)), [true, false, false, false]);
    }
}
