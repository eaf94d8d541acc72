//! `etcd-sync-hub check`.

use std::process::ExitCode;

use anyhow::{Result, bail};
use common_kube::Cluster;
use common_runtime::stdout;
use common_text::{escape, wrap};
use etcd_sync_fleet_api::apps::Subscription;
use etcd_sync_fleet_api::{MetadataOf, Tolerant, flags};
use etcd_sync_fleet_core::names;
use k8s_openapi::api::authentication::v1::TokenReview;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{ListParams, PostParams};
use kube::{Api, ResourceExt};
use serde::Serialize;
use serde_json::{Value, json};

use super::Output;
use crate::health::{self, Failure, Health};
use crate::role::{RoleArgs, State};

const INSTALL: &str = "run `kubectl apply -f deploy/hub`";
const CRDS: [&str; 3] = [
    "clusterregistrationrequests.clusters.clusternet.io",
    "managedclusters.clusters.clusternet.io",
    "links.fleet.etcd-sync.io",
];
const TOKEN_GROUP: &str = "system:bootstrappers:clusternet:register-cluster-token";
const TOKEN_ACCOUNT: &str = "cluster-bootstrap-use";
/// The ID of the token in `manifests/samples`.
const SAMPLE_TOKEN: &str = "07401b.";
/// The tolerated difference between this host's clock and the leader's.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(20);

/// The flags of `check`.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Namespace of the hub
    #[arg(long, value_name = "NAMESPACE", default_value = names::SYSTEM_NAMESPACE, value_parser = flags::namespace)]
    leader_elect_resource_namespace: String,
    /// Output format
    #[arg(long, short, value_name = "FORMAT", default_value = "text")]
    output: Output,
    #[command(flatten)]
    role: RoleArgs,
}

enum Finding {
    Ok(String),
    Warning(String),
    Missing(String),
}

/// Prints one result per prerequisite. The exit code is 1 if one is missing, and otherwise 2 if one could not be checked.
pub async fn run(args: &Args, parent: &Cluster) -> Result<ExitCode> {
    parent.request("read its version", parent.client().apiserver_version()).await?;
    let namespace = &args.leader_elect_resource_namespace;
    let findings = [
        ("installation", check_installation(parent).await),
        ("aggregation", check_aggregation(parent).await),
        ("leader", check_leader(parent, namespace).await),
        ("api-service", proxy_api(parent).await),
        ("shadow-api", shadow_api(parent).await),
        ("token", check_registration_token(parent, namespace).await),
        ("role", check_role(parent, &args.role).await),
        ("distribution", check_distribution(parent).await),
    ];
    let rows = findings.map(|(name, finding)| match finding {
        Ok(Finding::Ok(message)) => (name, "ok", message),
        Ok(Finding::Warning(message)) => (name, "warning", message),
        Ok(Finding::Missing(message)) => (name, "missing", message),
        Err(error) => (name, "unknown", error.to_string()),
    });
    if args.output == Output::Json {
        let checks = rows.iter().map(|(name, result, message)| FindingJson { message, name, result }).collect();
        stdout::print(&(serde_json::to_string_pretty(&CheckJson { checks })? + "\n"));
    } else {
        for (name, result, message) in &rows {
            let heading = format!("{result:<9}{name:<14}");
            stdout::print(&wrap(&escape(message), &heading, &" ".repeat(heading.len())));
        }
    }
    let worst =
        [("missing", 1), ("unknown", 2)].into_iter().find(|(result, _)| rows.iter().any(|row| row.1 == *result));
    Ok(ExitCode::from(worst.map_or(0, |(_, code)| code)))
}

async fn check_installation(parent: &Cluster) -> Result<Finding> {
    let crds = CRDS.map(|name| ("apiextensions.k8s.io/v1/customresourcedefinitions", name));
    let mut missing = Vec::new();
    for (kind, name) in
        crds.into_iter().chain([("rbac.authorization.k8s.io/v1/clusterroles", "clusternet:system:bootstrapping")])
    {
        if get(parent, &format!("/apis/{kind}/{name}")).await?.is_null() {
            missing.push(name);
        }
    }
    Ok(if missing.is_empty() {
        Finding::Ok("the CRDs and the registration role exist".into())
    } else {
        Finding::Missing(format!("{} not found; {INSTALL}", missing.join(", ")))
    })
}

async fn check_aggregation(parent: &Cluster) -> Result<Finding> {
    let settings = get(parent, "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication").await?;
    Ok(if settings["data"]["requestheader-client-ca-file"].is_string() {
        Finding::Ok("the API server has a front proxy CA".into())
    } else {
        Finding::Missing("start kube-apiserver with the --requestheader-* and --proxy-client-* flags".into())
    })
}

async fn check_leader(parent: &Cluster, namespace: &str) -> Result<Finding> {
    let lease =
        get(parent, &format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{}", names::HUB_LEASE))
            .await?;
    let spec = &lease["spec"];
    let duration = SignedDuration::from_secs(spec["leaseDurationSeconds"].as_i64().unwrap_or(0)) + CLOCK_SKEW;
    let renew_time = spec["renewTime"].as_str().and_then(|time| time.parse().ok());
    Ok(match (spec["holderIdentity"].as_str(), renew_time) {
        (Some(holder), Some(renewed)) if Timestamp::now().duration_since(renewed) <= duration => {
            Finding::Ok(holder.to_owned())
        }
        _ => Finding::Missing(format!("no hub is running; see `kubectl -n {namespace} get pods`")),
    })
}

async fn proxy_api(parent: &Cluster) -> Result<Finding> {
    let absent = Finding::Missing(format!("the APIService was not found; {INSTALL}"));
    api_service(parent, "proxies.clusternet.io", absent).await
}

/// Checks the optional shadow API, because an unavailable APIService affects all clients of the parent.
async fn shadow_api(parent: &Cluster) -> Result<Finding> {
    let absent = format!(
        "the APIService was not found; to use `kubectl clusternet`, enable the gate ShadowAPI in the chart, or {INSTALL}"
    );
    api_service(parent, "shadow", Finding::Warning(absent)).await
}

async fn api_service(parent: &Cluster, group: &str, if_absent: Finding) -> Result<Finding> {
    let service = get(parent, &format!("/apis/apiregistration.k8s.io/v1/apiservices/v1alpha1.{group}")).await?;
    let available = &service["status"]["conditions"][0];
    Ok(if service.is_null() {
        if_absent
    } else if available["status"] == "True" {
        Finding::Ok("the API server reaches the hub".into())
    } else {
        let reason = available["message"].as_str().unwrap_or("not probed yet");
        Finding::Missing(format!(
            "the API server cannot reach the hub ({reason}); check its Service and the network policies"
        ))
    })
}

/// Asks the API server about each token, because only that shows whether bootstrap tokens are enabled.
async fn check_registration_token(parent: &Cluster, namespace: &str) -> Result<Finding> {
    let mut accepted = Vec::new();
    let tokens = registration_tokens(parent, namespace).await?;
    for token in &tokens {
        let review: TokenReview = serde_json::from_value(json!({"metadata": {}, "spec": {"token": token}}))?;
        let review =
            parent.request("review a token", Api::all(parent.client()).create(&PostParams::default(), &review)).await?;
        accepted.extend(review.status.is_some_and(|status| status.authenticated == Some(true)).then_some(token));
    }
    let advice = "apply manifests/samples/cluster_serviceaccount_token.yaml";
    Ok(if tokens.is_empty() {
        Finding::Missing(format!("there is no registration token; create a bootstrap token, or {advice}"))
    } else if accepted.is_empty() {
        Finding::Missing(format!(
            "the API server accepts no registration token; check their expiry and --enable-bootstrap-token-auth, or {advice}"
        ))
    } else if accepted.iter().any(|token| token.starts_with(SAMPLE_TOKEN)) {
        Finding::Warning("the sample token is publicly known, so anyone can register a cluster; replace it".into())
    } else {
        Finding::Ok("the API server accepts a registration token".into())
    })
}

async fn registration_tokens(parent: &Cluster, namespace: &str) -> Result<Vec<String>> {
    let mut tokens = Vec::new();
    for (namespace, kind) in
        [("kube-system", "bootstrap.kubernetes.io/token"), (namespace, "kubernetes.io/service-account-token")]
    {
        let api = Api::<Tolerant<Secret>>::namespaced(parent.client(), namespace);
        let params = ListParams::default().fields(&format!("type={kind}"));
        let secrets = parent.request(&format!("list the Secrets of {namespace}"), api.list(&params)).await?;
        for secret in secrets.into_iter().filter_map(|secret| secret.object) {
            let value = |key| secret.data.as_ref().and_then(|data| str::from_utf8(&data.get::<str>(key)?.0).ok());
            if value("auth-extra-groups").is_some_and(|groups| groups.split(',').any(|group| group == TOKEN_GROUP)) {
                tokens
                    .extend(value("token-id").zip(value("token-secret")).map(|(id, secret)| format!("{id}.{secret}")));
            } else if secret
                .annotations()
                .get("kubernetes.io/service-account.name")
                .is_some_and(|name| name == TOKEN_ACCOUNT)
            {
                tokens.extend(value("token").map(str::to_owned));
            }
        }
    }
    Ok(tokens)
}

async fn check_role(parent: &Cluster, args: &RoleArgs) -> Result<Finding> {
    let state = State::read(&parent.client()).await?;
    let role = state.describe();
    Ok(if state.allows_writes() {
        Finding::Ok(role)
    } else if args.ignores_role() {
        Finding::Warning(format!("{role}, but the hub writes all objects; remove --role-from=none"))
    } else {
        Finding::Ok(format!("{role}; the hub writes only cluster-local objects"))
    })
}

async fn check_distribution(parent: &Cluster) -> Result<Finding> {
    let health: Option<Health> = serde_json::from_value(get(parent, health::PATH).await?)?;
    let Some(health) = health.as_ref().filter(|health| health.deployer) else {
        let api = Api::<MetadataOf<Subscription>>::all(parent.client());
        let is_unused = match parent.request("list Subscriptions", api.list(&ListParams::default().limit(1))).await {
            Err(error) if error.status() == Some(404) => true,
            list => list?.items.is_empty(),
        };
        return Ok(match health {
            _ if is_unused => Finding::Ok("no Subscription exists".into()),
            Some(_) => Finding::Missing("Subscriptions exist, but the hub's feature gate Deployer is off".into()),
            None => bail!("no hub reports whether it distributes; install or upgrade the hub"),
        });
    };
    let failures = Vec::from_iter(health.failures.iter().map(|Failure { resource, verb, code }| match code {
        Some(code) => format!("{verb} {resource} ({code})"),
        None => format!("{verb} {resource}"),
    }));
    Ok(if !failures.is_empty() {
        Finding::Missing(format!(
            "the hub cannot {}; to restore its CRDs and roles, upgrade the chart or {INSTALL}",
            failures.join(", ")
        ))
    } else if !health.leading {
        Finding::Missing("the hub that answers has not started its controllers; see its log".into())
    } else if !health.writable {
        Finding::Warning("the hub does not distribute, because this cluster is a standby or its role is unknown".into())
    } else {
        Finding::Ok("the hub can read and write the objects of distribution".into())
    })
}

/// Reads an object; null if it does not exist.
async fn get(parent: &Cluster, path: &str) -> Result<Value> {
    let request = http::Request::get(path).body(Vec::new())?;
    match parent.request(&format!("read {path}"), parent.client().request(request)).await {
        Err(error) if error.status() == Some(404) => Ok(Value::Null),
        result => Ok(result?),
    }
}

/// The document of `check`.
#[derive(Serialize)]
struct CheckJson<'a> {
    checks: Vec<FindingJson<'a>>,
}

#[derive(Serialize)]
struct FindingJson<'a> {
    message: &'a str,
    name: &'a str,
    result: &'a str,
}
