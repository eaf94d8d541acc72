//! Reads the flags from a help text that leaves the shared ones to help topics.

use std::path::Path;

use anyhow::Result;
use etcd_sync_harness::daemon::run_program;
use etcd_sync_harness::exact::WAIT_TIMEOUT;

/// Whether a help text has this form.
pub fn has_topics(help: &str) -> bool {
    help.contains("help TOPIC'")
}

/// Returns each flag of a command, with the values that it lists. `help` is the command's own text.
pub async fn flags(program: &Path, help: &str) -> Result<Vec<(String, Vec<String>)>> {
    let mut text = help.split("\nExamples:").next().unwrap_or_default().to_owned();
    let topics = help.split_once("help TOPIC': ").map_or("", |(_, topics)| topics);
    for topic in topics.split([',', '.']).map(str::trim).filter(|topic| !topic.is_empty()) {
        text += &run_program(program, &["help".to_owned(), topic.to_owned()], &[], WAIT_TIMEOUT).await?.stdout;
    }
    let mut flags = Vec::new();
    for entry in text.replace("\n      ", " ").lines().filter(|line| line.starts_with("  -")) {
        let listed = entry.split_once("One of: ").and_then(|(_, rest)| rest.split('.').next());
        let values: Vec<String> = listed.into_iter().flat_map(|listed| listed.split(", ")).map(str::to_owned).collect();
        for name in entry
            .trim_start()
            .split([' ', ','])
            .filter(|word| !word.is_empty())
            .take_while(|word| word.starts_with('-'))
        {
            flags.push((name.to_owned(), if name.starts_with("--") { values.clone() } else { Vec::new() }));
        }
    }
    Ok(flags)
}
