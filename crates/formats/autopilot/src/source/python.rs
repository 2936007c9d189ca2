//! Generates the Dockerfile of a Python application.

use super::{
    Files, Processes,
    common::{USER, start, version_in},
    dependencies,
};
use api::Result;

/// The version of Python for an application that names none.
const DEFAULT_VERSION: &str = "3.13";
/// The command that collects the static files of Django, unless the project does not use that feature.
const COLLECT_STATIC: &str = "ARG DISABLE_COLLECTSTATIC
RUN [ -n \"$DISABLE_COLLECTSTATIC\" ] || ! grep -rqs --include='*.py' STATIC_ROOT . || python manage.py collectstatic --noinput \\
    || { echo 'to leave this step out, set the build argument DISABLE_COLLECTSTATIC=1'; exit 1; }
";

pub fn dockerfile(files: &Files, processes: &Processes) -> Result<String> {
    let named = [".python-version", "runtime.txt"].into_iter().find_map(|name| version_in(files.get(name)?, 2));
    let version = named.unwrap_or_else(|| DEFAULT_VERSION.to_owned());
    let copy = format!("COPY --chown={USER} . .\n");
    // Packages are installed before the source is copied if that is possible, so that a change of the source reuses them.
    let steps = match install(files) {
        (Some(needed), command) => format!("COPY {needed} ./\nRUN {command}\n{copy}"),
        (None, command) => format!("{copy}RUN {command}\n"),
    };
    let is_django = files.contains_key("manage.py");
    Ok(format!(
        "ARG BASE_IMAGE=python:{version}\nFROM $BASE_IMAGE\n\
         ENV HOME=/app VIRTUAL_ENV=/opt/venv PATH=/opt/venv/bin:$PATH PYTHONUNBUFFERED=1 PIP_NO_CACHE_DIR=1\n\
         WORKDIR /app\nRUN python3 -m venv /opt/venv && chown {USER} /app\n{steps}USER {USER}\n{}{}",
        if is_django { COLLECT_STATIC } else { "" },
        start(processes, guess_command(files).as_deref())?,
    ))
}

/// Returns the files that the installation needs, or `None` for the whole source, and its command.
fn install(files: &Files) -> (Option<&'static str>, String) {
    let has = |name: &str| files.contains_key(name);
    let with =
        |tool: &str, command: &str| format!("python3 -m venv /opt/tools && /opt/tools/bin/pip install {tool} && {command}");
    match files.get("requirements.txt") {
        Some(text) => {
            let is_local = |line: &str| line.trim_start().starts_with(['.', '/']) || line.contains("file:");
            let includes = |line: &str| {
                ["-r", "-c", "-e", "-f", "--req", "--con", "--edi", "--fin"].iter().any(|flag| line.starts_with(flag))
            };
            let is_alone = !text.lines().any(|line| is_local(line) || includes(line.trim_start()));
            (is_alone.then_some("requirements.txt"), "pip install -r requirements.txt".to_owned())
        }
        None if has("uv.lock") => (None, with("uv", "/opt/tools/bin/uv sync --active --frozen --no-dev --no-cache")),
        None if has("poetry.lock") => {
            (Some("pyproject.toml poetry.lock"), with("poetry", "/opt/tools/bin/poetry install --only main --no-root --no-cache"))
        }
        None if has("Pipfile.lock") => (Some("Pipfile Pipfile.lock"), with("pipenv", "/opt/tools/bin/pipenv sync")),
        None if has("Pipfile") => (Some("Pipfile"), with("pipenv", "/opt/tools/bin/pipenv install --skip-lock")),
        None => (None, "pip install .".to_owned()),
    }
}

/// Returns the command of an application without a Procfile, if its files and dependencies tell.
fn guess_command(files: &Files) -> Option<String> {
    let uses = |package: &str| dependencies::find(files, &[package]).is_some();
    if files.contains_key("manage.py") {
        let module = "$(dirname $(ls */wsgi.py | head -n 1)).wsgi";
        return uses("gunicorn").then(|| format!("exec gunicorn --bind 0.0.0.0:$PORT {module}"));
    }
    let module = ["app", "main"].into_iter().find(|module| files.contains_key(&format!("{module}.py")))?;
    Some(match (uses("uvicorn") || uses("fastapi"), uses("gunicorn")) {
        (true, _) => format!("exec uvicorn --host 0.0.0.0 --port $PORT {module}:app"),
        (false, true) => format!("exec gunicorn --bind 0.0.0.0:$PORT {module}:app"),
        (false, false) if uses("flask") => format!("exec flask --app {module} run --host 0.0.0.0 --port $PORT"),
        (false, false) => format!("exec python {module}.py"),
    })
}
