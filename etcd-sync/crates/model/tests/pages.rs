//! Checks that the generated tables in docs/ match the code.

use std::path::PathBuf;

use etcd_sync_core::scope::EXCLUDED_NAMESPACES;
use etcd_sync_core::scope::policy::{ADD_ON, Line};
use etcd_sync_core::scope::profiles::local_lines;
use etcd_sync_model::compare::conflicts::Kind;

const BEGIN: &str = "<!-- generated, do not edit -->\n";
const END: &str = "<!-- end of what is generated -->\n";

/// If this variable is set, the tests rewrite the tables instead of comparing them.
const UPDATE: &str = "UPDATE_DOCS";

/// Checks both tables in one test, because two tests would overwrite each other's update of the page.
#[test]
fn scope_docs_list_the_policy_and_every_conflict_kind() {
    let lines: Vec<_> = local_lines(&[]).into_iter().filter(|line| line.reason != ADD_ON).collect();
    assert_shows("The cluster-local policy", "core/src/scope/profiles.yaml", &policy_table(&lines));
    assert_shows("Conflicts", "compare/src/conflicts/kind.rs", &conflict_table());
}

#[test]
fn the_scope_page_names_the_excluded_namespaces() {
    let page = std::fs::read_to_string(scope_page().with_file_name("../scope.md")).unwrap();
    for namespace in EXCLUDED_NAMESPACES {
        assert!(page.contains(&format!("`{namespace}`")), "docs/scope.md does not name {namespace}");
    }
}

fn scope_page() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/scope.md")
}

/// Compares the generated block below `heading` with `table`, or replaces it.
fn assert_shows(heading: &str, source: &str, table: &str) {
    let text = std::fs::read_to_string(scope_page()).unwrap();
    let (head, section) = text.split_at(text.find(&format!("\n## {heading}\n")).expect("the heading of the table"));
    let (before, rest) = section.split_once(BEGIN).expect("the mark where the table begins");
    let (shown, after) = rest.split_once(END).expect("the mark where the table ends");
    if std::env::var_os(UPDATE).is_some() {
        return std::fs::write(scope_page(), format!("{head}{before}{BEGIN}{table}{END}{after}")).unwrap();
    }
    assert!(
        shown == table,
        "docs/reference/scope.md does not show {source}. Write it again with: \
         {UPDATE}=1 cargo test -p etcd-sync-model --test pages\nIt should be:\n{table}"
    );
}

/// Merges adjacent lines with the same reason and explanation into one row.
fn policy_table(lines: &[Line]) -> String {
    let rows = lines.chunk_by(|a, b| a.reason == b.reason && a.why == b.why).map(|lines| {
        let patterns: Vec<String> = lines.iter().map(|line| format!("`{}`", line.pattern)).collect();
        format!("| {} | {} | {} |\n", patterns.join("<br>"), lines[0].reason, lines[0].why)
    });
    format!("| Keys after the Kubernetes prefix | Reason | Explanation |\n|---|---|---|\n{}", rows.collect::<String>())
}

fn conflict_table() -> String {
    let rows = Kind::ALL.iter().map(|kind| {
        let (name, label) = (kind.name(), kind.id());
        format!("| `{label}`<br>{name} | {} | {} |\n", kind.effect(), kind.remedy())
    });
    format!("| Kind | Effect on the standby | What to do |\n|---|---|---|\n{}", rows.collect::<String>())
}
