//! Properties of Dockerfiles: a printed file parses back unchanged, and planning and evaluating its stages terminates.

use ::recipe::{
    Base, Config, Dockerfile, Error, Kind, Options, Plan, Platform, StageId, StageState, dockerfile::instruction::Verb,
};
use std::collections::BTreeMap;

/// Parses the input as a Dockerfile, checks that it survives printing and reparsing, and evaluates all its steps.
pub fn check(bytes: &[u8]) {
    let Some(text) = crate::as_text(bytes) else { return };
    match ::recipe::parse(text) {
        Ok(file) => {
            check_round_trip(&file);
            check_evaluation(&file);
        }
        Err(error) => crate::check_message(&error),
    }
}

/// Checks that printing and reparsing `file` gives the same instructions, apart from their positions.
pub fn check_round_trip(file: &Dockerfile) {
    let mut printed = file.to_string();
    // A lone CR is content only if LFs outnumber such CRs, and printing drops comments and empty lines.
    printed += &"\n".repeat(printed.matches('\r').count());
    if printed.lines().any(|line| continues(line, file.escape)) || has_trailing_whitespace(file) {
        return;
    }
    match ::recipe::parse(&printed) {
        Ok(again) => assert_eq!(without_positions(again), without_positions(file.clone()), "printed as {printed:?}"),
        Err(error) => panic!("the printed file is rejected: {error}\n{printed:?}"),
    }
}

/// Whether `line` ends in a lone escape character. That is valid at the end of a file, but would be printed as a line
/// continuation.
fn continues(line: &str, escape: char) -> bool {
    line.trim_end().strip_suffix(escape).is_some_and(|before| !before.ends_with(escape))
}

/// Whether the last value of an `ENV`, `LABEL` or `ARG` ends in whitespace, which can happen before a lone escape character at
/// the end of an instruction.
///
/// Such a value cannot be printed. Bare whitespace would be trimmed, quotes would become part of the value, and a trailing escape
/// character would continue the line.
fn has_trailing_whitespace(file: &Dockerfile) -> bool {
    let instructions = file.sections.iter().flat_map(|section| &section.instructions).chain(&file.globals);
    let mut last = instructions.filter_map(|one| match &one.verb {
        Verb::Env(pairs) | Verb::Label(pairs) => pairs.last().map(|pair| pair.value.as_str()),
        Verb::Arg(arguments) => arguments.last().and_then(|argument| argument.default.as_deref()),
        _ => None,
    });
    last.any(|value| value.ends_with(char::is_whitespace))
}

/// Clears the line numbers, source text and language of a file, so that only the instructions are compared.
fn without_positions(mut file: Dockerfile) -> Dockerfile {
    file.kind = Kind::Dockerfile;
    for section in &mut file.sections {
        (section.first, section.last, section.text) = (0, 0, String::new());
    }
    let instructions = file.sections.iter_mut().flat_map(|section| &mut section.instructions).chain(&mut file.globals);
    for one in instructions {
        (one.first, one.last, one.text) = (0, 0, String::new());
    }
    file
}

/// Plans a file and evaluates all its steps. Any error must have a well-formed message.
pub fn check_evaluation(file: &Dockerfile) {
    if let Err(error) = evaluate_stages(file) {
        crate::check_message(&error);
    }
}

fn evaluate_stages(file: &Dockerfile) -> Result<(), Error> {
    let mut options = Options::new(Platform::linux("amd64"));
    options.build_args.insert("VERSION".to_owned(), "1 \"2\" $3 \\".to_owned());
    let plan = Plan::new(file, &options)?;
    let mut complete: BTreeMap<StageId, StageState> = BTreeMap::new();
    for stage in &plan.stages {
        assert!(stage.needs.iter().all(|need| complete.contains_key(need)), "stage {} comes before what it needs", stage.id);
        let mut state = match &stage.base {
            Base::Image(_) => StageState::from_config(&plan, stage, base_config())?,
            Base::Scratch => StageState::from_config(&plan, stage, Config::default())?,
            Base::Stage(base) => match complete.get(base) {
                Some(below) => StageState::from_stage(&plan, stage, below)?,
                None => panic!("stage {} comes before its base {base}", stage.id),
            },
        };
        for instruction in state.instructions() {
            let effect = state.step(&instruction)?;
            assert_eq!(effect.cache_text().is_none(), effect == ::recipe::Effect::Metadata);
        }
        complete.insert(stage.id, state);
    }
    assert!(complete.contains_key(&plan.target), "the target is not among the stages");
    Ok(())
}

/// Returns the mock configuration for every base image, which includes an `ONBUILD` trigger.
fn base_config() -> Config {
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    Config {
        env: words(&["PATH=/bin", "A=b"]),
        working_dir: "/srv".to_owned(),
        on_build: words(&["COPY . /app"]),
        ..Config::default()
    }
}
