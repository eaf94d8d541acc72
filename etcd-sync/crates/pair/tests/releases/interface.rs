//! The names that programs rely on: commands, flags and their values, chart values, routes, metrics and JSON fields.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::{Daemon, run_program};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use serde_json::Value;

use crate::build::{Build, repository};
use crate::{guarded_scenario, scenario, short_help};

/// The routes of both programs, except the event stream.
const ROUTES: [&str; 10] = [
    "/",
    "/api/check",
    "/api/differences",
    "/api/state",
    "/assets/app.js",
    "/check?format=json",
    "/healthz",
    "/login",
    "/metrics",
    "/readyz",
];

/// Fields whose presence depends on timing.
const OPTIONAL_FIELDS: [&str; 2] = [".checkpoint.own", ".followedSinceMs"];

/// A build's public interface, with one line per command, flag, metric or other name.
#[derive(Debug, Default)]
pub struct Interface(BTreeSet<String>);

impl Interface {
    async fn of_current_build() -> Result<Interface> {
        let build = Build::current()?;
        let (plain, guarded) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let (mut interface, of_guarded) =
            tokio::try_join!(scenario::record(&build, plain.path()), guarded_scenario::record(&build, guarded.path()))?;
        interface.0.extend(of_guarded.0);
        interface.add_command(&build.synchronizer, "etcd-sync").await?;
        interface.add_command(&build.monitor, "etcd-sync-monitor").await?;
        let schema = std::fs::read(repository().join("charts/etcd-sync/values.schema.json"))?;
        interface.add_chart_values("", &serde_json::from_slice(&schema)?);
        Ok(interface)
    }

    /// The names that `other` lacks. The fields of an object do not count where `other` had null or an empty list in its place.
    fn missing_in<'a>(&'a self, other: &'a Interface) -> Vec<&'a String> {
        let has_parent = |line: &&String| {
            let Some((parent, _)) = line.rsplit_once('.').filter(|_| line.starts_with("json ")) else { return true };
            parent.ends_with(' ') || other.0.iter().any(|known| known.starts_with(&format!("{parent}.")))
        };
        let is_stable = |line: &&String| !OPTIONAL_FIELDS.iter().any(|field| line.ends_with(field));
        self.0.difference(&other.0).filter(has_parent).filter(is_stable).collect()
    }

    pub fn add_json(&mut self, source: &str, document: &Value) {
        self.add_fields(&format!("json {source} "), document);
    }

    pub async fn add_server(&mut self, program: &str, server: &Daemon) -> Result<()> {
        for route in ROUTES {
            let (status, body) = server.http(route).await?;
            if status == 404 {
                continue;
            }
            self.0.insert(format!("route {program} {route}"));
            if let Ok(document) = serde_json::from_str(&body) {
                self.add_json(route, &document);
            }
            for metric in body.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
                self.0.insert(format!("metric {program} {metric}"));
            }
        }
        Ok(())
    }

    /// Reads the help of a command and its subcommands. Flags of the program itself are listed once.
    async fn add_command(&mut self, program: &Path, name: &str) -> Result<()> {
        let args: Vec<String> = name.split(' ').skip(1).chain(["--help"]).map(str::to_owned).collect();
        let help = run_program(program, &args, &[], WAIT_TIMEOUT).await?.stdout;
        if !help.is_empty() {
            self.0.insert(format!("command {name}"));
        }
        let root = name.split(' ').next().unwrap_or(name);
        let is_short = short_help::has_topics(&help);
        if is_short {
            self.add_flags_of_short_help(program, name, &help).await?;
        }
        let (mut in_commands, mut flag) = (false, None);
        for line in help.lines().take_while(|line| *line != "Examples:") {
            let (text, indent) = (line.trim_start(), line.len() - line.trim_start().len());
            let mut words = text.split([' ', ',', '[', ':']);
            if indent == 0 {
                in_commands = line.ends_with(':') && line.to_lowercase().contains("commands");
            } else if in_commands && indent == 2 && !text.starts_with("help ") {
                Box::pin(self.add_command(program, &format!("{name} {}", words.next().unwrap_or_default()))).await?;
            } else if !is_short && indent <= 6 && text.starts_with('-') {
                for word in words.filter(|word| word.starts_with('-')).take(if indent == 2 { 2 } else { 1 }) {
                    flag = Some(word);
                    self.0.insert(format!("flag {name} {word}"));
                }
            } else if let (Some(flag), Some(value)) =
                (flag, text.strip_prefix("- ").and_then(|rest| rest.split(':').next()))
            {
                self.0.insert(format!("value {name} {flag} {value}"));
            }
        }
        if name == root {
            let own: BTreeSet<String> = self.0.iter().filter_map(|line| global_name(line, root, true)).collect();
            self.0.retain(|line| global_name(line, root, false).is_none_or(|flag| !own.contains(&flag)));
        }
        Ok(())
    }

    async fn add_flags_of_short_help(&mut self, program: &Path, name: &str, help: &str) -> Result<()> {
        // Without a command, the program takes the flags of `run`.
        let help = match name {
            "etcd-sync" => run_program(program, &["run".into(), "--help".into()], &[], WAIT_TIMEOUT).await?.stdout,
            _ => help.to_owned(),
        };
        for (flag, values) in short_help::flags(program, &help).await? {
            self.0.insert(format!("flag {name} {flag}"));
            self.0.extend(values.iter().map(|value| format!("value {name} {flag} {value}")));
        }
        Ok(())
    }

    fn add_chart_values(&mut self, path: &str, schema: &Value) {
        for (name, value) in schema["properties"].as_object().into_iter().flatten() {
            self.0.insert(format!("chart {path}.{name}"));
            self.add_chart_values(&format!("{path}.{name}"), value);
        }
    }

    fn add_fields(&mut self, path: &str, value: &Value) {
        match value {
            // Skip fields whose names are etcd keys, because they are data.
            Value::Object(fields) => {
                fields.iter().filter(|(name, _)| !name.starts_with('/')).for_each(|(name, value)| {
                    self.0.insert(format!("{path}.{name}"));
                    self.add_fields(&format!("{path}.{name}"), value);
                })
            }
            Value::Array(items) => items.iter().for_each(|item| self.add_fields(&format!("{path}[]"), item)),
            _ => {}
        }
    }
}

/// Extracts the flag and any value from an interface line. With `of_root`, only lines of the program `root` match;
/// otherwise only those of its subcommands.
fn global_name(line: &str, root: &str, of_root: bool) -> Option<String> {
    let (command, flag) = line.split_once(' ')?.1.split_once(" -")?;
    (command.split(' ').next() == Some(root) && (command == root) == of_root).then(|| flag.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn interface_matches_its_golden_file() -> Result<()> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interface.txt");
    let current = Interface::of_current_build().await?;
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, current.0.iter().map(|line| format!("{line}\n")).collect::<String>())?;
    }
    let golden = Interface(std::fs::read_to_string(&path)?.lines().map(str::to_owned).collect());
    let (gone, new) = (golden.missing_in(&current), current.missing_in(&golden));
    ensure!(
        gone.is_empty() && new.is_empty(),
        "gone: {gone:#?}\nnew: {new:#?}\nGive each name that is gone an upgrade step, and run this test with UPDATE_DOCS=1"
    );
    Ok(())
}
