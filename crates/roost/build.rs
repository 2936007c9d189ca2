//! Sets the options of the linker.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Every host name lookup goes through `src/nss.rs`.
    println!("cargo::rustc-link-arg=-Wl,--wrap=getaddrinfo");
    // Link the debug binary at a fixed address, as `make build` does for the release. Relocation would take a third of each
    // command's time in tests.
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
