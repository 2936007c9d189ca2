//! The fuzz target for Kubernetes' patches and selectors. Its properties are in [`fuzz::kube_patch`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::kube_patch::check(bytes));
