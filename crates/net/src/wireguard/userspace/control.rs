//! Where the process is told what to do and asked how it is: a socket in a directory that only root enters. One question a connection,
//! as a line of JSON.

use crate::{
    error::{Error, Result},
    wireguard::state::{Request, Response},
};
use nix::sys::eventfd::{EfdFlags, EventFd};
use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::{UnixListener, UnixStream},
    },
    path::Path,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

/// A question is never longer: ten thousand peers with ten subnets each.
const MAX_REQUEST_BYTES: u64 = 16 << 20;
/// Who has connected asks at once.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The socket, before anybody is heard.
pub struct Control(UnixListener);

/// One question, and where its answer goes.
pub struct Call {
    pub request: Request,
    answer: mpsc::Sender<Response>,
}

impl Call {
    /// Answers. Who has gone meanwhile misses it.
    pub fn respond(self, answer: Response) {
        let _ = self.answer.send(answer);
    }
}

/// Questions that wait to be answered by the thread that moves packets.
pub struct Calls {
    calls: mpsc::Receiver<Call>,
    wakeup: Arc<EventFd>,
}

impl Calls {
    pub fn next(&self) -> Option<Call> {
        let call = self.calls.try_recv().ok()?;
        // It never blocks; nothing there means that it has been read already.
        let _ = self.wakeup.read();
        Some(call)
    }
}

impl AsFd for Calls {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.wakeup.as_fd()
    }
}

impl Control {
    /// Opens the socket in the place of one that a killed process left. Its owner has the link, so there is no second.
    pub fn open(path: &Path) -> Result<Self> {
        let failed = |error: io::Error| Error::kernel(format!("listen at {}", path.display()), error);
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            _ => {}
        }
        UnixListener::bind(path).map(Self).map_err(failed)
    }

    /// Begins to listen, on a thread of its own.
    pub fn listen(self) -> Result<Calls> {
        let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
        let bell = EventFd::from_value_and_flags(0, flags).map_err(|e| Error::kernel("make an event descriptor", e))?;
        let (sender, calls) = mpsc::channel();
        let wakeup = Arc::new(bell);
        let own = Arc::clone(&wakeup);
        let listen = move || {
            for stream in self.0.incoming().flatten() {
                // Who asks nonsense, or goes before the answer, has no harm but his own.
                let _ = serve(&stream, &sender, &own);
            }
        };
        thread::Builder::new().name("control".into()).spawn(listen).map_err(|e| Error::kernel("start a thread", e))?;
        Ok(Calls { calls, wakeup })
    }
}

fn serve(mut stream: &UnixStream, calls: &mpsc::Sender<Call>, wakeup: &EventFd) -> io::Result<()> {
    stream.set_read_timeout(Some(CLIENT_TIMEOUT))?;
    stream.set_write_timeout(Some(CLIENT_TIMEOUT))?;
    let mut line = String::new();
    BufReader::new(stream.take(MAX_REQUEST_BYTES)).read_line(&mut line)?;
    let request = serde_json::from_str(&line)?;
    let (answer, answered) = mpsc::channel();
    let ended = || io::Error::from(io::ErrorKind::BrokenPipe);
    calls.send(Call { request, answer }).map_err(|_| ended())?;
    wakeup.write(1)?;
    let answer = answered.recv().map_err(|_| ended())?;
    stream.write_all(serde_json::to_string(&answer)?.as_bytes())
}
