//! Path handling without file system access: normalisation, glob patterns and `.dockerignore`.

pub(crate) mod dockerignore;
pub mod glob;
pub(crate) mod path;
