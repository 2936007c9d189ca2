//! Joins words into English lists for error messages.

/// Joins words with commas and a final "and": `a, b and c`.
pub fn join_and<T: AsRef<str>>(words: &[T]) -> String {
    join_with(words, "and")
}

/// Joins words with commas and a final "or": `a, b or c`.
pub fn join_or<T: AsRef<str>>(words: &[T]) -> String {
    join_with(words, "or")
}

fn join_with<T: AsRef<str>>(words: &[T], conjunction: &str) -> String {
    let words: Vec<&str> = words.iter().map(AsRef::as_ref).collect();
    match words.as_slice() {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [most @ .., end] => format!("{} {conjunction} {end}", most.join(", ")),
    }
}
