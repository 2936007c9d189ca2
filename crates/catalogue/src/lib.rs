//! The app store's catalogue: one readable file for each app, read and checked, searched, and turned into what is run.
//!
//! *Invariant:* nothing here touches a file, a clock or a socket. The catalogue is compiled in, a user's own files are
//! handed in as text, and secrets come from whoever asks. What [`parse`] has let through can be instantiated: each reference
//! leads somewhere, and none in a circle.
//!
//! The way of an app: `apps/<id>.toml` → [`parse`] → [`App`] → [`Catalogue`], which knows that what it needs is there →
//! [`instantiate`] with a [`Request`] → [`Instance`]: image, environment, ports, volumes, check. An [`Order`] puts an app together with all
//! that it needs, and gives its containers.

mod address;
mod app;
mod catalogue;
mod error;
mod install;
mod instance;
mod packages;
mod parse;
mod search;
mod template;
mod word_list;

#[cfg(test)]
mod tests;

pub use address::Address;
pub use app::{App, Check, Compile, Database, DatabaseProvider, Engine, Packages, Port, Setting, Source};
pub use catalogue::Catalogue;
pub use error::file_name;
pub use error::{RequestError, ValidationError, ValidationErrors};
pub use install::{ConfiguredPart, Exposure, Installation, Part, no_packages_error};
pub use instance::request::{DatabaseAccess, Request};
pub use instance::secret::Form;
pub use instance::{Instance, instantiate};
pub use parse::parse;
pub use search::SearchResults;
pub use template::{DatabasePart, Reference, Template, UrlPart};
