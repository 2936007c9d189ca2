//! Adds to `roost why` the problems of an object that runs, but does not do its work.

use api::{Name, problem::Problem, view::Explanation};

/// Adds problems and their causes to the facts of an explanation. If the object has no other problem, the first one becomes the
/// answer, so that the object is not called healthy.
pub fn with_problems(mut why: Explanation, name: &Name, problems: &[Problem]) -> Explanation {
    let leading = problems.first().filter(|first| why.problem.as_deref().is_none_or(|own| own == *first));
    if let Some(first) = leading {
        let before = std::mem::replace(&mut why.answer, format!("{name} has a problem: {first}"));
        if !before.is_empty() {
            why.facts.insert(0, before);
        }
        why.fix = first.remedy.as_ref().map(|remedy| format!("see: {remedy}")).or(why.fix);
        why.problem = Some(Box::new(first.clone()));
    }
    let sentences = problems.iter().flat_map(|problem| std::iter::once(problem).chain(problem.cause.as_deref()));
    why.facts.extend(sentences.skip(usize::from(leading.is_some())).map(Problem::to_string));
    why
}
