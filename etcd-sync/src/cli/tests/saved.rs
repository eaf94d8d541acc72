use super::{ENDPOINTS, parse_command};
use crate::cli::invocation::CommandConfig;
use crate::commands::prune::flags::{Origin, PruneArgs, Selection};
use crate::commands::restore::flags::RestoreArgs;
use crate::flags::output::FileOrStdout;

fn config(args: &[&str], variables: &[(&str, &str)]) -> Result<CommandConfig, String> {
    parse_command(&ENDPOINTS, args, variables)
}

fn prune(args: &[&str], variables: &[(&str, &str)]) -> PruneArgs {
    match config(&[&["prune"], args].concat(), variables) {
        Ok(CommandConfig::Prune(prune)) => prune,
        other => panic!("{other:?}"),
    }
}

fn restore(args: &[&str], variables: &[(&str, &str)]) -> RestoreArgs {
    match config(&[&["restore"], args].concat(), variables) {
        Ok(CommandConfig::Restore(restore)) => restore,
        other => panic!("{other:?}"),
    }
}

#[test]
fn prune_defaults_to_no_filter_and_a_confirmation() {
    let parsed = prune(&[], &[]);
    assert_eq!(parsed.selection, Selection::default());
    assert_eq!(
        (parsed.confirm.yes, parsed.confirm.dry_run, parsed.deletion_limit, parsed.accept_deletions),
        (false, false, 100, None)
    );
    assert_eq!((parsed.limit, parsed.backup, parsed.in_pod), (100, None, false));
}

#[test]
fn service_host_variable_indicates_a_pod() {
    assert!(prune(&[], &[("KUBERNETES_SERVICE_HOST", "10.0.0.1")]).in_pod);
    assert!(!prune(&[], &[("KUBERNETES_SERVICE_HOST", "")]).in_pod);
}

#[test]
fn prune_selection_flags_are_parsed_and_validated() {
    let selection_args = [
        r"--key=/a\xff\\",
        "--key=/ü",
        "--namespace=a,b",
        "--namespace=c",
        "--below=/x",
        "--older-than=2h",
        "--origin=leftover",
    ];
    let selection = prune(&selection_args, &[]).selection;
    assert_eq!(selection.key, [&b"/a\xff\\"[..], "/ü".as_bytes()]);
    assert_eq!(
        (selection.namespace, selection.older_than.map(|age| age.as_secs())),
        (vec!["a".into(), "b".into(), "c".into()], Some(7_200))
    );
    assert_eq!((selection.below[0].as_ref(), selection.origin), (&b"/x"[..], Origin::Leftover));
    let of_environment =
        prune(&[], &[("ETCD_SYNC_NAMESPACE", "a,b"), ("ETCD_SYNC_KEY", "/a\n/b\n"), ("ETCD_SYNC_YES", "on")]);
    assert_eq!((of_environment.selection.namespace.len(), of_environment.selection.key.len()), (2, 2));
    assert!(!of_environment.confirm.yes, "nothing but the command line confirms");
    for (bad, expected) in [
        (r"--key=/a\x0", "as `check` shows it"),
        ("--below=", "as `check` shows it"),
        ("--older-than=soon", "expected a duration from 1s to 3650d"),
        ("--origin=mine", "possible values: all, local, leftover"),
    ] {
        let error = config(&["prune", bad], &[]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn restore_takes_exactly_one_file_together_with_flags_and_variables() {
    let parsed = restore(&["saved.jsonl", "--yes"], &[("ETCD_SYNC_DRY_RUN", "true"), ("ETCD_SYNC_LINK", "other")]);
    assert_eq!(
        (parsed.file, parsed.shared.confirm.yes, parsed.shared.confirm.dry_run),
        (Some("saved.jsonl".into()), true, true)
    );
    let parsed = restore(&["--", "saved.jsonl"], &[]);
    assert!(!parsed.shared.accept_other_cluster && !parsed.without_primary);
    assert!(restore(&["saved.jsonl", "--without-primary"], &[]).without_primary);
    let error = config(&["restore"], &[]).unwrap_err();
    assert!(error.contains("<FILE>"), "{error}");
    let error = config(&["restore", "f"], &[("ETCD_SYNC_DRY_RUN", "maybe")]).unwrap_err();
    assert!(error.contains("ETCD_SYNC_DRY_RUN") && error.contains("expected true or false"), "{error}");
    assert!(config(&["restore", "f", "g"], &[]).is_err());
}

#[test]
fn restore_requires_either_a_file_or_the_saved_flag() {
    assert!(!restore(&["--saved"], &[]).discard);
    assert!(restore(&["--saved", "--discard"], &[]).discard);
    for (bad, expected) in [
        (&["restore", "f", "--saved"][..], "both set"),
        (&["restore", "f", "--discard"], "does nothing without --saved"),
        (&["restore", "--saved", "--discard", "--name=a"], "omit the selection"),
        (&["restore", "--discard"], "does nothing without --saved"),
    ] {
        let error = config(bad, &[]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn accept_backup_flag_takes_a_file_or_stdout() {
    let accept = |args: &[&str], variables: &[(&str, &str)]| match config(&[&["accept"], args].concat(), variables) {
        Ok(CommandConfig::Accept(accept)) => accept,
        other => panic!("{other:?}"),
    };
    let parsed = accept(&[], &[("USER", "ops"), ("HOSTNAME", "jump")]);
    assert_eq!((parsed.confirm.yes, parsed.confirm.dry_run, parsed.backup, parsed.in_pod), (false, false, None, false));
    assert_eq!((parsed.limit, &parsed.by[..]), (20, "ops@jump"));
    let parsed = accept(&["--backup", "-", "--yes"], &[("KUBERNETES_SERVICE_HOST", "10.0.0.1")]);
    assert_eq!((parsed.backup, parsed.in_pod, parsed.confirm.yes), (Some(FileOrStdout::Stdout), true, true));
    assert_eq!(accept(&["--backup=./-"], &[]).backup, Some(FileOrStdout::File("./-".into())));
}
