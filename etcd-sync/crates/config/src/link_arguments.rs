//! Extracts the flags that select the link from a command line, so that suggested commands can include them.

use std::path::Path;

use clap::{Arg, Args, Command};
use common_runtime::config::Environment;

use crate::args::GlobalArgs;
use crate::environment::service_host;
use crate::host::CONFIG_VARIABLE;

const PUBLIC: [&str; 13] = [
    "config",
    "link",
    "follow-roles",
    "primary-endpoints",
    "standby-endpoints",
    "all-keys",
    "prefix",
    "plain-prefix",
    "rule",
    "exclude-namespace",
    "include-namespace",
    "live-volumes",
    "defer",
];

/// The flags of [`GlobalArgs`] in `command_line`, with their values.
pub fn all(command_line: impl IntoIterator<Item = String>) -> Vec<String> {
    select(command_line, |_| true)
}

/// The flags that select the clusters, the link and the scope. Users, credential files and proxies are omitted, because
/// unauthenticated HTTP clients see the result.
pub fn public(command_line: impl IntoIterator<Item = String>) -> Vec<String> {
    select(command_line, |flag| flag.get_long().is_some_and(|long| PUBLIC.contains(&long)))
}

/// Names a server's configuration file by its absolute path, because the reader's shell has neither the server's
/// directory nor its variables.
pub fn with_config_path(mut arguments: Vec<String>, environment: &Environment) -> Vec<String> {
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.into()).display().to_string();
    let flag = arguments.iter().position(|word| word.split('=').next() == Some("--config"));
    let variable =
        environment.get(CONFIG_VARIABLE).filter(|path| !path.is_empty() && service_host(environment).is_none());
    match flag.map_or(&mut [][..], |index| &mut arguments[index..]) {
        [flag, path, ..] if flag == "--config" => *path = absolute(Path::new(path)),
        [flag, ..] => *flag = format!("--config={}", absolute(Path::new(flag.trim_start_matches("--config=")))),
        [] => arguments.extend(variable.map(|path| format!("--config={}", absolute(Path::new(path))))),
    }
    arguments
}

fn select(command_line: impl IntoIterator<Item = String>, is_wanted: impl Fn(&Arg) -> bool) -> Vec<String> {
    let mut shared = GlobalArgs::augment_args(Command::new("shared").disable_help_flag(true));
    shared.build();
    let find = |word: &str| {
        let name = word.strip_prefix("--")?.split('=').next()?;
        let has_name = |flag: &&Arg| {
            flag.get_long().into_iter().chain(flag.get_all_aliases().into_iter().flatten()).any(|long| long == name)
        };
        shared.get_arguments().find(has_name).filter(|flag| is_wanted(flag))
    };
    let mut words = command_line.into_iter().take_while(|word| word != "--");
    let mut selected = Vec::new();
    while let Some(word) = words.next() {
        let Some(flag) = find(&word) else { continue };
        let value_follows = !word.contains('=') && flag.get_num_args().is_some_and(|range| range.min_values() > 0);
        selected.push(word);
        selected.extend(value_follows.then(|| words.next()).flatten());
    }
    selected
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn every_flag_on_the_public_allowlist_is_a_global_flag() {
        for name in PUBLIC {
            let flag = format!("--{name}=value");
            assert_eq!(public([flag.clone()]), [flag]);
        }
    }

    #[test]
    fn configuration_is_named_so_that_any_shell_finds_it() {
        let file = std::env::current_dir().unwrap().join("a.yaml").display().to_string();
        let environment = Environment::from([(CONFIG_VARIABLE.to_owned(), "/b.yaml".into())]);
        let named = |line| with_config_path(words(line), &environment);
        assert_eq!(named("--link=b --config a.yaml"), ["--link=b", "--config", &file]);
        assert_eq!(named("--config=a.yaml --link=b"), [format!("--config={file}").as_str(), "--link=b"]);
        assert_eq!(named("--link=b"), ["--link=b", "--config=/b.yaml"]);
        assert_eq!(with_config_path(words("--link=b"), &Environment::new()), ["--link=b"]);
    }

    #[test]
    fn link_arguments_keep_global_flags_and_drop_subcommand_flags() {
        let line = "etcd-sync --config a.yaml --all-keys failover --yes --accept dns --link=b -o json --primary-user u";
        assert_eq!(all(words(line)), words("--config a.yaml --all-keys --link=b --primary-user u"));
        assert_eq!(public(words(line)), words("--config a.yaml --all-keys --link=b"));
        assert!(all(words("etcd-sync restore -- --link=file")).is_empty());
    }
}
