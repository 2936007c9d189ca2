//! The pages of the web console as data, and their HTML. Every text in a page is escaped when it is rendered.

pub mod assets;
pub mod form;
pub mod page;
pub mod render;
pub mod table;

pub use form::{Field, Form, Input};
pub use page::{Block, Chart, Frame, Notice, Page, Section, Step, Tile};
pub use table::{Button, Column, Link, Meter, Table, Text, Tone};
