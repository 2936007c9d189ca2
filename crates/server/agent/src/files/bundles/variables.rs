//! Resolves a container's `variables`, and expands `$(NAME)` in them and in its command, with the rules of Kubernetes.

use super::inputs::{Reader, waiting};
use driver::{DriverError, runtime::ContainerRun};
use model::spec::{BundleRef, ContainerTemplate, Variable, limits::ENV_VALUE};
use std::collections::BTreeMap;

/// The maximum number of bytes that are resolved for one container. References can multiply a text, and this is twice what Linux
/// passes to a program by default.
const TOTAL_MAX: usize = 4 << 20;

#[derive(Default)]
struct Value {
    text: String,
    has_secret: bool,
}

impl Value {
    const fn plain(text: String) -> Self {
        Self { text, has_secret: false }
    }

    /// Converts the value of a bundle's key, unless a variable cannot hold it.
    fn of_bundle(bundle: &BundleRef, bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok().filter(|text| !text.contains('\0') && text.len() <= ENV_VALUE)?;
        Some(Self { text: text.to_owned(), has_secret: matches!(bundle, BundleRef::Secret(_)) })
    }
}

/// The variables that are known so far.
#[derive(Default)]
struct Environment {
    values: BTreeMap<String, Value>,
    resolved_bytes: usize,
}

impl Environment {
    fn count(&mut self, bytes: usize) -> Result<(), DriverError> {
        self.resolved_bytes += bytes;
        if self.resolved_bytes > TOTAL_MAX {
            return Err(DriverError::fatal(format!("a container's variables and command have more than {TOTAL_MAX} bytes")));
        }
        Ok(())
    }

    fn set(&mut self, name: &str, value: Value) -> Result<(), DriverError> {
        self.count(name.len() + value.text.len())?;
        self.values.insert(name.to_owned(), value);
        Ok(())
    }

    fn add(&mut self, variable: &Variable, reader: &mut Reader<'_>) -> Result<(), DriverError> {
        match variable {
            Variable::Text { name, value } => self.set(name, self.expand(value)?),
            Variable::Fact { name, fact } => self.set(name, Value::plain(reader.fact(*fact))),
            Variable::Vservices => {
                let mut all = reader.vservice_variables();
                all.retain(|(name, _)| !self.values.contains_key(name));
                all.into_iter().try_for_each(|(name, text)| self.set(&name, Value::plain(text)))
            }
            Variable::Key { name, bundle, key, optional } => {
                let Some(bytes) = reader.value(bundle, key, *optional)? else { return Ok(()) };
                let unusable = || waiting(bundle, &format!("has a key {key} that is not text of at most {ENV_VALUE} bytes"));
                self.set(name, Value::of_bundle(bundle, bytes).ok_or_else(unusable)?)
            }
            Variable::Bundle { bundle, prefix, optional } => {
                let entries = reader.entries(bundle, *optional)?.into_iter().flatten();
                let mut values = entries.filter_map(|(key, bytes)| Some((key, Value::of_bundle(bundle, bytes)?)));
                values.try_for_each(|(key, value)| self.set(&format!("{prefix}{key}"), value))
            }
        }
    }

    /// Replaces `$$` with `$`, and `$(NAME)` with the value if there is one. Inserted values are not expanded again.
    fn expand(&self, text: &str) -> Result<Value, DriverError> {
        let (mut out, mut rest) = (Value::default(), text);
        // No reference starts in this many bytes at the end, which therefore need not be searched for each `$(`.
        let unclosed = text.rsplit(')').next().map_or(0, str::len);
        while let Some((before, after)) = rest.split_once('$') {
            out.text.push_str(before);
            let opened = after.strip_prefix('(').filter(|inner| inner.len() > unclosed);
            let Some((name, tail)) = opened.and_then(|inner| inner.split_once(')')) else {
                out.text.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
                continue;
            };
            match self.values.get(name) {
                Some(value) if out.text.len() + value.text.len() > ENV_VALUE => {
                    return Err(DriverError::fatal(format!("a text with $({name}) expands to more than {ENV_VALUE} bytes")));
                }
                Some(value) => {
                    out.text.push_str(&value.text);
                    out.has_secret |= value.has_secret;
                }
                None => out.text.extend(["$(", name, ")"]),
            }
            rest = tail;
        }
        out.text.push_str(rest);
        Ok(out)
    }
}

/// Adds a template's variables to the container's environment, and expands its command if the template asks for that.
pub fn apply(run: &mut ContainerRun, template: &ContainerTemplate, reader: &mut Reader<'_>) -> Result<(), DriverError> {
    if template.variables.is_empty() && !template.expand_command && reader.api_variables().is_empty() {
        return Ok(());
    }
    let mut known = Environment::default();
    reader.api_variables().iter().try_for_each(|(name, text)| known.set(name, Value::plain(text.clone())))?;
    template.env.iter().try_for_each(|(name, text)| known.set(name, Value::plain(text.clone())))?;
    template.variables.iter().try_for_each(|variable| known.add(variable, reader))?;
    run.env.retain(|entry| entry.split_once('=').is_none_or(|(name, _)| !known.values.contains_key(name)));
    run.env.extend(known.values.iter().map(|(name, value)| format!("{name}={}", value.text)));
    if !template.expand_command {
        return Ok(());
    }
    // The template's words come last. Those of the image are not expanded.
    let own_words = template.entrypoint.iter().chain(&template.command).map(Vec::len).sum();
    for (index, word) in run.argv.iter_mut().enumerate().rev().take(own_words) {
        let value = known.expand(word)?;
        known.count(value.text.len())?;
        if index == 0 && value.has_secret {
            let why = "contains a secret, which errors would show: use secrets only in its arguments";
            return Err(DriverError::fatal(format!("the name of the program of container {} {why}", template.name)));
        }
        *word = value.text;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_references_to_known_variables_are_expanded() {
        let mut known = Environment::default();
        known.set("A", Value::plain("a".to_owned())).unwrap();
        known.set("B", Value::plain("$(A)".to_owned())).unwrap();
        for (text, expanded) in [("é$(A)$(A))", "éaa)"), ("$(B)", "$(A)"), ("$$(A)", "$(A)"), ("$$$(A)", "$a"), ("$(A$$", "$(A$")]
        {
            assert_eq!(known.expand(text).unwrap().text, expanded);
        }
        for text in ["$(C)", "$A", "${A}", "$", "$()", "$(A$(A))", "$(C$$)"] {
            assert_eq!(known.expand(text).unwrap().text, text);
        }
        known.set("LONG", Value::plain("a".repeat(ENV_VALUE))).unwrap();
        assert!(known.expand("$(LONG)$(LONG)").is_err());
    }
}
