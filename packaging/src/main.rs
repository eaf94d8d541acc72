//! Generates shell completions and man pages from the command line definitions, for `make packaging`.

use std::path::PathBuf;

use clap_complete::{Generator, Shell};

fn main() -> std::io::Result<()> {
    let folder = PathBuf::from(std::env::args_os().nth(1).unwrap_or_else(|| "target/packaging".into()));
    let completions = folder.join("completions");
    let pages = folder.join("man");
    std::fs::create_dir_all(&completions)?;
    std::fs::create_dir_all(&pages)?;
    let programs = [
        ("etcd-sync", etcd_sync::command_line()),
        ("etcd-sync-monitor", etcd_sync_monitor::command_line()),
        ("etcd-sync-catalog", etcd_sync_catalog::command_line()),
        ("etcd-sync-hub", etcd_sync_hub::command_line()),
        ("etcd-sync-agent", etcd_sync_agent::command_line()),
        ("kubectl-clusternet", kubectl_clusternet::command_line()),
    ];
    for (name, command) in programs {
        for shell in [Shell::Bash, Shell::Fish, Shell::Zsh] {
            let script = etcd_sync::completion_script(shell, name, &command);
            std::fs::write(completions.join(shell.file_name(name)), script)?;
        }
        clap_mangen::generate_to(command, &pages)?;
    }
    Ok(())
}
