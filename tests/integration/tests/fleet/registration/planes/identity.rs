//! Keys and tokens.

use std::time::Duration;

use anyhow::{Context, Result};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use common_runtime::clock::now_ms;
use etcd_sync_fleet_api::key::KeyPair;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{BOOTSTRAP_TOKEN, Program, Registered, SOCKETS};
use etcd_sync_harness::kube::path;
use serde_json::{Value, json};

use super::parent::{Applicant, CREDENTIALS, Parent, REQUESTS, TUNNEL, assert_denied, bytes, restart_until, text};

const KEY_SECRET: &str = "/api/v1/namespaces/clusternet-system/secrets/etcd-sync-agent-key";

pub async fn an_unapproved_key_gets_no_token_or_access(
    parent: &Parent,
    agent: &Program,
    child: &Registered,
) -> Result<()> {
    let (own, other) = (agent_keys(parent).await?, Applicant::for_id(&child.id)?);
    let status = parent.submit(&other.second_request()).await?;
    assert!(text(&status["errorMessage"]).contains("waiting for approval"), "{status}");
    let events = parent.api().need("/api/v1/events?fieldSelector=reason%3DKeyChanged").await?;
    let message = text(&events["items"][0]["message"]);
    assert!(message.contains(&other.fingerprint) && message.contains(&own.public().fingerprint()), "{events}");

    let encrypted =
        bytes(&parent.api().need(&format!("{REQUESTS}/clusternet-{}", child.id)).await?["status"]["token"])?;
    assert!(other.keys.decrypt(&child.id, &encrypted).is_err());
    let token = own.decrypt(&child.id, &encrypted)?;
    assert!(!String::from_utf8_lossy(&encrypted).contains(&token[..20]));
    assert_eq!(claim(&token, "exp")? - claim(&token, "iat")?, 24 * 3_600);

    // The registration token can neither open the cluster's socket nor approve a request.
    let (socket, request) = (format!("{SOCKETS}/{}", child.id), path(&other.second_request())?);
    let approval = json!({"metadata": {"annotations": {"fleet.etcd-sync.io/approve": other.fingerprint}}});
    assert_eq!(parent.send(BOOTSTRAP_TOKEN, "GET", &socket, &Value::Null).await?, 403);
    assert_eq!(parent.send(BOOTSTRAP_TOKEN, "PATCH", &request, &approval).await?, 403);
    await_proxy(parent, agent, child).await?;
    assert_eq!(parent.api().need(&request).await?["status"], json!({"errorMessage": status["errorMessage"]}));
    parent.api().delete(&request).await.map(drop)
}

/// The API server issues no token for less than ten minutes, so this signs an expired one with the test cluster's key.
pub async fn an_expired_token_is_replaced(parent: &Parent, agent: &mut Program) -> Result<()> {
    let token = parent.secret(CREDENTIALS, "token").await?;
    agent.stop().await?;
    let now = now_ms().seconds();
    let (valid, expired) = (with_expiry(parent, &token, now + 3_600)?, with_expiry(parent, &token, now - 3_600)?);
    assert_eq!(parent.send(&valid, "GET", "/api", &Value::Null).await?, 200);
    assert_eq!(parent.send(&expired, "GET", "/api", &Value::Null).await?, 401);
    parent.api().patch(CREDENTIALS, &json!({"stringData": {"token": expired}})).await?;
    restart_until(agent, &[TUNNEL], "registered with the parent").await?;
    parent.await_object(CREDENTIALS, |secret| secret["data"]["token"] != STANDARD.encode(&expired)).await.map(drop)
}

pub async fn a_token_is_renewed_after_two_thirds_of_its_lifetime(parent: &Parent, agent: &Program) -> Result<()> {
    let (old, mark) = (parent.secret(CREDENTIALS, "token").await?, agent.process.mark());
    agent.process.wait_line_from(mark, "received a new token", Duration::from_mins(10)).await?;
    parent.await_object(CREDENTIALS, |secret| secret["data"]["token"] != STANDARD.encode(&old)).await?;
    let age = claim(&parent.secret(CREDENTIALS, "token").await?, "iat")? - claim(&old, "iat")?;
    assert!((395..420).contains(&age), "renewed after {age} s");
    Ok(())
}

pub async fn an_approved_key_replaces_the_old_one(
    parent: &Parent,
    agent: &mut Program,
    child: &Registered,
) -> Result<()> {
    let old_token = parent.secret(CREDENTIALS, "token").await?;
    parent.api().delete(KEY_SECRET).await?;
    restart_until(agent, &[TUNNEL], "waiting for approval").await?;
    let key = agent_keys(parent).await?.public().fingerprint();
    agent.process.wait_line(&format!("the ID {} and the key fingerprint {key}", child.id), WAIT_TIMEOUT).await?;

    let wrong = parent.site.hub_command(&["approve", &child.id, "--key", &"0".repeat(32)]).await?;
    assert!(wrong.code == Some(2) && wrong.contains_text("no request has"), "{wrong:?}");
    assert_eq!(parent.send(&old_token, "GET", &child.path, &Value::Null).await?, 200);
    let mark = agent.process.mark();
    for _ in 0..2 {
        let output = parent.site.hub_command(&["approve", &child.id, "--key", &key, "--timeout=3m"]).await?;
        assert!(
            output.code == Some(0) && output.contains_text(&format!("{}/{}", child.namespace, child.name)),
            "{output:?}"
        );
    }
    assert_denied(&parent.api().need(&format!("{REQUESTS}/clusternet-{}", child.id)).await?["status"], "another key");
    let is_refused =
        || async { Ok([401, 403].contains(&parent.send(&old_token, "GET", &child.path, &Value::Null).await?)) };
    await_true("the old token is refused", WAIT_TIMEOUT, is_refused).await?;
    let accounts = parent.api().need(&format!("/api/v1/namespaces/{}/serviceaccounts", child.namespace)).await?;
    assert_eq!(accounts["items"].as_array().map(Vec::len), Some(1), "{accounts}");
    agent.process.wait_line_from(mark, "received a new token", WAIT_TIMEOUT).await?;
    await_proxy(parent, agent, child).await
}

async fn await_proxy(parent: &Parent, agent: &Program, child: &Registered) -> Result<()> {
    let client = common_kube::Cluster::from_kubeconfig("parent", &parent.site.plane.kubeconfig_file()).await?.client();
    let read_version = || async {
        let request = hyper::Request::get(format!("{SOCKETS}/{}/proxy/direct/version", child.id));
        let request =
            request.header("x-fleet-child-authorization", format!("Bearer {BOOTSTRAP_TOKEN}")).body(Vec::new())?;
        Ok(Some(client.request_text(request).await?).filter(|text| !text.contains("gitVersion")))
    };
    agent.await_until("the agent answers a proxied request", read_version).await.with_context(|| parent.hub.tail())
}

async fn agent_keys(parent: &Parent) -> Result<KeyPair> {
    let data = &parent.api().need(KEY_SECRET).await?["data"];
    Ok(KeyPair::from_bytes(&bytes(&data["public-key"])?, &bytes(&data["private-key"])?)?)
}

fn claims(token: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1).context("not a JWT")?)?)?)
}

fn claim(token: &str, name: &str) -> Result<u64> {
    claims(token)?[name].as_u64().context("a claim is missing")
}

fn with_expiry(parent: &Parent, token: &str, expiry: u64) -> Result<String> {
    let key = rcgen::KeyPair::from_pem(&std::fs::read_to_string(parent.site.plane.certificate("tokens").1)?)?;
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key.serialized_der())?;
    let (header, mut claims) = (token.split('.').next().unwrap_or_default(), claims(token)?);
    claims["exp"] = expiry.into();
    let content = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims.to_string()));
    Ok(format!("{content}.{}", URL_SAFE_NO_PAD.encode(key.sign(&SystemRandom::new(), content.as_bytes())?)))
}
