//! Makes one container of a pod, in a process that ends when it is made: mount namespace, root, configuration, program.
//!
//! A process of its own, so that mounts stay private, the shim stays small, and what the library does to its caller
//! (not dumpable, other limits) is not done to the shim.

use crate::{
    Error, Result,
    cgroup::{
        CgroupLayout, block_io,
        join::{self, Membership},
        limits,
    },
    container::{
        cdi, devices,
        launch::{FirstProgram, Program, TERMINAL_SIZE},
        oci_spec::{self, RenderInput},
        transient_errors, tuning,
    },
    error::StartFailure,
    fencing,
    paths::{ContainerPaths, create_private_dir, restrict_to_root},
    record::{ShimTask, write_file},
    rootfs::{self, Rootfs, mount_points, subpath},
    security::{
        capabilities,
        confinement::Confinement,
        idmap,
        user::{self, User},
    },
    sys,
};
use api::spec::DeviceRule;
use driver::runtime::{ContainerRun, MountRun, is_init};
use libcontainer::{
    container::{Container, builder::ContainerBuilder},
    syscall::syscall::SyscallType,
};
use std::{
    fs,
    os::{
        fd::{AsFd as _, AsRawFd, BorrowedFd, OwnedFd},
        unix::fs::chown,
    },
    path::{Path, PathBuf},
};

/// Longest reason that is read back from a program that could not be started.
const MAX_FAILURE_BYTES: usize = 4096;

/// Standard streams of a new container.
pub struct Streams {
    /// Standard input.
    pub input: OwnedFd,
    /// Standard output.
    pub output: OwnedFd,
    /// Standard error.
    pub error: OwnedFd,
    /// Where the controlling end of its terminal is sent, if it has one.
    pub terminal: Option<OwnedFd>,
}

/// Which container is made.
pub struct ContainerSetup<'a> {
    /// Its pod.
    pub task: &'a ShimTask,
    /// Which of the pod's.
    pub index: usize,
    /// First container's main process, if this is not the first.
    pub leader: Option<i32>,
}

impl ContainerSetup<'_> {
    /// The container's part of the order.
    pub fn container(&self) -> &ContainerRun {
        &self.task.pod.containers[self.index]
    }

    /// Its directories.
    pub fn paths(&self) -> ContainerPaths {
        self.task.paths.container(&self.container().name)
    }

    /// Path of its cgroup below the root of each hierarchy.
    pub fn cgroup(&self) -> String {
        format!("{}/{}/{}", self.task.cgroup_parent, self.task.pod.id, self.container().name)
    }

    /// Namespace that shifts owners: the first container's, or one made for the purpose with the same map.
    fn idmap_namespace(&self) -> Result<Option<OwnedFd>> {
        self.container().user_namespace.then(idmap::create_namespace).transpose()
    }

    /// Makes the container and starts its program, which becomes a child of the caller's parent. Gives its process id.
    pub fn create_app(&self, streams: Streams) -> Result<i32, StartFailure> {
        sys::join_network(&self.task.pod.netns)?;
        rootfs::unshare_mounts()?;
        rootfs::unmount_netns_dir(&self.task.pod.netns);
        let layout = CgroupLayout::detect()?;
        // In a user namespace the kernel refuses to show a directory without what is mounted below it (mount_namespaces(7)), and
        // directories of root cannot be entered.
        let apart = !self.container().user_namespace;
        let layout = if apart { join::relocate_v1_mounts(layout, &self.paths().hierarchies())? } else { layout };
        let (config, program, devices) = self.prepare(&layout)?;
        let bundle = self.paths().bundle();
        create_private_dir(&bundle)?;
        write_file(&bundle.join("config.json"), config.to_string().as_bytes())?;
        let (failure_reader, failure_writer) = sys::pipe().map_err(StartFailure::from)?;
        let terminal = streams.terminal.as_ref().map(AsRawFd::as_raw_fd);
        let first = FirstProgram { program: Program { terminal, ..program }, failure_pipe: failure_writer.as_raw_fd() };
        let entered = if apart {
            Membership::enter(&layout, &self.cgroup(), &self.paths().dummy_procs_file())?
        } else {
            Membership::default()
        };
        let mut container = self.build(&bundle, streams, first)?;
        let pid = container.pid().ok_or_else(|| Error::text("the container has no process"))?.as_raw();
        entered.leave()?;
        limits::apply_initial(&layout, &self.cgroup(), &self.container().limits)?;
        block_io::apply(&layout, &self.cgroup(), &self.container().limits.disks)?;
        devices::apply_rules(&layout, &self.cgroup(), &devices)?;
        tuning::apply(pid, &self.container().tuning)?;
        container.start().map_err(|e| self.start_error(&e))?;
        drop(failure_writer);
        wait_for_exec(&failure_reader, pid)
    }

    /// Mounts the root, makes in it what has to be there, and finds out who its program runs as.
    fn mount(&self) -> Result<(MountSources, User)> {
        let (container, paths) = (self.container(), self.paths());
        let space = self.idmap_namespace()?;
        let userns = space.as_ref().map(OwnedFd::as_fd);
        let root = paths.root();
        Rootfs { layers: &container.layers, paths: &paths, userns }.mount(&root)?;
        let directory = sys::open_directory(&root)?;
        let user = user::lookup(directory.as_fd(), &container.user, &container.rights.groups)?;
        let owner = if userns.is_some() { idmap::FIRST_HOST_ID } else { 0 };
        mount_points::check_required_paths(directory.as_fd(), container)?;
        rootfs::create_dir_in_root(directory.as_fd(), Path::new(&container.workdir), owner)?;
        let etc = write_etc(&paths, &self.task.pod, owner)?;
        let mut mounts = mount_points::create_data_dirs(directory.as_fd(), container, owner, &user)?;
        mounts.extend(bind_mounts(container)?);
        subpath::pin(&mut mounts, &paths.subpaths())?;
        mount_points::resolve_dangling_targets(directory.as_fd(), &mut mounts)?;
        mount_points::check_mount_types(directory.as_fd(), &mounts)?;
        let mut places = MountSources { root, etc, mounts };
        if let Some(space) = userns {
            places.stage(space, &self.task.paths.run)?;
        }
        Ok((places, user))
    }

    /// Mounts the root and renders the configuration.
    fn prepare(&self, layout: &CgroupLayout) -> Result<(serde_json::Value, Program, Vec<DeviceRule>)> {
        let container = self.container();
        let (places, user) = self.mount()?;
        let (_, files_hard) = nix::sys::resource::getrlimit(nix::sys::resource::Resource::RLIMIT_NOFILE)
            .map_err(|e| Error::call("read our own limits", e))?;
        let hostname = &self.task.pod.hostname;
        let own_capabilities = capabilities::effective()?;
        let confinement = Confinement::from_rights(&container.rights, own_capabilities)?;
        check_oom_score(container.tuning.oom_score, own_capabilities)?;
        let nodes = devices::find(&container.rights)?;
        let mut config = oci_spec::render(&RenderInput {
            confinement,
            own_capabilities,
            shared: self.task.pod.shared,
            hostname,
            container,
            root: &places.root,
            leader: self.leader,
            etc: &places.etc,
            mounts: &places.mounts,
            user: &user,
            devices: &nodes,
            cgroup: &self.cgroup(),
            layout,
            files_hard,
            oom_score: own_oom_score(),
        });
        if let Some(hooks) = cdi::hooks(&container.rights.described)? {
            config["hooks"] = hooks;
        }
        let env = oci_spec::environment(&container.env, &user, hostname, container.terminal);
        let size = container.size.unwrap_or(TERMINAL_SIZE);
        let user = confinement.needs_early_filter().then_some(user);
        let deadline = fencing::deadline(&self.task.pod.leases);
        let init = container.tuning.init || deadline.is_some() && !is_init(&container.argv);
        Ok((
            config,
            Program { argv: container.argv.clone(), env, terminal: None, size, confinement, user, init, deadline },
            devices::cgroup_rules(&container.rights, &nodes),
        ))
    }

    fn start_error(&self, error: &dyn std::error::Error) -> Error {
        let sentence = format!("container {}: {}", self.container().name, error_chain(error));
        if transient_errors::is_transient(&sentence, &self.paths().upper()) {
            Error::Retryable(sentence)
        } else {
            Error::Text(sentence)
        }
    }

    /// All but its program, which waits to be started.
    fn build(&self, bundle: &Path, streams: Streams, first: FirstProgram) -> Result<Container> {
        let library = self.paths().libcontainer_state();
        let container = ContainerBuilder::new(self.container().name.to_string(), SyscallType::default())
            .with_root_path(&library)
            .map_err(|e| self.start_error(&e))?
            .with_executor(first)
            .with_stdin(streams.input)
            .with_stdout(streams.output)
            .with_stderr(streams.error)
            .as_init(bundle)
            .with_systemd(false)
            .with_detach(true)
            .as_sibling(true)
            .build()
            .map_err(|e| self.start_error(&e))?;
        restrict_to_root(&library)?;
        Ok(container)
    }
}

/// What the configuration refers to, where the container finds it.
struct MountSources {
    root: PathBuf,
    /// The pod's files, and where they belong inside.
    etc: Vec<(PathBuf, &'static str)>,
    mounts: Vec<MountRun>,
}

impl MountSources {
    /// Puts everything where root inside may reach it, with its owners shifted.
    fn stage(&mut self, space: BorrowedFd<'_>, run: &Path) -> Result<()> {
        let mut stage = rootfs::StagingArea::new();
        stage.copy(&self.root)?;
        self.etc.iter().try_for_each(|(source, _)| stage.copy(source).map(drop))?;
        self.mounts.iter().try_for_each(|mount| stage.copy_idmapped(&mount.source, &self.root, space).map(drop))?;
        let mut staged = stage.set_up(run)?.into_iter();
        let sources = std::iter::once(&mut self.root)
            .chain(self.etc.iter_mut().map(|(source, _)| source))
            .chain(self.mounts.iter_mut().map(|mount| &mut mount.source));
        sources.for_each(|source| *source = staged.next().unwrap_or_default());
        Ok(())
    }
}

/// Waits until the program runs (the kernel closes the pipe) or says why it cannot.
fn wait_for_exec(failure_pipe: &OwnedFd, pid: i32) -> Result<i32, StartFailure> {
    let mut text = vec![0; MAX_FAILURE_BYTES];
    match sys::read_some(failure_pipe, &mut text) {
        Ok(0) => Ok(pid),
        Ok(length) => Err(serde_json::from_slice(&text[..length])
            .unwrap_or_else(|_| StartFailure::setup("the program could not be started and could not say why"))),
        Err(error) => Err(Error::call("wait for the program", error).into()),
    }
}

/// An error and its causes as one sentence, each said once.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let more = cause.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        next = cause.source();
    }
    text
}

/// Writes the pod's files for `/etc`.
pub fn write_etc(paths: &ContainerPaths, pod: &driver::runtime::PodRun, owner: u32) -> Result<Vec<(PathBuf, &'static str)>> {
    const TARGETS: [(&str, &str); 3] =
        [("hosts", "/etc/hosts"), ("hostname", "/etc/hostname"), ("resolv.conf", "/etc/resolv.conf")];
    let directory = paths.etc("");
    fs::create_dir_all(&directory).map_err(|e| Error::io("create", &directory, e))?;
    let mut all = Vec::new();
    for ((name, text), (_, target)) in oci_spec::etc_files(pod).into_iter().zip(TARGETS) {
        let path = paths.etc(name);
        // In place, since a running neighbour may have it mounted.
        fs::write(&path, text).map_err(|e| Error::io("write", &path, e))?;
        chown(&path, Some(owner), Some(owner)).map_err(|e| Error::io("change the owner of", &path, e))?;
        all.push((path, target));
    }
    Ok(all)
}

/// Host directories to be mounted. What is missing on the host is said before anything is made.
pub fn bind_mounts(container: &ContainerRun) -> Result<Vec<MountRun>> {
    let missing = container.mounts.iter().find(|mount| !mount.source.exists());
    match missing {
        Some(mount) => {
            let (source, target) = (mount.source.display(), &mount.target);
            Err(Error::text(format!("{source} does not exist on this server, to be mounted on {target}")))
        }
        None => Ok(sort_by_depth(container.mounts.clone())),
    }
}

/// What is mounted below another mount would be hidden by it if it came first, in whatever order they were asked for.
fn sort_by_depth(mut mounts: Vec<MountRun>) -> Vec<MountRun> {
    mounts.sort_by_key(|mount| base::rooted_dir::relative(&mount.target).components().count());
    mounts
}

/// Refuses a score below our own where the kernel would.
fn check_oom_score(score: Option<i16>, own: u64) -> Result<()> {
    let least = own_oom_score();
    match score.filter(|score| i32::from(*score) < least && !capabilities::can_lower_oom_score(own)) {
        Some(score) => Err(Error::text(format!(
            "Roost itself may not spare anybody when memory runs out on this server: an --oom-score-adj of {score} cannot be given, {least} is the least"
        ))),
        None => Ok(()),
    }
}

fn own_oom_score() -> i32 {
    fs::read_to_string("/proc/self/oom_score_adj").ok().and_then(|t| t.trim().parse().ok()).unwrap_or(0)
}

/// Opens the null device once for every stream that leads nowhere.
pub fn open_null() -> Result<OwnedFd> {
    let path = Path::new("/dev/null");
    let file = fs::OpenOptions::new().read(true).write(true).open(path).map_err(|e| Error::io("open", path, e))?;
    Ok(file.into())
}
