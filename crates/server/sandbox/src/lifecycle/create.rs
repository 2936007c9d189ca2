//! The [`Sandbox`] handle: creates or opens a sandbox, and runs commands in it.

use crate::{
    EXEC_COMMAND, INIT_COMMAND, OUTSIDE,
    cgroup::Cgroups,
    daemon::{self, Ready, Starting},
    error::{Result, SandboxError},
    layout::{Layout, Lock, MAX_SERVERS, Options, check_binary},
    lifecycle::teardown,
    network::{self, NetNamespace},
    process::Process,
    server::init::{BOOT_FILE, CONSOLE_FILE},
    state::{self, Info, State},
};
use nix::sys::signal::Signal;
use std::{
    ffi::OsString,
    fs::{self, File},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
    process::Command,
};

/// The name of the cgroup and directory of the switch, the process that holds the underlay's network namespace.
pub const SWITCH: &str = "switch";
/// The maximum size of a console log in bytes. A longer log is discarded at power-on.
const CONSOLE_MAX: u64 = 10 * 1024 * 1024;

/// A handle to a sandbox. It caches nothing: all state is on disk and in the kernel, and each call reads it from there.
#[derive(Clone, Debug)]
pub struct Sandbox {
    pub(crate) layout: Layout,
    pub(crate) binary: PathBuf,
}

impl Sandbox {
    /// Creates a sandbox with `servers` connected servers, named `s1` onwards. Each runs only its init process.
    ///
    /// # Errors
    /// Fails with [`SandboxError::Exists`] if the name is taken. A failed creation leaves nothing behind.
    pub fn create(options: Options, servers: u16) -> Result<Self> {
        let sandbox = Self::from_options(options)?;
        if !(1..=MAX_SERVERS).contains(&servers) {
            return Err(SandboxError::Count { asked: servers, most: MAX_SERVERS });
        }
        let lock = sandbox.layout.lock()?;
        if sandbox.layout.dir.exists() {
            return Err(SandboxError::Exists(sandbox.layout.name));
        }
        // The user may have deleted an earlier sandbox's directory by hand and left its processes running.
        teardown::destroy(&sandbox.layout)?;
        if let Err(error) = sandbox.set_up(servers) {
            if let Err(also) = teardown::destroy(&sandbox.layout).and_then(|()| teardown::remove_lock(&sandbox.layout, lock)) {
                tracing::warn!(%also, "a sandbox that could not be made could not be taken down either");
            }
            return Err(error);
        }
        Ok(sandbox)
    }

    /// Opens an existing sandbox, even a broken one.
    pub fn open(options: Options) -> Result<Self> {
        let sandbox = Self::from_options(options)?;
        if sandbox.layout.dir.is_dir() || Cgroups::find()?.exists(&sandbox.layout.cgroup) {
            return Ok(sandbox);
        }
        Err(SandboxError::NoSandbox { name: sandbox.layout.name, base: sandbox.layout.base })
    }

    /// Lists the sandboxes in `base_dir`, sorted by name.
    pub fn list(base_dir: &Path) -> Result<Vec<Info>> {
        state::list(base_dir)
    }

    fn from_options(options: Options) -> Result<Self> {
        Ok(Self { layout: Layout::new(&options.name, &options.base_dir)?, binary: check_binary(&options.binary)? })
    }

    fn set_up(&self, servers: u16) -> Result<()> {
        let mut state = State::new(servers);
        create_dir(&self.layout.dir)?;
        state.save(&self.layout)?;
        let ready = self.start_switch()?;
        state.switch = Some(ready.process);
        state.save(&self.layout)?;
        let switch = NetNamespace::for_process(ready.process)?;
        ready.resume()?;
        // Start the servers first, so that their namespaces are created while the underlay's bridge is being configured.
        let starting: Vec<_> = state.servers.iter().map(|s| self.start_init(&s.name)).collect::<Result<_>>()?;
        network::create_switch(&switch)?;
        let ready: Vec<(u16, Ready)> = (1..).zip(starting).map(|(i, s)| Ok((i, s.wait_until_ready()?))).collect::<Result<_>>()?;
        for (index, ready) in &ready {
            state.change(*index, |server| server.init = Some(ready.process));
        }
        state.save(&self.layout)?;
        ready.into_iter().try_for_each(|(index, ready)| {
            network::connect(&switch, ready.process, index)?;
            ready.resume()
        })
    }

    fn start_switch(&self) -> Result<Ready> {
        let mut command = Command::new(&self.binary);
        command.args([INIT_COMMAND, SWITCH]).arg(&self.layout.dir);
        daemon::join_cgroups(&mut command, &Cgroups::find()?.create(&self.layout.group(SWITCH))?)?;
        daemon::start("the switch", command, open_log(&self.layout.dir.join("switch.log"))?)?.wait_until_ready()
    }

    /// Starts a server's init process, and creates its directories, cgroups and namespaces.
    pub(crate) fn start_init(&self, server: &str) -> Result<Starting> {
        let (dir, group) = (self.layout.server(server), self.layout.group(server));
        for part in ["lib", "run"] {
            create_dir(&dir.join(part))?;
        }
        let groups = Cgroups::find()?;
        let mut command = Command::new(&self.binary);
        command.args([INIT_COMMAND.as_ref(), "server".as_ref(), dir.as_os_str(), server.as_ref()]);
        // LXC creates its cgroups below that of process 1, unless that has systemd's name for it.
        command.args(groups.unified(&group).map(|dir| dir.join("init.scope")));
        daemon::join_cgroups(&mut command, &groups.create(&group)?)?;
        daemon::start(&format!("server {server}"), command, open_log(&dir.join(CONSOLE_FILE))?)
    }

    /// Returns the cgroup directories for the processes that run in the underlay's network namespace instead of in a server.
    pub(crate) fn switch_groups(&self) -> Result<Vec<PathBuf>> {
        Cgroups::find()?.create(&self.layout.group(SWITCH))
    }

    /// Builds a command that runs `argv` in the namespaces and cgroups of a server, or of [`OUTSIDE`]. It keeps the caller's
    /// environment, working directory, descriptors and terminal. Signals and the exit code are forwarded, and killing the command
    /// also kills the program.
    pub fn command(&self, server: &str, argv: &[OsString]) -> Result<Command> {
        let state = State::load(&self.layout)?;
        let (how, process) = match server {
            OUTSIDE => ("net", state.switch(&self.layout)?),
            _ => ("all", state.server(&self.layout, server)?.running()?),
        };
        let mut command = Command::new(&self.binary);
        command.args([EXEC_COMMAND, how, &process.pid.to_string(), &process.start.to_string(), "--"]).args(argv);
        Ok(command)
    }

    /// Stores the command that a server runs at power-on, or clears it if `argv` is empty. The command's output goes to
    /// `console.log` in the server's directory. The command is not restarted when it exits.
    pub fn set_boot(&self, server: &str, argv: &[OsString]) -> Result<()> {
        State::load(&self.layout)?.server(&self.layout, server)?;
        if argv.iter().any(|arg| arg.is_empty() || arg.as_bytes().contains(&b'\n')) {
            return Err(SandboxError::BootArgument);
        }
        let path = self.layout.server(server).join(BOOT_FILE);
        let text = argv.join(std::ffi::OsStr::new("\n"));
        if argv.is_empty() {
            return match fs::remove_file(&path) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    Err(SandboxError::io(format!("remove {}", path.display()))(error))
                }
                _ => Ok(()),
            };
        }
        fs::write(&path, text.as_bytes()).map_err(SandboxError::io(format!("write {}", path.display())))
    }

    /// Starts the boot command of a running server now, unless that command is already running.
    pub fn boot(&self, server: &str) -> Result<()> {
        let init = State::load(&self.layout)?.server(&self.layout, server)?.running()?;
        init.signal(Signal::SIGUSR1);
        Ok(())
    }

    /// Returns the path of a server's API socket on the machine.
    pub fn socket(&self, server: &str) -> PathBuf {
        let below = model::path::SOCKET.trim_start_matches("/run/");
        self.layout.server(server).join("run").join(below)
    }

    /// Returns a server's directory on the machine. It contains `lib` (the server's `/var/lib/roost`), `run` (its `/run`),
    /// `console.log` and `boot`.
    pub fn server_dir(&self, server: &str) -> PathBuf {
        self.layout.server(server)
    }

    /// Removes the sandbox's processes, namespaces, links, cgroups and files. This also works on a partly created or crashed
    /// sandbox.
    pub fn down(self) -> Result<()> {
        let lock: Lock = self.layout.lock()?;
        teardown::destroy(&self.layout)?;
        teardown::remove_lock(&self.layout, lock)
    }

    /// Takes down the sandbox with this name. Succeeds if it does not exist.
    pub fn remove(options: Options) -> Result<()> {
        Self::from_options(options)?.down()
    }

    pub(crate) fn switch(&self, state: &State) -> Result<(Process, NetNamespace)> {
        let switch = state.switch(&self.layout)?;
        Ok((switch, NetNamespace::for_process(switch)?))
    }
}

fn create_dir(path: &Path) -> Result<()> {
    fs::create_dir_all(path).map_err(SandboxError::io(format!("make {}", path.display())))
}

/// Opens a log for appending. A log that has grown too long is discarded first.
pub fn open_log(path: &Path) -> Result<File> {
    let long = fs::metadata(path).is_ok_and(|meta| meta.len() > CONSOLE_MAX);
    if long {
        let _ = fs::remove_file(path);
    }
    File::options().create(true).append(true).open(path).map_err(SandboxError::io(format!("open {}", path.display())))
}
