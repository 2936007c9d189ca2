//! Keeps glibc from loading the host's NSS modules.
//!
//! The binary is linked statically, but glibc still opens every module that `/etc/nsswitch.conf` names. Such a module brings the
//! host's own C library into the process, and the process crashes. The `files` and `dns` services are part of glibc since 2.34,
//! so Roost uses only those. Roost itself resolves the names that the `myhostname` module would have answered.
//!
//! glibc opens other libraries only for `iconv`, `setlocale` and `AI_IDN`, which Roost does not use.

use libc::addrinfo;
use std::{
    ffi::{CStr, CString, c_char, c_int},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    ptr,
};

/// Every database in glibc's `nss/databases.def`, except `hosts`.
const FILE_DATABASES: [&CStr; 16] = [
    c"aliases",
    c"ethers",
    c"group",
    c"group_compat",
    c"gshadow",
    c"initgroups",
    c"netgroup",
    c"networks",
    c"passwd",
    c"passwd_compat",
    c"protocols",
    c"publickey",
    c"rpc",
    c"services",
    c"shadow",
    c"shadow_compat",
];

unsafe extern "C" {
    /// Sets the services of one database, and stops glibc from reloading `nsswitch.conf` or asking nscd. Declared in `<nss.h>`.
    fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    /// glibc's `getaddrinfo`. `build.rs` has the linker give it this name.
    fn __real_getaddrinfo(node: *const c_char, service: *const c_char, hints: *const addrinfo, out: *mut *mut addrinfo) -> c_int;
}

/// Overrides `/etc/nsswitch.conf` for this process and its forks. It must run before the first lookup and the first thread.
pub fn use_builtin_services() {
    for (database, services) in FILE_DATABASES.map(|database| (database, c"files")).into_iter().chain([(c"hosts", c"files dns")])
    {
        // SAFETY: both arguments are C strings, and no other thread runs yet. The call fails only for a database that this glibc
        // does not have, and such a database cannot load a module.
        unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
    }
}

/// Receives every call of `getaddrinfo` in the binary, including those of the standard library and of HTTP clients.
///
/// `/etc/hosts` always wins. Otherwise, `localhost` and its subdomains resolve to the loopback addresses without a DNS query (RFC
/// 6761). The machine's own name resolves to its addresses if DNS has no record for it.
///
/// # Safety
/// The arguments must be valid for getaddrinfo(3).
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_getaddrinfo(
    node: *const c_char,
    service: *const c_char,
    hints: *const addrinfo,
    out: *mut *mut addrinfo,
) -> c_int {
    // SAFETY: the caller passes null or a C string.
    let name = if node.is_null() { "" } else { unsafe { CStr::from_ptr(node) }.to_str().unwrap_or_default() };
    let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
    if is_localhost(&name) && !is_listed(&std::fs::read_to_string("/etc/hosts").unwrap_or_default(), &name) {
        // SAFETY: the caller's arguments are passed on.
        return unsafe { answer(&[Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()], service, hints, out) };
    }
    // SAFETY: the caller's arguments are passed on.
    let code = unsafe { __real_getaddrinfo(node, service, hints, out) };
    if code != 0 && nix::unistd::gethostname().is_ok_and(|own| !name.is_empty() && own.eq_ignore_ascii_case(&name)) {
        // SAFETY: the caller's arguments are passed on.
        return unsafe { answer(&own_addresses(), service, hints, out) };
    }
    code
}

fn is_localhost(name: &str) -> bool {
    name.strip_suffix(".localdomain").unwrap_or(name).rsplit('.').next() == Some("localhost")
}

/// Whether the text of a hosts file has an entry for the name.
fn is_listed(hosts: &str, name: &str) -> bool {
    let entries = hosts.lines().filter_map(|line| line.split('#').next());
    entries.flat_map(|entry| entry.split_whitespace().skip(1)).any(|listed| listed.eq_ignore_ascii_case(name))
}

/// The machine's IPv4 addresses, with the loopback address last.
fn own_addresses() -> Vec<IpAddr> {
    let interfaces = nix::ifaddrs::getifaddrs().into_iter().flatten();
    let addresses = interfaces.filter_map(|interface| Some(interface.address?.as_sockaddr_in()?.ip()));
    addresses.filter(|address| !address.is_loopback()).chain([Ipv4Addr::LOCALHOST]).map(IpAddr::V4).collect()
}

/// Builds a `getaddrinfo` result from those `addresses` that fit the hints. glibc allocates each entry separately, so
/// `freeaddrinfo` can free the concatenated list.
///
/// # Safety
/// `service`, `hints` and `out` are the arguments of getaddrinfo(3).
unsafe fn answer(addresses: &[IpAddr], service: *const c_char, hints: *const addrinfo, out: *mut *mut addrinfo) -> c_int {
    let (mut code, mut tail) = (libc::EAI_NONAME, out);
    for text in addresses.iter().filter_map(|address| CString::new(address.to_string()).ok()) {
        let mut list = ptr::null_mut();
        // SAFETY: a successful call returns a list that ends with a null pointer. `tail` is `out` or the last link of such a list.
        unsafe {
            if __real_getaddrinfo(text.as_ptr(), service, hints, &raw mut list) == 0 {
                *tail = list;
                while !(*tail).is_null() {
                    tail = &raw mut (**tail).ai_next;
                }
                code = 0;
            }
        }
    }
    code
}
