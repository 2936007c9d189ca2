//! The pages of the web console as data, and their HTML. Every text in a page is escaped when it is rendered.

pub mod assets;
mod chart;
mod colours;
mod escape;
pub mod form;
mod icons;
pub mod page;
mod parts;
pub mod render;
pub mod table;
#[cfg(test)]
mod tests;

pub use colours::styled;
pub use escape::visible;
pub use form::{Field, Form, Input};
pub use page::{Block, Chart, Frame, Notice, Page, Section, Step, Tile};
pub use table::{Button, Column, Link, Meter, Table, Text, Tone};
