//! Gives each simulated command its own environment variables and standard streams.
//!
//! The test program defines the C library's functions below. They pass each call on, unless it comes from a command's process.
//! Tokio's `stdin` and `stdout` work on other threads and are not covered, so `exec`, `attach` and `run` without `-d` show
//! nothing.

use libc::{c_char, c_int, c_void};
use sim::os::{self, Process};
use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, VecDeque},
    ffi::{CStr, CString},
    io::Read as _,
    rc::Rc,
    sync::OnceLock,
};

/// What a command's process reads and has written.
#[derive(Default)]
pub struct Streams {
    pub variables: BTreeMap<CString, CString>,
    pub stdin: RefCell<VecDeque<u8>>,
    pub stdout: RefCell<Vec<u8>>,
    pub stderr: RefCell<Vec<u8>>,
}

thread_local! {
    /// Whether `COMMANDS` has entries. Unlike that list, it can be read while the thread starts and ends.
    static HAS_COMMANDS: Cell<bool> = const { Cell::new(false) };
    static COMMANDS: RefCell<Vec<(Rc<Process>, Rc<Streams>)>> = const { RefCell::new(Vec::new()) };
}

/// Connects a process to its streams until the value is dropped.
pub struct Connected(Rc<Process>);

impl Connected {
    pub fn new(process: &Rc<Process>, streams: &Rc<Streams>) -> Self {
        COMMANDS.with_borrow_mut(|commands| commands.push((Rc::clone(process), Rc::clone(streams))));
        HAS_COMMANDS.set(true);
        Self(Rc::clone(process))
    }
}

impl Drop for Connected {
    fn drop(&mut self) {
        COMMANDS.with_borrow_mut(|commands| {
            commands.retain(|(process, _)| !Rc::ptr_eq(process, &self.0));
            HAS_COMMANDS.set(!commands.is_empty());
        });
    }
}

/// Returns the streams of the running process, if it is a command. The message of a panic goes to the test's own output.
fn own_streams() -> Option<Rc<Streams>> {
    if !HAS_COMMANDS.get() || std::thread::panicking() {
        return None;
    }
    let running = os::current();
    COMMANDS.with_borrow(|commands| Some(Rc::clone(&commands.iter().find(|(process, _)| Rc::ptr_eq(process, &running))?.1)))
}

fn streams_for(file: c_int) -> Option<Rc<Streams>> {
    (libc::STDIN_FILENO..=libc::STDERR_FILENO).contains(&file).then(own_streams).flatten()
}

/// Returns the C library's own definition of a function, and keeps it in `cache`.
///
/// # Safety
/// `F` must be the type of a pointer to that function.
unsafe fn original<F: Copy>(cache: &OnceLock<F>, name: &CStr) -> F {
    // SAFETY: the name is a C string, and the caller guarantees the type.
    *cache.get_or_init(|| unsafe { std::mem::transmute_copy(&libc::dlsym(libc::RTLD_NEXT, name.as_ptr())) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(file: c_int, buffer: *const c_void, length: usize) -> isize {
    let Some(streams) = streams_for(file) else {
        // SAFETY: the caller's arguments are passed on.
        return unsafe { libc::syscall(libc::SYS_write, file, buffer, length, 0usize, 0usize, 0usize) } as isize;
    };
    let written = if file == libc::STDOUT_FILENO { &streams.stdout } else { &streams.stderr };
    // SAFETY: the caller provides this many bytes.
    written.borrow_mut().extend(unsafe { std::slice::from_raw_parts(buffer.cast::<u8>(), length) });
    length as isize
}

#[unsafe(no_mangle)]
unsafe extern "C" fn read(file: c_int, buffer: *mut c_void, length: usize) -> isize {
    let Some(streams) = streams_for(file) else {
        // SAFETY: the caller's arguments are passed on.
        return unsafe { libc::syscall(libc::SYS_read, file, buffer, length, 0usize, 0usize, 0usize) } as isize;
    };
    // SAFETY: the caller provides a buffer of this length, which is initialised before a reference to it is made.
    let bytes = unsafe {
        buffer.write_bytes(0, length);
        std::slice::from_raw_parts_mut(buffer.cast(), length)
    };
    streams.stdin.borrow_mut().read(bytes).map_or(-1, |count| count as isize)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn isatty(file: c_int) -> c_int {
    static ORIGINAL: OnceLock<unsafe extern "C" fn(c_int) -> c_int> = OnceLock::new();
    // SAFETY: the type is that of `isatty`, and the caller's argument is passed on.
    if streams_for(file).is_some() { 0 } else { unsafe { original(&ORIGINAL, c"isatty")(file) } }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getenv(name: *const c_char) -> *mut c_char {
    static ORIGINAL: OnceLock<unsafe extern "C" fn(*const c_char) -> *mut c_char> = OnceLock::new();
    let Some(streams) = own_streams() else {
        // SAFETY: the type is that of `getenv`, and the caller's argument is passed on.
        return unsafe { original(&ORIGINAL, c"getenv")(name) };
    };
    // SAFETY: the caller passes a C string.
    let value = streams.variables.get(unsafe { CStr::from_ptr(name) });
    value.map_or(std::ptr::null_mut(), |value| value.as_ptr().cast_mut())
}
