//! Properties of Flockport recipes: they compile to a Dockerfile that survives printing and reparsing, and that can be planned.

use crate::dockerfile;

/// Parses the input as a recipe, and checks the Dockerfile properties on the compiled result.
pub fn check(bytes: &[u8]) {
    let Some(text) = crate::as_text(bytes) else { return };
    match ::recipe::parse_recipe(text) {
        Ok(recipe) => {
            dockerfile::check_round_trip(&recipe.build);
            dockerfile::check_evaluation(&recipe.build);
            assert!(recipe.services.iter().all(|service| service.port > 0), "a service at port 0");
        }
        Err(error) => crate::check_message(&error),
    }
}
