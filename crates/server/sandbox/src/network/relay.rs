//! Emulates a slow, lossy link on kernels without netem. The relay reads each frame from one interface, delays it and sends it on
//! the other, in both directions.

use crate::daemon;
use nix::{
    poll::{PollFd, PollFlags, ppoll},
    sys::{
        socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, setsockopt, socket, sockopt},
        time::TimeSpec,
    },
};
use std::{
    collections::VecDeque,
    ffi::OsString,
    io,
    os::fd::{AsFd, AsRawFd, OwnedFd},
    process::ExitCode,
    time::{Duration, Instant},
};

/// The maximum number of delayed frames in each direction. Further frames are dropped.
pub const QUEUE_MAX: usize = 16_384;
/// The maximum number of frames that are read before the relay checks for frames to send.
const BATCH: usize = 256;
/// The maximum frame size in bytes. No link sends longer frames while segmentation offload is off.
const FRAME_MAX: usize = 65_536 + 64;
/// The size of the socket's receive buffer in bytes.
const KERNEL_BUFFER: usize = 8 * 1024 * 1024;
/// `PACKET_IGNORE_OUTGOING` (linux/if_packet.h), which stops the relay from receiving the frames that it sends.
const IGNORE_OUTGOING: libc::c_int = 23;

/// The delay and loss of an emulated link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    each_way: Duration,
    /// The frames lost per million, in each direction.
    loss: u32,
    /// The seed of the random generator that decides which frames are lost.
    pub seed: u64,
}

impl Settings {
    /// Creates settings from the delay and the frames lost per million, both per direction.
    pub const fn new(each_way: Duration, loss: u32, seed: u64) -> Self {
        Self { each_way, loss, seed }
    }

    /// Formats the settings as the relay's command-line arguments.
    pub fn to_args(self) -> [String; 3] {
        [self.each_way.as_micros().to_string(), self.loss.to_string(), self.seed.to_string()]
    }

    fn parse(args: &[String]) -> Option<Self> {
        let [delay, loss, seed] = args else { return None };
        Some(Self::new(Duration::from_micros(delay.parse().ok()?), loss.parse().ok()?, seed.parse().ok()?))
    }
}

/// The entry point of `sandbox-relay LINK LINK MICROSECONDS LOST-PER-MILLION SEED`, which forwards frames between two links in
/// its network namespace. `args` are the arguments after the subcommand. Must be called before any thread is started.
pub fn relay_main(args: Vec<OsString>) -> ExitCode {
    let args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let (links, rest) = args.split_at(args.len().min(2));
    let (Some(settings), [one, other]) = (Settings::parse(rest), links) else {
        return daemon::report_error("usage: sandbox-relay LINK LINK MICROSECONDS LOST-PER-MILLION SEED");
    };
    daemon::daemonize(|| match run_relay(one, other, settings) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("sandbox-relay {one} {other}: {error}");
            daemon::report_error(&format!("relay between {one} and {other}: {error}"))
        }
    })
}

fn run_relay(one: &str, other: &str, settings: Settings) -> io::Result<()> {
    let (one_socket, other_socket) = (open(one)?, open(other)?);
    eprintln!("sandbox-relay {one} {other}: {settings:?}");
    daemon::report_ready()?;
    if !daemon::wait_for_resume() {
        return Ok(());
    }
    forward_frames(&one_socket, &other_socket, settings)
}

/// Opens a packet socket that receives every frame that arrives on `link`.
fn open(link: &str) -> io::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(AddressFamily::Packet, SockType::Raw, flags, SockProtocol::EthAll)?;
    setsockopt(&socket, sockopt::RcvBufForce, &KERNEL_BUFFER)?;
    let one: libc::c_int = 1;
    let size = libc::socklen_t::try_from(size_of_val(&one)).unwrap_or_default();
    // SAFETY: the option is an int, as packet(7) says.
    if unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_PACKET, IGNORE_OUTGOING, (&raw const one).cast(), size) } < 0 {
        return Err(io::Error::last_os_error());
    }
    bind(&socket, link)?;
    // Discard the frames from other links that arrived before the socket was bound.
    let mut buffer = [0; 64];
    for _ in 0..QUEUE_MAX {
        if recv(socket.as_raw_fd(), &mut buffer, MsgFlags::MSG_TRUNC).is_err() {
            break;
        }
    }
    Ok(socket)
}

fn bind(socket: &OwnedFd, link: &str) -> io::Result<()> {
    let index = nix::net::if_::if_nametoindex(link)?;
    // SAFETY: all zero bytes are a valid `sockaddr_ll`.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = libc::AF_PACKET as u16;
    address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
    address.sll_ifindex = index.cast_signed();
    let size = libc::socklen_t::try_from(size_of_val(&address)).unwrap_or_default();
    // SAFETY: `address` outlives the call, and `size` is its size.
    let done = unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), size) };
    if done < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn forward_frames(one: &OwnedFd, other: &OwnedFd, settings: Settings) -> io::Result<()> {
    let mut rng = SplitMix64(settings.seed);
    let mut ways = [Direction::new(one, other, settings), Direction::new(other, one, settings)];
    let mut buffer = vec![0; FRAME_MAX];
    loop {
        let now = base::env::instant();
        ways.iter_mut().for_each(|way| way.send(now));
        let next = ways.iter().filter_map(|way| way.queue.next_due_at()).min();
        let pause = next.map(|at| TimeSpec::from_duration(at.saturating_duration_since(base::env::instant())));
        let mut ready = [PollFd::new(one.as_fd(), PollFlags::POLLIN), PollFd::new(other.as_fd(), PollFlags::POLLIN)];
        match ppoll(&mut ready, pause, None) {
            Err(nix::errno::Errno::EINTR) | Ok(_) => {}
            Err(error) => return Err(error.into()),
        }
        let came = ready.map(|fd| fd.any().unwrap_or(false));
        for (way, _) in ways.iter_mut().zip(came).filter(|(_, came)| *came) {
            way.receive(&mut buffer, &mut rng)?;
        }
    }
}

/// One direction of the emulated link.
struct Direction<'a> {
    from: &'a OwnedFd,
    to: &'a OwnedFd,
    queue: DelayQueue,
}

impl<'a> Direction<'a> {
    fn new(from: &'a OwnedFd, to: &'a OwnedFd, settings: Settings) -> Self {
        Self { from, to, queue: DelayQueue { settings, frames: VecDeque::new() } }
    }

    /// Sends the frames that are due. A frame is dropped if the kernel rejects it because the link is down or its queue is full.
    fn send(&mut self, now: Instant) {
        while let Some(frame) = self.queue.pop_due(now) {
            let _ = send(self.to.as_raw_fd(), &frame, MsgFlags::empty());
        }
    }

    fn receive(&mut self, buffer: &mut [u8], rng: &mut SplitMix64) -> io::Result<()> {
        use nix::errno::Errno;
        for _ in 0..BATCH {
            match recv(self.from.as_raw_fd(), buffer, MsgFlags::empty()) {
                Ok(size) => self.queue.push(buffer.get(..size).unwrap_or_default(), base::env::instant(), rng),
                // A link that goes down returns `ENETDOWN` once, and then delivers no frames.
                Err(Errno::EAGAIN | Errno::EINTR | Errno::ENETDOWN) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

/// A queue of delayed frames. All have the same delay, so they leave in the order in which they arrived.
struct DelayQueue {
    settings: Settings,
    frames: VecDeque<(Instant, Vec<u8>)>,
}

impl DelayQueue {
    fn push(&mut self, frame: &[u8], now: Instant, rng: &mut SplitMix64) {
        if !rng.chance(self.settings.loss) && self.frames.len() < QUEUE_MAX {
            self.frames.push_back((now + self.settings.each_way, frame.to_vec()));
        }
    }

    fn next_due_at(&self) -> Option<Instant> {
        self.frames.front().map(|(at, _)| *at)
    }

    fn pop_due(&mut self, now: Instant) -> Option<Vec<u8>> {
        let due = self.next_due_at().is_some_and(|at| at <= now);
        due.then(|| self.frames.pop_front()).flatten().map(|(_, frame)| frame)
    }
}

/// The SplitMix64 generator (Steele, Lea, Flood: Fast Splittable Pseudorandom Number Generators, 2014). It is small, and
/// reproducible from a seed.
struct SplitMix64(u64);

impl SplitMix64 {
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns true with a probability of `per_million` in a million.
    fn chance(&mut self, per_million: u32) -> bool {
        self.next_u64() % 1_000_000 < u64::from(per_million)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(loss: u32) -> DelayQueue {
        DelayQueue { settings: Settings::new(Duration::from_millis(10), loss, 1), frames: VecDeque::new() }
    }

    #[test]
    fn holds_each_frame_back_and_keeps_their_order() {
        let (mut line, mut rng, start) = (line(0), SplitMix64(1), base::env::instant());
        line.push(b"a", start, &mut rng);
        line.push(b"b", start + Duration::from_millis(1), &mut rng);
        assert_eq!(line.pop_due(start + Duration::from_millis(9)), None);
        assert_eq!(line.pop_due(start + Duration::from_millis(10)), Some(b"a".to_vec()));
        assert_eq!(line.pop_due(start + Duration::from_millis(10)), None);
        assert_eq!(line.pop_due(start + Duration::from_millis(11)), Some(b"b".to_vec()));
    }

    #[test]
    fn loss_matches_the_rate_and_is_reproducible_from_the_seed() {
        let passed = |seed| {
            let (mut line, mut rng, now) = (line(100_000), SplitMix64(seed), base::env::instant());
            (0..10_000_u32).for_each(|n| line.push(&n.to_be_bytes(), now, &mut rng));
            line.frames.into_iter().map(|(_, frame)| frame).collect::<Vec<_>>()
        };
        assert!((8_800..9_200).contains(&passed(7).len()), "{}", passed(7).len());
        assert_eq!(passed(7), passed(7));
        assert_ne!(passed(7), passed(8));
    }

    #[test]
    fn a_full_queue_drops_the_newest() {
        let (mut line, mut rng, now) = (line(0), SplitMix64(1), base::env::instant());
        (0..QUEUE_MAX + 10).for_each(|_| line.push(b"x", now, &mut rng));
        assert_eq!(line.frames.len(), QUEUE_MAX);
    }

    #[test]
    fn settings_survive_the_command_line() {
        let settings = Settings::new(Duration::from_micros(1234), 50_000, u64::MAX);
        assert_eq!(Settings::parse(&settings.to_args()), Some(settings));
        assert_eq!(Settings::parse(&["1".into()]), None);
    }
}
