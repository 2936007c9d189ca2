//! Generates the Dockerfile of a Node application, or of a static site that Node builds.

use super::{
    Files, Processes,
    common::{USER, WEB_IMAGE, serve_files, start, version_in},
};
use api::{Error, Result};
use serde_json::Value;

/// The version of Node for an application that names none, or only a lower limit that it meets.
const DEFAULT_VERSION: u32 = 22;
/// The programs that serve a site only during development. A site whose start script runs one of them is built instead.
const DEVELOPMENT_SERVERS: [&str; 6] =
    ["react-scripts start", "vite", "ng serve", "vue-cli-service serve", "parcel", "astro dev"];
/// The scripts that run during an installation, and may need any file of the source.
const INSTALL_SCRIPTS: [&str; 4] = ["preinstall", "install", "postinstall", "prepare"];

fn package(files: &Files) -> Result<Value> {
    let text = files.get("package.json").map_or("{}", String::as_str);
    api::json::from_str(text).map_err(|error| Error::usage(format!("package.json is not valid: {error}")))
}

/// Whether a command starts a program of Node.
pub fn is_command(command: &str) -> bool {
    command.split_whitespace().next().is_some_and(|program| ["node", "npm", "npx", "yarn", "pnpm"].contains(&program))
}

pub fn has_script(files: &Files, name: &str) -> Result<bool> {
    Ok(package(files)?["scripts"][name].is_string())
}

/// Returns the command of an application without a Procfile. A plain `node` command runs without npm, so that it gets signals.
fn guess_command(files: &Files, package: &Value) -> Option<String> {
    let is_plain = |script: &str| script.starts_with("node ") && !script.contains(['&', ';', '|', '$']);
    match package["scripts"]["start"].as_str().map(str::trim) {
        Some(script) if DEVELOPMENT_SERVERS.iter().any(|server| format!("{script} ").starts_with(&format!("{server} "))) => None,
        Some(script) if is_plain(script) && package["scripts"]["prestart"].is_null() => Some(format!("exec {script}")),
        Some(_) => Some("exec npm start".to_owned()),
        None if files.contains_key("index.html") => None,
        None => {
            ["server.js", "index.js"].into_iter().find(|file| files.contains_key(*file)).map(|file| format!("exec node {file}"))
        }
    }
}

/// Whether the source has a program that keeps running.
pub fn is_server(files: &Files, processes: &Processes) -> Result<bool> {
    Ok(processes.web.is_some() || !processes.workers.is_empty() || guess_command(files, &package(files)?).is_some())
}

/// Returns the major version of Node. Of several alternatives, the last counts.
fn version(files: &Files, package: &Value) -> u32 {
    let pinned = [".nvmrc", ".node-version"].into_iter().find_map(|name| version_in(files.get(name)?, 1)?.parse().ok());
    let declared = || {
        let range = package["engines"]["node"].as_str()?.rsplit("||").next()?.trim();
        let lowest: u32 = version_in(range, 1).filter(|_| !range.starts_with('<'))?.parse().ok()?;
        Some(if range.starts_with('>') && !range.contains('<') { lowest.max(DEFAULT_VERSION) } else { lowest })
    };
    pinned.or_else(declared).unwrap_or(DEFAULT_VERSION)
}

/// Returns the lines that install the packages and run the build script. Development packages stay, because release commands
/// often need them.
fn build(files: &Files, package: &Value) -> String {
    let has = |name: &&str| files.contains_key(*name);
    let (tool, install) = match ["pnpm-lock.yaml", "yarn.lock", "package-lock.json", "npm-shrinkwrap.json"].into_iter().find(has)
    {
        Some("pnpm-lock.yaml") => ("pnpm", "pnpm install --frozen-lockfile"),
        Some("yarn.lock") => ("yarn", "yarn install --frozen-lockfile"),
        Some(_) => ("npm", "npm ci --no-audit --no-fund"),
        None => ("npm", "npm install --no-audit --no-fund"),
    };
    let setup = match (tool, package["packageManager"].is_string()) {
        ("npm", _) | ("yarn", false) => "",
        (_, true) => " && npm install --global --force corepack && corepack enable",
        (_, false) => " && npm install --global pnpm",
    };
    let dependencies = ["dependencies", "devDependencies"].into_iter().filter_map(|key| package[key].as_object()).flatten();
    let needs_source = INSTALL_SCRIPTS.iter().any(|script| package["scripts"][script].is_string())
        || tool != "npm"
        || !package["workspaces"].is_null()
        || dependencies
            .into_iter()
            .any(|(name, from)| name == "prisma" || from.as_str().is_some_and(|from| from.starts_with("file:")));
    let manifests: Vec<&str> =
        ["package.json", "package-lock.json", "npm-shrinkwrap.json", ".npmrc"].into_iter().filter(has).collect();
    let copy = format!("COPY --chown={USER} . .\n");
    let steps = match needs_source {
        true => format!("{copy}RUN {install}\n"),
        false => format!("COPY --chown={USER} {} ./\nRUN {install} && rm -rf .npm\n{copy}", manifests.join(" ")),
    };
    let script = ["heroku-postbuild", "build"].into_iter().find(|script| package["scripts"][script].is_string());
    format!(
        "ENV HOME=/app PATH=/app/node_modules/.bin:$PATH\nWORKDIR /app\nRUN chown {USER} /app{}\nUSER {USER}\n{steps}ENV NODE_ENV=production\n{}",
        setup.replace("--global", "--cache /tmp/npm --global"),
        script.map(|script| format!("RUN {tool} run {script}\n")).unwrap_or_default()
    )
}

pub fn server(files: &Files, processes: &Processes) -> Result<String> {
    let package = package(files)?;
    let (version, start) = (version(files, &package), start(processes, guess_command(files, &package).as_deref())?);
    Ok(format!("ARG BASE_IMAGE=node:{version}\nFROM $BASE_IMAGE\n{}{start}", build(files, &package)))
}

pub fn static_site(files: &Files) -> Result<String> {
    let package = package(files)?;
    Ok(format!(
        "ARG BASE_IMAGE=node:{}\n{WEB_IMAGE}FROM $BASE_IMAGE AS build\n{}\
         RUN for folder in dist dist/*/browser build out _site public; do [ ! -f $folder/index.html ] || exec mv $folder .site; done; \\\n    \
         echo 'the build has left no index.html in dist, build, out, _site or public'; exit 1\n{}\
         COPY <<'END' /etc/nginx/conf.d/default.conf\n{}END\n",
        version(files, &package),
        build(files, &package),
        serve_files("--from=build /app/.site"),
        include_str!("built_site.conf")
    ))
}
