//! Dumps of a database, and loads of a dump. Both need their client's connection, so a new manager cannot resume them.

use super::fixtures::{self, DB, ROWS, assert_only_containers, error_text, rows, wait_for_end};
use crate::operations::kill_points::Case;
use api::{
    Error, Result,
    operation::{OperationKind, OperationState, OperationView},
};
use sim::{
    Cluster,
    stand_ins::database::{COMMAND_TIME, dump_of},
};
use std::{cell::RefCell, io::Cursor};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};

/// The rows of the dump that is loaded.
const LOADED: [&str; 3] = ["fig", "lime", "plum"];

thread_local! {
    /// The dump that a run's client has received, if its stream ended without an error.
    static RECEIVED: RefCell<Option<String>> = const { RefCell::new(None) };
}

async fn set_up(cluster: &Cluster) {
    fixtures::add_database(cluster, None).await;
}

/// Downloads a dump into [`RECEIVED`], and returns the id of its operation.
async fn download(cluster: &Cluster) -> Result<String> {
    let ((id, mut content), mut text) = (cluster.root.post_download(&format!("{DB}/dump")).await?, String::new());
    RECEIVED.set(content.read_to_string(&mut text).await.ok().map(|_| text));
    Ok(id.unwrap())
}

/// Uploads a dump, and returns the id of its operation. The response is read to its end, as a client must.
async fn upload(cluster: &Cluster, dump: impl AsyncRead + Send + Unpin + 'static) -> Result<String> {
    let mut lines = cluster.root.post_upload::<OperationView>(&format!("{DB}/restore"), dump).await?;
    let first = lines.next().await.ok_or_else(|| Error::unreachable("the response is empty"))??;
    while let Some(Ok(_)) = lines.next().await {}
    Ok(first.id)
}

async fn upload_whole(cluster: &Cluster) -> Result<String> {
    upload(cluster, Cursor::new(dump_of(&LOADED))).await
}

/// Kills the manager while the instance is busy with a command.
async fn crash_soon(cluster: &Cluster) {
    cluster.advance(COMMAND_TIME * 3 / 4).await;
    cluster.manager.crash();
}

#[test]
fn a_client_takes_a_dump_for_complete_only_if_its_operation_succeeds() {
    Case::new(OperationKind::DbDump, 1).kill_at_every_commit(set_up, download, async |cluster, ended| {
        if ended.state != OperationState::Succeeded {
            assert!(error_text(ended).contains("is incomplete: the manager restarted"), "{ended:?}");
            assert_eq!(RECEIVED.take(), None);
        }
        assert_only_containers(cluster, &["db"]).await;
        if RECEIVED.with_borrow(Option::is_none) {
            download(cluster).await.unwrap();
        }
        assert_eq!(RECEIVED.take(), Some(dump_of(&ROWS)));
        assert_eq!(rows(cluster, 1), ROWS);
    });
}

#[test]
fn a_dump_that_is_cut_off_halfway_fails() {
    sim::test(1, async |cluster| {
        set_up(cluster).await;
        let (id, ()) = tokio::join!(download(cluster), crash_soon(cluster));
        assert_eq!(RECEIVED.take(), None);
        assert!(error_text(&wait_for_end(cluster, &id.unwrap()).await).contains("is incomplete: the manager restarted"));
    });
}

#[test]
fn a_load_replaces_all_rows_or_says_that_it_must_be_repeated() {
    Case::new(OperationKind::DbRestore, 1).kill_at_every_commit(set_up, upload_whole, async |cluster, ended| {
        assert_only_containers(cluster, &["db"]).await;
        if ended.state != OperationState::Succeeded {
            assert!(error_text(ended).contains("the restore may be unfinished: repeat it"), "{ended:?}");
            assert!(rows(cluster, 1) == ROWS || rows(cluster, 1) == LOADED, "{:?}", rows(cluster, 1));
            let again = wait_for_end(cluster, &upload_whole(cluster).await.unwrap()).await;
            assert_eq!(again.state, OperationState::Succeeded, "{again:?}");
        }
        assert_eq!(rows(cluster, 1), LOADED);
    });
}

#[test]
fn a_load_whose_manager_dies_during_the_upload_keeps_the_old_rows() {
    sim::test(1, async |cluster| {
        set_up(cluster).await;
        let ((mut sender, body), dump) = (tokio::io::duplex(1 << 16), dump_of(&LOADED));
        sender.write_all(dump.split_once("lime").unwrap().0.as_bytes()).await.unwrap();
        let (id, ()) = tokio::join!(upload(cluster, body), crash_soon(cluster));
        assert!(error_text(&wait_for_end(cluster, &id.unwrap()).await).contains("was interrupted: the manager restarted"));
        cluster.advance(COMMAND_TIME * 10).await;
        assert_eq!(rows(cluster, 1), ROWS);
    });
}

#[test]
fn a_load_of_a_truncated_dump_keeps_the_old_rows() {
    sim::test(1, async |cluster| {
        set_up(cluster).await;
        let id = upload(cluster, Cursor::new(dump_of(&LOADED).replace("-- Dump completed\n", ""))).await.unwrap();
        let error = error_text(&wait_for_end(cluster, &id).await);
        assert!(error.contains("-- Dump completed"), "{error}");
        cluster.advance(COMMAND_TIME * 10).await;
        assert_eq!(rows(cluster, 1), ROWS);
    });
}
