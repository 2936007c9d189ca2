//! Detects whether a build file is a Dockerfile or a Flockport recipe (Roost's own build language).

use serde::{Deserialize, Serialize};
use std::fmt;

/// The language of a file that `roost build` reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Docker's Dockerfile language.
    #[default]
    Dockerfile,
    /// Roost's own language, the Flockport recipe.
    Recipe,
}

impl Kind {
    /// Detects the language from a file name or path. `Recipe` and `*.recipe` are recipes, and any other file is a Dockerfile.
    pub fn from_file_name(name: &str) -> Self {
        let name = name.rsplit('/').next().unwrap_or_default();
        if name == "Recipe" || name.ends_with(".recipe") { Self::Recipe } else { Self::Dockerfile }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Dockerfile => "Dockerfile",
            Self::Recipe => "recipe",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_decides() {
        for name in ["Recipe", "a/Recipe", "web.recipe", "/x/.recipe"] {
            assert_eq!(Kind::from_file_name(name), Kind::Recipe, "{name}");
        }
        for name in ["Dockerfile", "Dockerfile.dev", "recipe", "Recipe/Dockerfile", "x.recipe.txt", ""] {
            assert_eq!(Kind::from_file_name(name), Kind::Dockerfile, "{name}");
        }
    }
}
