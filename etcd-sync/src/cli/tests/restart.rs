use super::parse_command;
use crate::cli::invocation::CommandConfig;
use crate::flags::confirm::ConfirmArgs;
use crate::kubernetes::flags::RestartArgs;

fn restart(args: &[&str]) -> (RestartArgs, ConfirmArgs) {
    match parse_command(&["restart-services"], args, &[]) {
        Ok(CommandConfig::RestartServices(args)) => (args.restart, args.confirm),
        other => panic!("{other:?}"),
    }
}

#[test]
fn restart_defaults_to_the_platform_services_and_needs_no_etcd() {
    let (parsed, confirm) = restart(&[]);
    assert_eq!(parsed.labels().len(), 4);
    assert_eq!(parsed.workload_labels(), ["service_name=warlock"]);
    assert_eq!(parsed.namespace(), Some("cpaas-system"));
    assert_eq!(restart(&["--restart-namespace=all"]).0.namespace(), None);
    assert_eq!(parsed.lookup_pod.to_string(), "cpaas-system/deployments/sentry");
    assert_eq!((confirm.dry_run, confirm.yes, parsed.restart_timeout.as_secs()), (false, false, 600));
}

#[test]
fn selectors_keep_their_commas_and_none_clears_the_list() {
    let (parsed, _) = restart(&[
        "--restart-labels=a in (b,c),d",
        "--restart-labels=e=f",
        "--workload-restart-labels=none",
        "--workload-kubeconfig=x,y",
        "--standby-kubeconfig=/etc/kubernetes/admin.conf",
    ]);
    assert_eq!(parsed.labels(), ["a in (b,c),d", "e=f"]);
    assert_eq!((parsed.workload_labels().len(), parsed.workload_kubeconfig.len()), (0, 2));
    for (bad, expected) in [
        ("--restart-labels=", "not empty"),
        ("--lookup-pod=sentry", "NAMESPACE/KIND/NAME"),
        ("--restart-timeout=soon", "expected a duration"),
    ] {
        let error = parse_command(&["restart-services"], &[bad], &[]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
