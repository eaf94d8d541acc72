//! The chart's output, without a cluster.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::fleet::{NAMESPACE, manifests, shipped};
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::Value;

use super::{API_SERVICE, CHART, PROGRAMS, helm, render_all_features, stored, values_flag};
use crate::helm::{Helm, succeeded};
use crate::release::output_text;
use crate::{documents, file, object, template};

const BOTH: &str = "--set=hub.enabled=true,agent.enabled=true";

#[test]
fn both_helm_versions_accept_every_values_file() -> Result<()> {
    for helm in [helm()?, Helm::with_helm_version(HelmVersion::V3_22)?] {
        for values in ["hub", "agent", "everything"].map(values_flag) {
            succeeded(helm.run(&[
                "lint",
                "--strict",
                &file(CHART).to_string_lossy(),
                "--namespace",
                NAMESPACE,
                &values,
            ])?)?;
        }
    }
    let read = |name: &str| anyhow::Ok(documents(&fs::read_to_string(file(CHART).join(name))?)?.remove(0));
    let (chart, values) = (read("Chart.yaml")?, read("values.yaml")?);
    for version in [&chart["version"], &chart["appVersion"], &values["global"]["images"]["etcdSync"]["tag"]] {
        ensure!(version == env!("CARGO_PKG_VERSION"), "{version} is not the workspace's version");
    }
    Ok(())
}

#[test]
fn the_plain_manifests_match_the_chart() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut generate = Command::new(file("scripts/fleet-manifests"));
    generate.arg(folder.path()).env("HOME", folder.path()).env("HELM", tools::helm(HelmVersion::default())?);
    succeeded(generate.output()?)?;
    for program in ["hub", "agent"] {
        let diff = Command::new("diff")
            .arg("-ru")
            .args([shipped("deploy").join(program), folder.path().join(program)])
            .output()?;
        ensure!(diff.status.success(), "run scripts/fleet-manifests:\n{}", output_text(&diff));
        ensure!(manifests(&format!("deploy/{program}"), &[])?.iter().all(|object| object["kind"] != "Secret"));
    }
    Ok(())
}

#[test]
fn the_defaults_have_no_token_and_no_access_to_the_proxy() -> Result<()> {
    let objects = helm()?.render(NAMESPACE, &[BOTH])?;
    ensure!(objects.iter().all(|object| object["type"] != "bootstrap.kubernetes.io/token"));
    ensure!(object(&objects, "ClusterRoleBinding", "clusternet:system:socketsproxy").is_err());
    for name in [API_SERVICE, "v1alpha1.shadow"] {
        let service = &object(&objects, "APIService", name)?["spec"];
        ensure!(service["caBundle"] == object(&objects, "Secret", "etcd-sync-hub-tls")?["data"]["ca.crt"]);
        ensure!(service["insecureSkipTLSVerify"].is_null());
    }

    let text = helm()?
        .render_text(NAMESPACE, &[BOTH, "--set=hub.publishCA=false,crds.install=false,hub.tls.selfSigned=true"])?;
    ensure!(!text.contains("system:anonymous") && !text.contains("CustomResourceDefinition"));
    ensure!(!text.contains("insecureSkipTLSVerify"));
    Ok(())
}

#[test]
fn two_agents_in_one_cluster_share_no_object() -> Result<()> {
    let render = |namespace| helm()?.render(namespace, &[&values_flag("agent")]);
    let name = |object: &Value| {
        format!("{} {} {}", object["kind"], object["metadata"]["namespace"], object["metadata"]["name"])
    };
    let first: Vec<String> = render(NAMESPACE)?.iter().map(name).collect();
    let shared: Vec<String> =
        render("clusternet-system-b")?.iter().map(name).filter(|name| first.contains(name)).collect();
    ensure!(!first.is_empty() && shared.is_empty(), "{shared:?}");
    Ok(())
}

#[test]
fn rendered_flags_are_valid_and_tokens_appear_only_in_secrets() -> Result<()> {
    let objects = render_all_features()?;
    for (name, program) in PROGRAMS.into_iter().zip([tools::etcd_sync_hub()?, tools::etcd_sync_agent()?]) {
        let container = &template(object(&objects, "Deployment", name)?)["spec"]["containers"][0];
        let args: Vec<String> = serde_json::from_value(container["args"].clone())?;
        let help = |more: &[&str]| Command::new(&program).env_clear().args(&args).args(more).arg("--help").output();
        let output = help(&[])?;
        ensure!(output.status.success(), "{name}: {}", output_text(&output));
        ensure!(!help(&["--unknown"])?.status.success(), "--help hides wrong flags");
    }
    let text = serde_json::to_string(&objects)?;
    ensure!(!text.contains(".0123456789abcdef") && !text.contains("fedcba9876543210"));
    // Every cluster role and binding needs this label, which stops the synchronizer from replicating it.
    for role in objects.iter().filter(|one| one["kind"] == "ClusterRole" || one["kind"] == "ClusterRoleBinding") {
        ensure!(role["metadata"]["labels"]["app.kubernetes.io/name"] == "etcd-sync", "{role}");
    }
    for object in objects.iter().filter(|object| object["metadata"]["namespace"] == "clusternet-reserved") {
        ensure!(object["metadata"]["labels"]["fleet.etcd-sync.io/cluster-local"] == "true", "{object}");
    }
    let alert = &object(&objects, "PrometheusRule", "etcd-sync-hub")?["spec"]["groups"][0]["rules"][0];
    let runbook = alert["annotations"]["runbook_url"].as_str().context("an alert has no runbook")?;
    ensure!(runbook.starts_with("https://docs.example.com/etcd-sync/fleet/README.md"), "{runbook}");
    Ok(())
}

#[test]
fn wrong_values_are_refused_with_the_reason() -> Result<()> {
    let helm = helm()?;
    for (flag, reason) in [
        ("--set=hub.enabled=false,agent.enabled=false", "nothing to install"),
        ("--namespace=apps", "must start with clusternet-system"),
        ("--set=hub.bootstrapToken=confidential", "kubeadm token generate"),
        ("--set=hub.pair.peerClusterID=3f2b8c1e-5d4a-4e6f-9a7b-0c1d2e3f4a5b", "needs hub.pair.namespace"),
        ("--set=hub.config.role-from=configmap", "hub.config.role-from must be gate or none"),
        ("--set=hub.tls.existingSecret=absent", "hub.tls.caBundle is not set"),
        (
            "--set=hub.tls.existingSecret=own,hub.tls.caBundle=-----BEGIN CERTIFICATE-----,hub.connect.enabled=true",
            "hub.connect.clientCASecret is not set",
        ),
        ("--set=hub.tls.selfSigned=true,hub.connect.enabled=true", "hub.tls.selfSigned cannot"),
        ("--set=hub.config.approval=auto", "hub.config.approval: the chart sets this flag"),
        ("--set=agent.config.cluster-reg-token=confidential,hub.enabled=false", "the chart sets this flag"),
        ("--set=agent.token=confidential", "must be set together"),
        ("--set=agent.token=confidential,agent.parentURL=http://parent.example.com", "must start with https://"),
        ("--set=agent.monitor.primaryName=site-a", "agent.monitor.url is not set"),
        ("--set=agent.parentUrl=x", "parentUrl"),
    ] {
        let refusal = helm.render_error(&[BOTH, flag])?;
        ensure!(refusal.contains(reason) && !refusal.contains("confidential"), "{flag}: {refusal}");
    }
    Ok(())
}

#[test]
fn the_programs_load_the_stored_resources_of_every_release() -> Result<()> {
    stored::examples()?.iter().try_for_each(stored::load)
}
