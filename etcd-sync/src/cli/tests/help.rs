//! Tests of the help screens, flag aliases and shell completion.

use clap::Command;
use clap_complete::Shell;
use common_runtime::help::LINES;

use super::*;
use crate::cli::help::HELP;
use crate::fixture::assert_fits_terminal;

/// The most lines of a `--help`.
const LONG_LINES: usize = 90;

const INTERNAL: [&str; 4] = ["bootstrap", "sign", "before-uninstall", "console"];

fn help(command: &str, flag: &str) -> String {
    HELP.parse::<Cli>(&SOURCES, command.split(' ').chain([flag]), &env(&[])).unwrap_err().to_string()
}

/// The full name and the definition of every command.
fn all_commands() -> Vec<(String, Command)> {
    fn walk(name: String, command: &Command) -> Vec<(String, Command)> {
        let inner = command.get_subcommands().flat_map(|inner| walk(format!("{name} {}", inner.get_name()), inner));
        std::iter::once((name.clone(), command.clone())).chain(inner).collect()
    }
    walk("etcd-sync".to_owned(), &Cli::command())
}

#[test]
fn every_short_help_fits_one_screen() {
    for (name, _) in all_commands() {
        let text = help(&name, "-h");
        assert!(text.lines().count() <= LINES, "{} lines:\n{text}", text.lines().count());
        assert_fits_terminal(&text);
        assert!(text.contains(&format!("Usage: {name} ")) && text.contains("--help'"), "{text}");
    }
    let failover = help("etcd-sync failover", "-h");
    assert!(failover.contains("--silent-for DURATION") && failover.contains("-y, --yes"), "{failover}");
    assert!(!failover.contains("--dns-ttl") && !failover.contains("--primary-cacert"), "{failover}");
    assert!(help("etcd-sync dns switch", "-h").contains("--dns-ttl"));
}

#[test]
fn every_command_has_two_examples_that_parse() {
    let commands = all_commands();
    assert_eq!(HELP.pages.len(), commands.len());
    for (name, _) in commands {
        let text = help(&name, "-h");
        for (_, example) in HELP.page(&name).expect(&name).examples {
            assert!(example.starts_with(&name) && text.contains(example), "{text}");
            let words = example.split(' ').take_while(|word| *word != ">");
            Cli::command().try_get_matches_from(words).unwrap_or_else(|error| panic!("{example}: {error}"));
        }
    }
}

#[test]
fn every_long_help_has_its_own_flags_and_the_exit_codes_and_names_a_topic_for_each_other_flag() {
    for (name, command) in all_commands() {
        let text = help(&name, "--help");
        assert!(text.lines().count() <= LONG_LINES, "{} lines:\n{text}", text.lines().count());
        assert_fits_terminal(&text);
        let (_, pointer) = text.rsplit_once("\nMore flags").or(text.rsplit_once("\nHelp topics")).expect(&name);
        let topics = HELP.topics.iter().filter(|topic| pointer.contains(topic.name));
        let described: String = topics.map(|topic| help("etcd-sync help", topic.name)).chain([text.clone()]).collect();
        let program = Cli::command();
        let arguments = command.get_arguments().chain(program.get_arguments()).filter(|arg| !arg.is_hide_set());
        for flag in arguments.filter_map(|arg| arg.get_long()) {
            assert!(described.contains(&format!(" --{flag}")), "{name} lacks --{flag}");
        }
        let (_, codes) = text.split_once("\nExit codes:\n").expect(&name);
        let may_need_action =
            matches!(command.get_name(), "etcd-sync" | "failover" | "switchover" | "activate" | "undo");
        assert_eq!(codes.contains("\n  3  "), may_need_action, "{name}");
    }
    let words = help("etcd-sync failover", "--help").split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("Skip the confirmation. [command line only]") && !words.contains("ETCD_SYNC_YES"));
    assert_eq!(help("etcd-sync help", "failover"), help("etcd-sync failover", "--help"));
    let program = help("etcd-sync help", "settings");
    assert!(SOURCES.confirmations.iter().all(|flag| program.contains(&format!("--{flag}"))), "{program}");
}

#[test]
fn commands_are_grouped_and_internal_ones_are_hidden() {
    for flag in ["-h", "--help"] {
        let text = help("etcd-sync", flag);
        assert!(text.contains("\n\nDisaster recovery commands:\n  failover "), "{text}");
        for command in Cli::command().get_subcommands() {
            let name = command.get_name();
            let summary = command.get_about().unwrap().to_string();
            let lines = text.lines().filter(|line| line.starts_with(&format!("  {name} ")) && line.ends_with(&summary));
            assert_eq!(lines.count(), usize::from(!INTERNAL.contains(&name)), "{name}:\n{text}");
        }
    }
    assert!(matches!(invocation(&["console"], &env(&[])).unwrap().command, CommandConfig::Console));
}

#[test]
fn every_flag_takes_a_value_so_that_a_variable_can_set_it() {
    for (name, command) in all_commands() {
        assert!(command.get_arguments().all(|arg| arg.get_action().takes_values()), "{name}");
    }
    let revisions = invocation(&["revisions"], &env(&[("ETCD_SYNC_PREPARE", "true")])).unwrap().command;
    assert!(matches!(revisions, CommandConfig::Revisions(args) if args.prepare));
}

#[test]
fn y_is_short_for_yes() {
    for (name, command) in all_commands() {
        let mut yes = command.get_arguments().filter(|arg| arg.get_long() == Some("yes"));
        assert!(yes.all(|arg| arg.get_short() == Some('y')), "{name}");
    }
    let unlink = invocation(&["unlink", "-y", "old"], &env(&[])).unwrap().command;
    assert!(matches!(unlink, CommandConfig::Unlink(unlink) if unlink.confirm.yes && unlink.name == "old"));
}

#[test]
fn completion_offers_only_visible_commands() {
    for shell in [Shell::Bash, Shell::Elvish, Shell::Fish, Shell::PowerShell, Shell::Zsh] {
        let script = crate::completion_script(shell, "etcd-sync", &crate::command_line());
        assert!(script.contains("failover") && script.contains("primary-api-server"), "{shell}");
        assert!(!script.contains("before-uninstall"), "{shell}");
    }
}

#[test]
fn primary_api_aliases_work_as_flags_variables_and_file_keys() {
    let primary = |args: &[&str], environment: &[(&str, &str)]| {
        let server = config(args, &env(environment)).unwrap().api_servers.primary.unwrap();
        (server.url, server.token_file, server.cacert)
    };
    let expected = ("https://p:6443".to_owned(), Some("t".into()), Some("c".into()));
    let flags = ["run", "--primary-api-server=https://p:6443", "--primary-api-token-file=t", "--primary-api-cacert=c"];
    assert_eq!(primary(&flags, &[]), expected);
    let variables = [
        ("ETCD_SYNC_PRIMARY_API_SERVER", "p"),
        ("ETCD_SYNC_PRIMARY_API_TOKEN_FILE", "t"),
        ("ETCD_SYNC_PRIMARY_API_CACERT", "c"),
    ];
    assert_eq!(primary(&["run"], &variables), expected);
    let file = File::new("primary-api-vip: p\nactive-cluster-vip: p\nprimary-api-token-file: t\nprimary-api-cacert: c");
    assert_eq!(primary(&["run", &file.flag()], &[]), expected);
    // Flags override variables, and variables override the file, whichever alias each uses.
    let lower = File::new("active-cluster-vip: other");
    assert_eq!(primary(&["run", &lower.flag()], &variables), expected);
    assert_eq!(primary(&flags, &[("ETCD_SYNC_ACTIVE_CLUSTER_VIP", "other")]), expected);
    let bootstrap = invocation(&["bootstrap"], &env(&[("ETCD_SYNC_PRIMARY_API_TOKEN_SECRET", "s")])).unwrap().command;
    assert!(
        matches!(bootstrap, CommandConfig::Bootstrap(args) if args.active_cluster_token_secret.as_deref() == Some("s"))
    );
}

#[test]
fn conflicting_names_of_one_setting_are_refused() {
    let advice = "are two names for the same setting: omit one of them";
    assert_eq!(
        error(&["--primary-api-server=a", "run", "--active-cluster-vip", "b"], &env(&[])),
        format!("--active-cluster-vip and --primary-api-server {advice}")
    );
    assert_eq!(
        error(&["run"], &env(&[("ETCD_SYNC_ACTIVE_CLUSTER_VIP", "a"), ("ETCD_SYNC_PRIMARY_API_SERVER", "b")])),
        format!("ETCD_SYNC_ACTIVE_CLUSTER_VIP and ETCD_SYNC_PRIMARY_API_SERVER {advice}")
    );
    let file = File::new("active-cluster-cacert: a\nprimary-api-cacert: b");
    assert_eq!(
        error(&["run", &file.flag()], &env(&[])).replace(&file.path(), "FILE"),
        format!("FILE, key 'active-cluster-cacert' and FILE, key 'primary-api-cacert' {advice}")
    );
}
