//! Runs [`sqldump`], which blocks, between a client's upload and the pipe to an instance.

use crate::managed::databases::BUFFER_BYTES;
use api::{Error, Result};
use base::supervise::{Scope, block_on};
use bytes::Bytes;
use futures_util::stream::BoxStream;
use sqldump::Target;
use std::io::{self, BufWriter, Read, Write};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream},
    runtime::Handle,
    sync::OwnedSemaphorePermit,
};
use tokio_util::{io::StreamReader, sync::CancellationToken};

/// A dump as it arrives from a client.
pub type Upload = BoxStream<'static, io::Result<Bytes>>;

/// Converts a dump into the script that loads it, and returns the notes for the user. Dropping the future stops the conversion.
/// `permit` is held until the conversion's thread has ended.
pub async fn run(dump: Upload, script: DuplexStream, target: Target, permit: OwnedSemaphorePermit) -> Result<Vec<String>> {
    let abandoned = CancellationToken::new();
    let input = Blocking { io: StreamReader::new(dump), runtime: Handle::current(), abandoned: abandoned.clone() };
    let output = Blocking { io: script, runtime: Handle::current(), abandoned: abandoned.clone() };
    let _stop_on_drop = abandoned.drop_guard();
    let converted = Scope::blocking(move || {
        let _permit = permit;
        sqldump::convert(input, &mut BufWriter::with_capacity(BUFFER_BYTES, output), &target)
    });
    converted.await.map_err(Error::failed)?
}

/// An asynchronous reader or writer as a blocking one. Its calls fail once the conversion is abandoned, so that a client that has
/// stopped sending does not keep the thread.
struct Blocking<T> {
    io: T,
    runtime: Handle,
    abandoned: CancellationToken,
}

fn wait<T>(runtime: &Handle, abandoned: &CancellationToken, call: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    block_on(runtime, abandoned.run_until_cancelled(call)).unwrap_or_else(|| Err(io::Error::other("the restore was stopped")))
}

impl<T: AsyncRead + Unpin> Read for Blocking<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        wait(&self.runtime, &self.abandoned, self.io.read(buffer))
    }
}

impl<T: AsyncWrite + Unpin> Write for Blocking<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        wait(&self.runtime, &self.abandoned, self.io.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        wait(&self.runtime, &self.abandoned, self.io.flush())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::resource::db::Engine;
    use futures_util::{StreamExt as _, stream};
    use std::{sync::Arc, time::Duration};
    use tokio::sync::Semaphore;

    const NONCE: &str = "0123456789abcdef01234567";

    fn target() -> Target {
        Target {
            engine: Engine::Mysql,
            database: "shop".to_owned(),
            users: Vec::new(),
            facts: sqldump::InstanceFacts::parse(""),
            nonce: NONCE.to_owned(),
            options: sqldump::Options::default(),
        }
    }

    fn statement() -> io::Result<Bytes> {
        Ok(Bytes::from_static(b"CREATE TABLE t (n INT);\n"))
    }

    async fn script_of(chunks: Vec<io::Result<Bytes>>) -> (Result<Vec<String>>, String) {
        let ((mut reader, writer), mut script) = (tokio::io::duplex(64), String::new());
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let converting = run(stream::iter(chunks).boxed(), writer, target(), permit);
        let (notes, read) = tokio::join!(converting, reader.read_to_string(&mut script));
        read.unwrap();
        (notes, script)
    }

    #[tokio::test]
    async fn only_a_whole_upload_gets_the_last_line_of_its_script() {
        let (notes, script) = script_of(vec![statement()]).await;
        assert!(notes.is_ok() && script.lines().last().unwrap().contains(NONCE), "{script}");
        let (notes, script) = script_of(vec![statement(), Err(io::Error::other("the upload broke off"))]).await;
        assert!(notes.unwrap_err().message.contains("the upload broke off"));
        assert!(script.lines().last().is_none_or(|line| !line.contains(NONCE)), "{script}");
    }

    #[tokio::test]
    async fn an_abandoned_conversion_ends_although_its_client_is_silent() {
        let (permits, (_reader, writer)) = (Arc::new(Semaphore::new(1)), tokio::io::duplex(64));
        let converting = run(stream::pending().boxed(), writer, target(), permits.clone().try_acquire_owned().unwrap());
        assert!(futures_util::FutureExt::now_or_never(converting).is_none());
        assert!(tokio::time::timeout(Duration::from_secs(30), permits.acquire()).await.is_ok());
    }
}
