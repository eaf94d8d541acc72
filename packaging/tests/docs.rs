//! Checks the manual: links have targets, commands use existing flags, and every shell block is tested or marked.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Command;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the path and the text of every page.
fn pages() -> Result<Vec<(PathBuf, String)>> {
    let mut pages = Vec::new();
    let mut folders = Vec::from(["", "docs", "charts", "fuzz"].map(|name| root().join(name)));
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder)? {
            let path = entry?.path();
            if path.is_dir() && path.starts_with(root().join("docs")) {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                let text = std::fs::read_to_string(&path)?;
                pages.push((path, text));
            }
        }
    }
    ensure!(pages.len() > 30, "only {} pages are found", pages.len());
    Ok(pages)
}

/// Splits a page into the code blocks of one language and the prose.
fn blocks(text: &str, language: &str) -> (Vec<String>, String) {
    let (mut blocks, mut rest, mut inside): (Vec<String>, String, Option<bool>) = (Vec::new(), String::new(), None);
    for line in text.lines() {
        match (line.trim_start().strip_prefix("```"), inside) {
            (Some(_), Some(_)) => inside = None,
            (Some(name), None) => {
                inside = Some(name == language);
                if name == language {
                    blocks.push(String::new());
                }
            }
            (None, Some(true)) => {
                if let Some(block) = blocks.last_mut() {
                    block.push_str(line.trim_start());
                    block.push('\n');
                }
            }
            (None, Some(false)) => {}
            (None, None) => {
                rest.push_str(line);
                rest.push('\n');
            }
        }
    }
    (blocks, rest)
}

/// Converts a heading to its anchor, as GitHub does.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().to_lowercase();
    let kept = kept.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// Returns the headings of a page, without their `#` signs.
fn headings(page: &Path) -> Result<Vec<String>> {
    let (_, prose) = blocks(&std::fs::read_to_string(page)?, "none");
    let lines = prose.lines().filter(|line| line.starts_with('#'));
    Ok(lines.map(|line| line.trim_start_matches('#').trim().to_owned()).collect())
}

/// Checks that a `FILE`, `FILE#anchor` or `#anchor` link on this page has a target.
fn has_target(page: &Path, link: &str) -> Result<bool> {
    let (file, wanted) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    Ok(target.exists() && (wanted.is_empty() || headings(&target)?.iter().any(|heading| anchor(heading) == wanted)))
}

#[test]
fn links_between_pages_have_targets() -> Result<()> {
    let mut broken = Vec::new();
    for (page, text) in pages()? {
        let (_, prose) = blocks(&text, "none");
        for link in prose.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(link, _)| link) {
            if !link.contains("://") && !has_target(&page, link)? {
                broken.push(format!("{}: {link}", page.strip_prefix(root())?.display()));
            }
        }
    }
    ensure!(broken.is_empty(), "these lead nowhere:\n{}", broken.join("\n"));
    Ok(())
}

/// Returns the path and the text of every text file below these paths, except pages, recordings and dependencies.
fn files(paths: &[&str]) -> Result<Vec<(PathBuf, String)>> {
    let mut files = Vec::new();
    let mut pending: Vec<PathBuf> = paths.iter().map(|path| root().join(path)).collect();
    while let Some(path) = pending.pop() {
        if ["testdata", "node_modules", "target"].iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            for entry in std::fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
        } else if path.extension().is_none_or(|extension| extension != "md")
            && let Ok(text) = String::from_utf8(std::fs::read(&path).with_context(|| path.display().to_string())?)
        {
            files.push((path, text));
        }
    }
    Ok(files)
}

/// Returns the text of every Rust file below these paths.
fn rust_sources(paths: &[&str]) -> Result<Vec<String>> {
    let is_rust = |path: &Path| path.extension().is_some_and(|extension| extension == "rs");
    Ok(files(paths)?.into_iter().filter(|(path, _)| is_rust(path)).map(|(_, text)| text).collect())
}

/// Directories with the programs and their tests.
const CODE: [&str; 8] = ["catalog", "common", "etcd-sync", "fleet", "monitor", "packaging", "tests", "benches"];

/// Finds the links to the manual in a line of source. Returns each link and the text after it.
fn manual_links(line: &str) -> impl Iterator<Item = (&str, &str)> {
    line.match_indices("docs/").filter_map(|(start, _)| {
        let in_url = line[..start].rsplit(char::is_whitespace).next()?.contains("://");
        let rest = &line[start..];
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"/#-_.".contains(c)).unwrap_or(rest.len());
        let link = rest[..end].trim_end_matches('.');
        (!in_url && link.contains(".md")).then(|| (link, &rest[link.len()..]))
    })
}

#[test]
fn links_in_sources_and_charts_have_targets() -> Result<()> {
    let others = ["charts", "scripts", ".ci", ".github", "Makefile", "Dockerfile"];
    let (mut broken, mut seen) = (Vec::new(), 0);
    for (path, text) in files(&[&CODE[..], &others].concat())? {
        for (link, rest) in text.lines().flat_map(manual_links) {
            seen += 1;
            let mut found = has_target(&root().join("README.md"), link)?;
            // Messages name a heading after a comma, as in "docs/runbook.md, Failover".
            if found && let Some(title) = rest.strip_prefix(", ").filter(|rest| rest.starts_with(char::is_uppercase)) {
                // The source may continue the message on its next line.
                let title = title.trim_end_matches([' ', '\\']);
                let matches = |heading: &String| title.starts_with(heading) || heading.starts_with(title);
                found = headings(&root().join(link))?.iter().any(matches);
            }
            if !found {
                broken.push(format!("{}: {link}{rest}", path.strip_prefix(root())?.display()));
            }
        }
    }
    ensure!(broken.is_empty(), "these name a missing page or heading:\n{}", broken.join("\n"));
    ensure!(seen > 50, "only {seen} links were found: the sources are not read");
    Ok(())
}

/// Collects the flags of a command and its subcommands, by full command name.
fn flags(command: &Command, name: &str, all: &mut BTreeMap<String, BTreeSet<String>>) {
    let own = command
        .get_arguments()
        .flat_map(|arg| arg.get_long_and_visible_aliases().unwrap_or_default())
        .map(str::to_owned);
    let mut own: BTreeSet<String> = own.collect();
    own.extend(["help".to_owned(), "version".to_owned()]);
    for inner in command.get_subcommands() {
        flags(inner, &format!("{name} {}", inner.get_name()), all);
    }
    all.insert(name.to_owned(), own);
}

#[test]
fn documented_commands_use_existing_flags() -> Result<()> {
    let mut all = BTreeMap::new();
    for mut program in [
        etcd_sync::command_line(),
        etcd_sync_monitor::command_line(),
        etcd_sync_catalog::command_line(),
        etcd_sync_hub::command_line(),
        etcd_sync_agent::command_line(),
    ] {
        program.build();
        flags(&program, program.get_name(), &mut all);
    }
    for component in ["apiserver", "clustersynchro-manager", "controller-manager"] {
        all.insert(format!("./bin/{component}"), all[&format!("etcd-sync-catalog {component}")].clone());
    }
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for (page, text) in pages()? {
        for block in blocks(&text, "sh").0 {
            for line in block.replace("\\\n", " ").lines() {
                let line = line.split(" #").next().unwrap_or_default();
                let words: Vec<&str> = line.split_whitespace().collect();
                let is_program = |at: usize| all.contains_key(words[at]);
                let begins = |at: usize| at == 0 || matches!(words[at - 1], "&&" | "|" | ";" | "--" | "sudo");
                let Some(at) = (0..words.len()).find(|at| is_program(*at) && begins(*at)) else { continue };
                let mut name = words[at].to_owned();
                let mut shown = Vec::new();
                for word in &words[at + 1..] {
                    let longer = format!("{name} {word}");
                    match word.strip_prefix("--") {
                        Some(flag) => shown.push(flag.split('=').next().unwrap_or_default().to_owned()),
                        None if shown.is_empty() && all.contains_key(&longer) => name = longer,
                        None => {}
                    }
                }
                seen += shown.len();
                let known_flags = all.get(&name).with_context(|| name.clone())?;
                let unknown = shown.iter().filter(|flag| !flag.is_empty() && !known_flags.contains(*flag));
                wrong.extend(unknown.map(|flag| format!("{}: {name} has no --{flag}", page.display())));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    ensure!(seen > 20, "only {seen} flags were seen: the blocks are not read");
    Ok(())
}

/// Returns the text of a line that is one HTML comment.
fn marker(line: &str) -> Option<&str> {
    line.trim().strip_prefix("<!-- ")?.strip_suffix(" -->")
}

#[test]
fn run_and_tested_by_markers_in_docs_name_existing_tests() -> Result<()> {
    let (integration, all) = (rust_sources(&["tests/integration/tests"])?.concat(), rust_sources(&CODE)?.concat());
    let (mut wrong, mut runs) = (Vec::new(), 0);
    for (page, text) in pages()? {
        for marker in text.lines().filter_map(marker) {
            let exists = match marker.split_once(": ") {
                Some(("run", name)) => {
                    runs += 1;
                    integration.contains(&format!("{name:?}"))
                }
                Some(("tested by", script)) if script.contains('/') => root().join(script).is_file(),
                Some(("tested by", function)) => all.contains(&format!("fn {function}(")),
                _ => true,
            };
            if !exists {
                wrong.push(format!("{}: {marker}", page.strip_prefix(root())?.display()));
            }
        }
    }
    ensure!(wrong.is_empty(), "these markers name no test:\n{}", wrong.join("\n"));
    ensure!(runs >= 3, "the markers are not read");
    Ok(())
}

/// Returns the line numbers of the shell blocks that have no marker and are not generated.
fn unmarked_blocks(text: &str) -> Vec<usize> {
    let (mut unmarked, mut generated, mut marked) = (Vec::new(), false, false);
    for (index, line) in text.lines().enumerate() {
        if matches!(line.trim(), "```sh" | "```bash" | "```shell") && !generated && !marked {
            unmarked.push(index + 1);
        }
        let marker = marker(line).unwrap_or_default();
        generated = marker.starts_with("generated") || (generated && !marker.starts_with("end of "));
        marked = marker == "untested" || marker.starts_with("run: ") || marker.starts_with("tested by: ");
    }
    unmarked
}

#[test]
fn every_shell_block_is_tested_or_marked_as_untested() -> Result<()> {
    // Self-test: a marker exempts only the next block, and a generated section only its own blocks.
    let sample = "<!-- untested -->\n```sh\n```\n```sh\n```\n\
                  <!-- generated -->\n```sh\n```\n<!-- end of it -->\n```sh\n";
    assert_eq!(unmarked_blocks(sample), [4, 10]);

    let mut unmarked = Vec::new();
    for (page, text) in pages()?.iter().filter(|(page, _)| !page.to_string_lossy().ends_with("parameters.md")) {
        let page = page.strip_prefix(root())?.display();
        unmarked.extend(unmarked_blocks(text).iter().map(|line| format!("{page}:{line}")));
    }
    ensure!(unmarked.is_empty(), "these blocks need a marker (see CONTRIBUTING.md):\n{}", unmarked.join("\n"));
    Ok(())
}

/// Pages whose commands switch the roles, recover data, or prepare for that.
const RECOVERY_PAGES: [&str; 9] = [
    "README.md",
    "docs/dns.md",
    "docs/manual-steps.md",
    "docs/prepare.md",
    "docs/reference/recovery.md",
    "docs/rewind.md",
    "docs/runbook.md",
    "docs/switchover.md",
    "docs/way-back.md",
];

#[test]
fn recovery_pages_have_no_untested_block() -> Result<()> {
    for page in RECOVERY_PAGES {
        ensure!(
            !std::fs::read_to_string(root().join(page))?.contains("<!-- untested -->"),
            "{page} has an untested block"
        );
    }
    Ok(())
}

/// Whether the text contains the phrase, followed by a word boundary.
fn contains_phrase(text: &str, phrase: &str) -> bool {
    let ends = |at: usize| !text[at..].starts_with(|next: char| next.is_alphanumeric() || next == '_');
    text.match_indices(phrase).any(|(at, _)| ends(at + phrase.len()))
}

/// Checks that a source defines this item. If the owner is a type, the source must also implement it.
fn defines(source: &str, owner: &str, name: &str) -> bool {
    let keywords = ["fn", "struct", "enum", "trait", "const", "type", "mod"];
    let is_type = owner.starts_with(|first: char| first.is_uppercase());
    let follows_any =
        |words: &[&str], item: &str| words.iter().any(|word| contains_phrase(source, &format!("{word} {item}")));
    // Most sources lack the name, and this search is much faster than the others.
    source.contains(name)
        && follows_any(&keywords, name)
        && (!is_type || follows_any(&["impl", "impl<'a>", "impl<T>", "for"], owner))
}

#[test]
fn architecture_page_names_existing_paths_and_items() -> Result<()> {
    let text = std::fs::read_to_string(root().join("docs/development/architecture.md"))?;
    let is_path = |word: &str| {
        let is_path_char = |c: char| c.is_ascii_alphanumeric() || "_-./".contains(c);
        word.chars().all(is_path_char)
            && !word.starts_with('/')
            && word != "I/O"
            && (word.contains('/') || word.ends_with(".rs"))
    };
    let (mut paths, mut names, mut wrong) = (0, 0, Vec::new());
    let sources = rust_sources(&CODE)?;
    for line in text.lines() {
        // Backquotes and punctuation separate the names.
        let words: Vec<&str> = line.split(|c: char| c.is_whitespace() || "`(),;".contains(c)).collect();
        let bases: Vec<&str> =
            words.iter().copied().filter(|word| is_path(word) && root().join(word).exists()).collect();
        for word in words {
            if is_path(word) && !word.ends_with(".md") {
                paths += 1;
                // A path may be relative to another path on the same line.
                let below = bases.iter().any(|base| root().join(base).join(word).exists());
                let exists_as_sibling = bases.iter().any(|base| root().join(base).with_file_name(word).exists());
                if !(root().join(word).exists() || below || exists_as_sibling) {
                    wrong.push(format!("there is no {word}"));
                }
            } else if let Some((owner, name)) = word.rsplit_once("::")
                && !name.is_empty()
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
            {
                names += 1;
                if !sources.iter().any(|source| defines(source, owner, name)) {
                    wrong.push(format!("nothing is called {word}"));
                }
            }
        }
    }
    ensure!(wrong.is_empty(), "docs/development/architecture.md:\n{}", wrong.join("\n"));
    ensure!(paths > 60 && names > 60, "only {paths} paths and {names} names are found: the page is not read");
    Ok(())
}
