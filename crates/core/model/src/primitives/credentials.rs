//! Guesses which values are credentials, so that plans, events and messages can hide them.

/// The parts of the names of environment variables that usually hold credentials.
const WORDS: [&str; 8] = ["PASS", "PWD", "SECRET", "TOKEN", "KEY", "CREDENTIAL", "SALT", "DSN"];

/// Whether the value of an environment variable with this name should be hidden. It errs on the side of hiding.
pub fn is_sensitive_name(variable: &str) -> bool {
    let variable = variable.to_uppercase();
    WORDS.iter().any(|word| variable.contains(word))
}

/// Whether a text contains a URL with a user name or a password.
pub fn has_url_login(text: &str) -> bool {
    text.split("://").skip(1).any(|rest| rest.split('/').next().is_some_and(|host| host.contains('@')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_recognised_by_name_or_by_a_login() {
        assert!(["PGPASSWORD", "api_key", "MYSQL_PWD", "CLOUD_CREDENTIALS"].into_iter().all(is_sensitive_name));
        assert!(!["", "PATH", "PORT"].into_iter().any(is_sensitive_name));
        assert!(has_url_login("postgres://shop:word@db/shop"));
        assert!(!["https://example.org/@shop", "shop@example.org"].into_iter().any(has_url_login));
    }
}
