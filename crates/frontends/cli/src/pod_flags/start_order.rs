//! Parses `--after`, which makes a container wait for another one before it starts.

use api::{
    Error, Name, Result,
    spec::{Condition, StartDependency},
};
use std::str::FromStr;

/// The value of `--after`: a container or job and the state to wait for, as in `db` or `db:started`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AfterArg(pub StartDependency);

impl FromStr for AfterArg {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (name, is) = text.split_once(':').unwrap_or((text, "healthy"));
        let is = match is {
            "started" => Condition::Started,
            "healthy" => Condition::Healthy,
            "completed" => Condition::Completed,
            _ => return Err(Error::usage(format!("{is:?} is not a state to wait for: use started, healthy or completed"))),
        };
        Ok(Self(StartDependency { name: Name::parse("container", name)?, is }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_state_is_healthy() {
        let after = |text: &str| text.parse::<AfterArg>().map(|AfterArg(after)| (after.name.to_string(), after.is)).ok();
        assert_eq!(after("db"), Some(("db".to_owned(), Condition::Healthy)));
        assert_eq!(after("db:completed"), Some(("db".to_owned(), Condition::Completed)));
        assert_eq!((after("db:up"), after(""), after(":started")), (None, None, None));
    }
}
