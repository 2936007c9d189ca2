//! Decisions about volumes. They follow from capabilities, never from the name of a driver.

mod reach;

pub use reach::reach;
