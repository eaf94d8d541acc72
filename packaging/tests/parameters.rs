//! Generates docs/reference/*parameters.md from the command lines. `UPDATE_DOCS=1` updates the pages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::PathBuf;

use clap::builder::StyledStr;
use clap::{Arg, Command};
use common_runtime::config::file_keys;
use etcd_sync_config::{FILE_KEYS, SOURCES};

/// Headings of the flags that several commands share. The page lists each of these groups once.
const SHARED: [&str; 5] = ["Plan and confirmation", "Switchover and failover", "Preflight", "DNS", "Restarts"];

const HEAD: &str = "\
# Parameters

This page lists every command and flag of the synchronizer and the monitor. The [catalog](catalog-parameters.md) and the
[fleet](fleet-parameters.md) have their own pages. All are generated from the code; to update them, run
`UPDATE_DOCS=1 scripts/suite -E 'package(etcd-sync-packaging)'`. On the command line, `-h` shows a summary and `--help`
shows everything.

## Flags, variables and the configuration file

A setting comes from the first of these that has it:

1. The command line: `--primary-endpoints=https://10.0.0.1:2379`.
2. An environment variable: `ETCD_SYNC_` and the flag in upper case, such as `ETCD_SYNC_PRIMARY_ENDPOINTS`. An empty
   variable counts as not set. A list that cannot be written with commas takes one entry per line. An unknown
   `ETCD_SYNC_…` variable is an error for the commands that copy keys (`run`, `rejoin`, `discard`, `repair`, `rewind restore`, the chart's
   hook and the catalog's feeds), and a warning for the others.
3. The YAML file of `--config`. Each key is a flag without the leading dashes:
   `primary-endpoints: [https://10.0.0.1:2379]`. One file serves the synchronizer, the monitor and the catalog. Keys of other commands
   are ignored, a key without a value is not set, and an unknown key is an error. The commands of a failover only warn of it:
   `status`, `failover`, `undo`, `journal`, `activate`, `dns` and `restart-services`.
4. The default.

Flags that confirm a plan work only on the command line, so that a shared file cannot confirm every plan. In a variable
or in the file they are ignored with a warning:
{confirmations}.
Arguments such as `FILE` also work only on the command line, and `--config` has no key in the file.

The `--primary-api-*` and `--active-cluster-*` names are equivalent as flags, variables and keys. It is an error to
use two names of one setting on the command line, or to give them different values in the environment or in the file.

A `BOOL` flag is turned on with `--flag` and off with `--flag=false`. It is off unless its description names a default.
Durations are written as `90s`, `5m` or `1h30m`.
In sizes, `8G`, `8Gi`, `8GB` and `8GiB` all mean the same power of 1024.

On a terminal, status words such as pass, warn and FAIL are coloured. Set `NO_COLOR=1` or `TERM=dumb` to turn this off.

[Limits](../planning/limits.md#input-limits) has the accepted encodings and sizes of files.
";

const CATALOG_HEAD: &str = "\
# Catalog parameters

This generated page lists every command and flag of `etcd-sync-catalog`. Flags can also come from
[variables and the configuration file](parameters.md#flags-variables-and-the-configuration-file), which the catalog can
share with the synchronizer. The `--help` of each command has examples and its exit codes.
";

const FLEET_HEAD: &str = "\
# Fleet parameters

This generated page lists every command and flag of `etcd-sync-hub` and `etcd-sync-agent`. Flags can also come from
[variables and a configuration file](parameters.md#flags-variables-and-the-configuration-file). Each program needs its own
file, and `--key` works only on the command line. The `--help` of each command has examples and its exit codes.
";

#[test]
fn generated_parameter_pages_are_up_to_date() {
    let (main, listed) = page();
    let catalog = catalog_page(listed);
    for (name, page) in
        [("parameters.md", main), ("catalog-parameters.md", catalog), ("fleet-parameters.md", fleet_page())]
    {
        let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(name);
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(&path, &page).unwrap();
        }
        assert!(
            std::fs::read_to_string(path).unwrap_or_default() == page,
            "UPDATE_DOCS=1 regenerates docs/reference/{name}"
        );
    }
}

#[test]
fn catalog_parameter_reference_documents_every_visible_flag() {
    let (page, cli) = (catalog_page(page().1), etcd_sync_catalog::command_line());
    let args = cli.get_subcommands().chain([&cli]).flat_map(Command::get_arguments);
    for flag in args.filter(|arg| !arg.is_hide_set()).filter_map(Arg::get_long) {
        assert!(page.contains(&format!("--{flag} ")) || page.contains(&format!("`--{flag}`")), "--{flag}");
    }
    assert!(page.contains("As in [Primary etcd](parameters.md#primary-etcd): `--primary-endpoints`"));
    for flag in ["--peer-apiserver", "--secure-port", "--database"] {
        assert_eq!(page.matches(&format!("\n| `{flag} ")).count(), 1, "{flag}");
    }
}

#[test]
fn shared_config_file_accepts_the_keys_of_all_programs() {
    let programs = [etcd_sync::command_line(), etcd_sync_monitor::command_line(), etcd_sync_catalog::command_line()];
    let keys: BTreeSet<&str> = programs.iter().flat_map(file_keys).collect();
    assert_eq!(FILE_KEYS, Vec::from_iter(keys), "update etcd-sync/crates/config/src/file_keys.rs");
}

#[test]
fn each_shared_flag_group_is_documented_once() {
    let (page, _) = page();
    for flag in
        ["--primary-endpoints", "-y, --yes", "--accept", "--max-lag", "--domain", "--restart-labels", "--brake-keys"]
    {
        assert_eq!(page.matches(&format!("\n| `{flag} ")).count(), 1, "{flag}");
    }
}

/// The rows that are already printed, each with a link to its section.
#[derive(Default)]
struct Listed {
    links: BTreeMap<String, String>,
}

impl Listed {
    /// The table of the section `heading`. Flags whose rows are already printed are only named, with a link.
    fn table(&mut self, heading: &str, rows: &str) -> String {
        let mut own = String::new();
        let mut elsewhere: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for row in rows.lines() {
            if let (Some(link), Some(flag)) = (self.links.get(row).cloned(), long_flag(row)) {
                elsewhere.entry(link).or_default().push(format!("`{flag}`"));
            } else {
                self.links.insert(row.to_owned(), section_link(heading, heading));
                let _ = writeln!(own, "{row}");
            }
        }
        let mut text = if own.is_empty() { own } else { format!("\n| Flag | Description |\n|---|---|\n{own}") };
        for (link, flags) in elsewhere {
            let _ = writeln!(text, "\nAs in {link}: {}.", flags.join(", "));
        }
        text
    }

    /// A heading with its table.
    fn group(&mut self, heading: &str, rows: &str) -> String {
        format!("\n### {heading}\n{}", self.table(heading, rows))
    }
}

/// The long name of a row's flag. `None` for a positional argument.
fn long_flag(row: &str) -> Option<&str> {
    row.split('`').nth(1)?.split(' ').find(|word| word.starts_with("--"))
}

/// The page of the synchronizer and the monitor, and the rows on it.
fn page() -> (String, Listed) {
    let (cli, monitor) = (etcd_sync::command_line(), etcd_sync_monitor::command_line());
    let confirmations: Vec<String> = SOURCES.confirmations.iter().map(|flag| format!("`--{flag}`")).collect();
    let mut page = HEAD.replace("{confirmations}", &confirmations.join(", "));
    page += &format!("\n## Exit codes\n{}", exit_codes(&cli));

    let mut shared = BTreeMap::new();
    let mut listed = Listed::default();
    page += "\n## Commands\n\nThe Helm chart also runs internal commands, which are not listed here: ";
    let (internal, commands): (Vec<&Command>, Vec<&Command>) = cli.get_subcommands().partition(|c| c.is_hide_set());
    page += &internal.iter().map(|command| format!("`{}`", command.get_name())).collect::<Vec<_>>().join(", ");
    page += ".\nEach has a `--help`.\n";
    for command in commands {
        page += &section(&format!("etcd-sync {}", command.get_name()), command, &mut shared, &mut listed);
    }
    page += &section("etcd-sync-monitor", &monitor, &mut shared, &mut listed);

    page += "\n## Shared flags\n";
    for heading in SHARED {
        page += &listed.group(&format!("{heading} flags"), &shared[heading]);
    }
    page += "\n## Global flags\n\nEvery command accepts these flags. So does `etcd-sync-monitor`, except for `--by`.\n";
    for (heading, rows) in groups(cli.get_arguments().filter(|arg| arg.is_global_set())) {
        page += &listed.group(heading, &rows);
    }
    (page, listed)
}

/// The catalog's page. `listed` has the rows of the synchronizer's page, to which this one links.
fn catalog_page(mut listed: Listed) -> String {
    for link in listed.links.values_mut() {
        *link = link.replace("](#", "](parameters.md#");
    }
    let cli = etcd_sync_catalog::command_line();
    let commands: Vec<_> = cli.get_subcommands().map(|command| (command, groups(command.get_arguments()))).collect();
    // A group is listed once if several commands have exactly the same rows under its heading.
    let is_shared = |group: &(&str, String)| {
        group.0 != "General" && commands.iter().filter(|(_, groups)| groups.contains(group)).count() > 1
    };
    let mut shared: Vec<&(&str, String)> = Vec::new();
    let mut page = format!("{CATALOG_HEAD}\n## Commands\n");
    for (command, groups) in &commands {
        let (mut own, mut links) = (String::new(), Vec::new());
        for group in groups {
            if is_shared(group) && !shared.iter().any(|known| known.0 == group.0) {
                shared.push(group);
            }
            if shared.contains(&group) { links.push(shared_link(group.0)) } else { own += &group.1 }
        }
        page += &command_text(&format!("etcd-sync-catalog {}", command.get_name()), command, &own, &links, &mut listed);
    }
    page += "\n## Shared flags\n";
    for (heading, rows) in shared {
        page += &listed.group(&format!("{heading} flags"), rows);
    }
    page += "\n## Global flags\n\nEvery command accepts these flags.\n";
    for (heading, rows) in groups(cli.get_arguments()) {
        page += &listed.group(heading, &rows);
    }
    page
}

fn fleet_page() -> String {
    let (hub, agent) = (etcd_sync_hub::command_line(), etcd_sync_agent::command_line());
    let rows =
        |command: &Command| groups(command.get_arguments()).into_iter().map(|(_, rows)| rows).collect::<String>();
    let mut listed = Listed::default();
    let mut page = format!("{FLEET_HEAD}\n## Hub\n\nEvery command of the hub accepts these flags.\n");
    page += &listed.table("Hub", &rows(&hub));
    for command in hub.get_subcommands() {
        page +=
            &command_text(&format!("etcd-sync-hub {}", command.get_name()), command, &rows(command), &[], &mut listed);
    }
    page += &format!("\n## Agent\n{}", command_text("etcd-sync-agent", &agent, &rows(&agent), &[], &mut listed));
    page += "\n## Plugin\n\nThe plugin reads its flags only from the command line, and passes all others to kubectl.\n";
    let plugin = kubectl_clusternet::command_line();
    page + &command_text("kubectl clusternet", &plugin, &rows(&plugin), &[], &mut listed)
}

/// The section of a command, or those of its subcommands. The rows of shared groups go to `shared`.
fn section<'a>(
    name: &str,
    command: &'a Command,
    shared: &mut BTreeMap<&'a str, String>,
    listed: &mut Listed,
) -> String {
    if command.has_subcommands() {
        let inner = command.get_subcommands();
        return inner.map(|inner| section(&format!("{name} {}", inner.get_name()), inner, shared, listed)).collect();
    }
    let (mut own, mut links) = (String::new(), Vec::new());
    for (heading, rows) in groups(command.get_arguments().filter(|arg| !arg.is_global_set())) {
        if SHARED.contains(&heading) {
            assert_eq!(
                *shared.entry(heading).or_insert_with(|| rows.clone()),
                rows,
                "{name} has other {heading} flags"
            );
            links.push(shared_link(heading));
        } else {
            own += &rows;
        }
    }
    command_text(name, command, &own, &links, listed)
}

fn shared_link(heading: &str) -> String {
    section_link(heading, &format!("{heading} flags"))
}

fn section_link(text: &str, heading: &str) -> String {
    format!("[{text}](#{})", heading.to_lowercase().replace('`', "").replace(' ', "-"))
}

/// A command's description, its own rows, and the links to its shared groups.
fn command_text(name: &str, command: &Command, own: &str, links: &[String], listed: &mut Listed) -> String {
    let mut text = format!("\n### `{name}`\n\n{}\n", sentences(command.get_long_about().or(command.get_about())));
    text += &listed.table(&format!("`{name}`"), own);
    if !links.is_empty() {
        text += &format!("\nShared flags: {}.\n", links.join(", "));
    }
    text
}

/// The table of exit codes, from the long help.
fn exit_codes(command: &Command) -> String {
    let help = command.get_after_long_help().unwrap().to_string();
    let codes = help.split_once("Exit codes:\n").unwrap().1.split("\n\n").next().unwrap().replace("\n     ", " ");
    let rows: String = codes.lines().map(|line| format!("| {} |\n", line.trim().replacen("  ", " | ", 1))).collect();
    format!("\n| Code | Meaning |\n|---|---|\n{rows}\nThe `--help` of each command explains its own exit codes.\n")
}

/// A help text on one line, with a full stop.
fn sentences(help: Option<&StyledStr>) -> String {
    let help = help.map(ToString::to_string).unwrap_or_default();
    format!("{}.", help.split_whitespace().collect::<Vec<_>>().join(" ").trim_end_matches('.'))
}

/// The rows under each heading, in the order of the help.
fn groups<'a>(args: impl Iterator<Item = &'a Arg>) -> Vec<(&'a str, String)> {
    let mut groups: Vec<(&str, String)> = Vec::new();
    for arg in args.filter(|arg| !arg.is_hide_set()) {
        let heading = arg.get_help_heading().unwrap_or("General");
        match groups.iter_mut().find(|(known, _)| *known == heading) {
            Some((_, rows)) => *rows += &row(arg),
            None => groups.push((heading, row(arg))),
        }
    }
    groups
}

fn row(arg: &Arg) -> String {
    let value = &arg.get_value_names().expect("every argument names its value")[0];
    let short = arg.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
    let name = arg.get_long().map_or_else(|| value.to_string(), |long| format!("{short}--{long} {value}"));
    let mut defaults: Vec<String> =
        arg.get_default_values().iter().map(|value| format!("`{}`", value.display())).collect();
    // An empty default needs no mention, and the introduction says that a boolean is off.
    let implied = if name.ends_with(" BOOL") { "`false`" } else { "``" };
    defaults.retain(|default| default.as_str() != implied);
    let mut description = sentences(arg.get_long_help().or(arg.get_help()));
    // The values of a boolean have no help, and need no mention.
    let possible = arg.get_possible_values();
    let values = possible.iter().filter(|value| value.get_help().is_some());
    let values: Vec<String> = values.map(|value| format!("`{}`", value.get_name())).collect();
    let aliases = arg.get_visible_aliases().unwrap_or_default();
    let aliases: Vec<String> = aliases.iter().map(|alias| format!("`--{alias}`")).collect();
    for (label, list) in [("Values", values), ("Also named", aliases), ("Default", defaults)] {
        if !list.is_empty() {
            let _ = write!(description, " {label}: {}.", list.join(", "));
        }
    }
    let cells = [format!("`{name}`"), description];
    format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
}
