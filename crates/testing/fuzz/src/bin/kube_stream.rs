//! The fuzz target for Kubernetes' stream protocols. Its properties are in [`fuzz::kube_stream`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::kube_stream::check(bytes));
