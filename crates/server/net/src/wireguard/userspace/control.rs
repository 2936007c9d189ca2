//! The control socket of the WireGuard process, in a directory that only root can enter. Each connection carries one request, as
//! a line of JSON.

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

/// The maximum size of a request, which is enough for ten thousand peers with ten subnets each.
const MAX_REQUEST_BYTES: u64 = 16 << 20;
/// The timeout for reading and writing. A client sends its request right after connecting.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The bound control socket, before it accepts connections.
pub struct Control(UnixListener);

/// One request, with the channel for its response.
pub struct Call {
    pub request: Request,
    answer: mpsc::Sender<Response>,
}

impl Call {
    /// Sends the response. It is discarded if the client has disconnected.
    pub fn respond(self, answer: Response) {
        let _ = self.answer.send(answer);
    }
}

/// The queue of requests for the packet forwarding thread.
pub struct Calls {
    calls: mpsc::Receiver<Call>,
    wakeup: Arc<EventFd>,
}

impl Calls {
    pub fn next(&self) -> Option<Call> {
        let call = self.calls.try_recv().ok()?;
        // Reset the wake-up counter. The read never blocks, and fails harmlessly if an earlier call has already reset it.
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
    /// Binds the socket, and replaces one that a killed process left behind. The caller has exclusive use of the link's TUN
    /// device, so no other process can be using the path.
    pub fn open(path: &Path) -> Result<Self> {
        let failed = |error: io::Error| Error::kernel(format!("listen at {}", path.display()), error);
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            _ => {}
        }
        UnixListener::bind(path).map(Self).map_err(failed)
    }

    /// Starts a thread that accepts connections, and returns the queue of their requests.
    pub fn listen(self) -> Result<Calls> {
        let flags = EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC;
        let bell = EventFd::from_value_and_flags(0, flags).map_err(|e| Error::kernel("make an event descriptor", e))?;
        let (sender, calls) = mpsc::channel();
        let wakeup = Arc::new(bell);
        let own = Arc::clone(&wakeup);
        let listen = move || {
            for stream in self.0.incoming().flatten() {
                // An invalid request or an early disconnect affects only that client.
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
    let request = model::json::from_str(&line)?;
    let (answer, answered) = mpsc::channel();
    let ended = || io::Error::from(io::ErrorKind::BrokenPipe);
    calls.send(Call { request, answer }).map_err(|_| ended())?;
    wakeup.write(1)?;
    let answer = answered.recv().map_err(|_| ended())?;
    stream.write_all(serde_json::to_string(&answer)?.as_bytes())
}
