//! The catalog's answers in each version, compared with those of a real API server.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::PRIMARY;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::kube::objects::GROUP;
use serde_json::{Value, json};
use tokio::process::Command;

use super::changes;
use super::manifests::{custom_path, stored_as_beta};
use super::site::{ALL, LIMITED, NEWEST, TABLE, Versions};
use crate::api::client::{COLLECTIONS, RESOURCES, names};
use crate::api::watch;
use crate::api::watch::lines::Lines;
use crate::controller::site::{NAMESPACE, WAIT_TIMEOUT};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn responses_use_requested_api_version() -> Result<()> {
    let mut fixture = Versions::start().await?;
    let results = [
        ("built-in kinds", built_in_kinds_are_converted(&fixture).await),
        ("discovery", discovery_matches_the_api_server(&fixture).await),
        ("named versions", pediacluster_objects_are_converted_by_their_api_server(&fixture).await),
        ("commands", commands_use_a_named_version(&fixture).await),
        ("counts", each_object_counts_once(&fixture).await),
        ("refusals", impossible_conversions_are_refused_or_reported(&fixture).await),
        ("tables", tables_have_the_printer_columns(&fixture).await),
        ("watches", changes::watches_have_the_requested_version(&fixture).await),
        ("unreadable CRDs", changes::unreadable_crds_change_no_version(&fixture).await),
        ("unselected version", an_unselected_version_is_deleted(&fixture).await),
        ("deleted CRD", a_deleted_crd_keeps_its_history(&fixture).await),
        ("returning objects", changes::resource_served_again_has_no_deletions_in_history(&fixture).await),
        ("failed discovery", changes::a_failed_discovery_deletes_no_version(&fixture).await),
        ("redaction", changes::a_redacted_resource_has_one_version(&mut fixture).await),
        ("dead primary", kubectl_lists_a_dead_primary(&fixture).await),
    ];
    let failures = results.into_iter().filter_map(|(name, result)| Some(format!("{name}: {:#}", result.err()?)));
    let failures = Vec::from_iter(failures);
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

async fn built_in_kinds_are_converted(fixture: &Versions) -> Result<()> {
    let [core, events] =
        ["/api/v1", "/apis/events.k8s.io/v1"].map(|base| format!("{base}/namespaces/{NAMESPACE}/events"));
    let [v1, v2] = ["v1", "v2"]
        .map(|version| format!("/apis/autoscaling/{version}/namespaces/{NAMESPACE}/horizontalpodautoscalers"));
    let (beta_group, beta_resource, _) = stored_as_beta();
    for cluster in [PRIMARY, ALL, LIMITED] {
        for path in [
            core.as_str(),
            &format!("{core}?fieldSelector=source=scheduler"),
            &format!("{core}?fieldSelector=source!=scheduler,involvedObject.kind=Pod"),
            &events,
            &format!("{events}/old"),
            &format!("{events}?fieldSelector=regarding.name=a"),
            &format!("{events}?fieldSelector=reportingController=scheduler,type!=Normal"),
            &v1,
            &format!("{v1}/full"),
            &v2,
            &format!("/apis/{beta_group}/v1/{beta_resource}"),
        ] {
            fixture.compare_objects(cluster, path).await?;
        }
    }
    let curl = &fixture.server.admin;
    curl.refused(&format!("{RESOURCES}{events}?fieldSelector=involvedObject.name=a"), 400, "use regarding").await?;
    for (path, selector) in [(&v1, "spec.targetCPUUtilizationPercentage=60"), (&v2, "spec.metrics[].type=Pods")] {
        let list = curl
            .json(&format!("{RESOURCES}{path}?fieldSelector={selector}&limit=1&continue=1&withRemainingCount=true"))
            .await?;
        ensure!(
            names(&list) == [format!("{LIMITED}/{NAMESPACE}/full")] && list["metadata"]["remainingItemCount"] == 1,
            "{list}"
        );
    }
    let list = curl
        .json(&format!("{COLLECTIONS}/any?groups=autoscaling/v1,events.k8s.io&namespaces={NAMESPACE}&names=full,new"))
        .await?;
    let expected = [["autoscaling/v1"; 3], ["events.k8s.io/v1"; 3]].concat();
    ensure!(column(&list, "/apiVersion") == json!(expected), "{list}");
    Ok(())
}

async fn discovery_matches_the_api_server(fixture: &Versions) -> Result<()> {
    let live = fixture.site.api().need("/apis").await?;
    for cluster in [PRIMARY, ALL, LIMITED] {
        let stored = fixture.stored(cluster, "/apis").await?;
        let groups = stored["groups"].as_array().context("no groups")?;
        for group in groups {
            let own = live["groups"].as_array().context("no groups")?.iter().find(|own| own["name"] == group["name"]);
            ensure!(own == Some(group), "{cluster} has {group}, and its API server {own:?}");
        }
        let position = |name: &str| groups.iter().position(|group| group["name"] == name).context(name.to_owned());
        ensure!(position("autoscaling")? < position("events.k8s.io")? && position("events.k8s.io")? < position(GROUP)?);
    }
    let kubectl = fixture.server.kubectl().await?;
    let watchable = kubectl.run("--cluster site-a api-resources --verbs=watch -o name", &[]).await?.stdout;
    ensure!(watchable.lines().any(|line| line == "events.events.k8s.io"), "{watchable}");
    let server = format!("--server=https://localhost:{}", fixture.server.catalog.port());
    let own = kubectl.run("--cluster site-a api-resources -o name", &[&server]).await?.stdout;
    ensure!(own.lines().any(|line| line == "resources.clusterpedia.io"), "{own}");
    Ok(())
}

async fn pediacluster_objects_are_converted_by_their_api_server(fixture: &Versions) -> Result<()> {
    for (cluster, version) in [(ALL, "v1"), (ALL, "v2"), (LIMITED, "v1"), (LIMITED, "v2")] {
        for rest in ["widgets", "widgets/child", "sprockets", "gadgets"] {
            fixture.compare_objects(cluster, &custom_path(version, rest)).await?;
        }
    }
    fixture.compare_objects(NEWEST, &custom_path("v2", "widgets")).await?;
    fixture
        .server
        .admin
        .refused(&format!("{RESOURCES}/clusters/{NEWEST}{}", custom_path("v1", "widgets")), 404, "only in v2")
        .await?;
    let status = fixture.site.await_ready(ALL).await?;
    let group = status["syncResources"].as_array().and_then(|all| all.iter().find(|one| one["group"] == GROUP));
    let conditions = &group.context("no status")?["resources"][2]["syncConditions"];
    ensure!([&conditions[0]["version"], &conditions[1]["version"]] == ["v1", "v2"], "{status}");

    let before = fixture.stored(ALL, &custom_path("v2", "widgets")).await?;
    fixture.site.api().patch(&custom_path("v1", "widgets/child"), &json!({"spec": {"size": 5}})).await?;
    for (version, field) in [("v1", "/spec/size"), ("v2", "/spec/capacity")] {
        // A watch in either API version gets the change, whether it starts from the list's `resourceVersion` or from
        // the object's.
        let path =
            format!("{RESOURCES}/clusters/{ALL}{}", custom_path(version, "widgets?fieldSelector=metadata.name=child"));
        for start in [&before, &before["items"][0]] {
            let mut watch = Lines::watch(&fixture.server.admin, &path, &watch::version(start)?)?;
            watch.expect(&[&format!("MODIFIED {ALL}/{NAMESPACE}/child")]).await?;
            ensure!(watch.last["object"].pointer(field) == Some(&json!(5)), "{}", watch.last);
        }
        let path = custom_path(version, "widgets/child?versions=true");
        await_true("the history has the change", WAIT_TIMEOUT, || async {
            Ok(column(&fixture.stored(ALL, &path).await?, field) == json!([5, 1]))
        })
        .await?;
    }
    Ok(())
}

async fn commands_use_a_named_version(fixture: &Versions) -> Result<()> {
    for (line, text) in [
        ("search full --cluster all --kind hpa.v1.autoscaling".to_owned(), "targetCPUUtilizationPercentage: 60"),
        (
            "search --cluster all --kind events.events.k8s.io --field-selector regarding.name=b".to_owned(),
            "note: no node",
        ),
        (format!("search parent --cluster all --kind widgets.v2.{GROUP}"), "capacity: 1"),
        (format!("history all widgets.v2.{GROUP} {NAMESPACE}/parent"), "capacity: 1"),
        (format!("history site-a widgets.v2.{GROUP} {NAMESPACE}/parent"), "name the kind without a version"),
        ("diff all limited hpa".to_owned(), "equal: 2"),
        ("diff all limited gadgets".to_owned(), "equal: 2"),
    ] {
        let output = fixture.server.catalog.command(&Vec::from_iter(line.split(' ').chain(["-o", "yaml"]))).await?;
        ensure!(output.contains_text(text), "{line}: {output:?}");
    }
    Ok(())
}

async fn each_object_counts_once(fixture: &Versions) -> Result<()> {
    let run = async |line: &str| -> Result<Value> {
        let output = fixture.server.catalog.command(&Vec::from_iter(line.split(' ').chain(["-o", "json"]))).await?;
        serde_json::from_str(&output.stdout).with_context(|| format!("{line}: {output:?}"))
    };
    for line in [
        "search child --cluster all".to_owned(),
        format!("search --cluster all -n {NAMESPACE} --owner widget/parent"),
        format!("history all widgets {NAMESPACE}/parent"),
    ] {
        let found = run(&line).await?;
        ensure!(found["items"].as_array().map(Vec::len) == Some(1), "{line}: {found}");
    }
    fixture.await_current().await?;
    let summary = run("diff all site-a widgets").await?["summary"].take();
    ensure!(summary["equal"] == 2 && summary["different"] == 0, "{summary}");
    let curl = &fixture.server.admin;
    for path in [
        format!("{COLLECTIONS}/any?resources={GROUP}/widgets&clusters=all"),
        format!("{COLLECTIONS}/any?resources={GROUP}/v2/widgets,{GROUP}/v1/widgets&clusters=all"),
        format!("{RESOURCES}{}?clusters=all", custom_path("v2", "widgets")),
    ] {
        let list = curl.json(&format!("{path}&limit=1&withRemainingCount=true")).await?;
        let remaining = list["remainingItemCount"].as_i64().or(list["metadata"]["remainingItemCount"].as_i64());
        ensure!(remaining == Some(1), "{path}: {list}");
    }
    let children = fixture.stored(ALL, &custom_path("v2", "widgets?ownerName=parent")).await?;
    ensure!(column(&children, "/metadata/name") == json!(["child"]), "{children}");
    // The API server can add an Event between the two requests.
    await_true("the metric counts the objects", WAIT_TIMEOUT, || async {
        let objects = curl.names(&format!("{COLLECTIONS}/any?groups=*&clusters=all")).await?.len();
        Ok(curl.get("/metrics").await?.body.contains(&format!("objects{{cluster=\"all\"}} {objects}\n")))
    })
    .await
}

async fn impossible_conversions_are_refused_or_reported(fixture: &Versions) -> Result<()> {
    let (curl, primary) = (&fixture.server.admin, format!("{RESOURCES}/clusters/{PRIMARY}"));
    for (version, rest) in
        [("v2", "gadgets"), ("v1", "widgets/parent"), ("v1", "sprockets/old"), ("v2", "sprockets/new")]
    {
        fixture.compare_objects(PRIMARY, &custom_path(version, rest)).await?;
    }
    for rest in
        ["widgets", "widgets/parent", "widgets/parent?versions=true", "widgets/parent?at=2100-01-01", "sprockets"]
    {
        let advice = format!("request {}.v1.{GROUP}", rest.split('/').next().unwrap_or_default());
        curl.refused(&format!("{primary}{}", custom_path("v2", rest)), 406, &advice).await?;
    }
    let tables = curl.header(&format!("Accept: {TABLE}"));
    for rest in ["widgets?includeObject=Object", "widgets?fieldSelector=spec.capacity=1"] {
        tables.refused(&format!("{primary}{}", custom_path("v2", rest)), 406, "cannot convert 2 objects").await?;
    }
    let v2 = format!("{GROUP}/v2");
    let bare = fixture.stored(PRIMARY, &custom_path("v2", "widgets?onlyMetadata=true")).await?;
    ensure!(column(&bare, "/apiVersion") == json!([v2, v2]), "{bare}");
    for path in [
        format!("{RESOURCES}{}", custom_path("v2", "sprockets")),
        format!("{COLLECTIONS}/any?resources={v2}/sprockets"),
    ] {
        let reply = curl.get(&path).await?;
        let is_reported = reply.warnings().concat().contains("omits 1 object of site-a");
        ensure!(column(&reply.json()?, "/apiVersion") == json!(vec![&v2; 5]) && is_reported, "{path}: {reply:?}");
    }
    Ok(())
}

async fn tables_have_the_printer_columns(fixture: &Versions) -> Result<()> {
    for cluster in [PRIMARY, ALL, LIMITED] {
        for (version, rest) in [("v1", "gadgets"), ("v2", "gadgets"), ("v1", "gadgets/full"), ("v1", "widgets/parent")]
        {
            fixture.compare_tables(cluster, &custom_path(version, rest)).await?;
        }
    }
    for cluster in [ALL, LIMITED] {
        fixture.compare_tables(cluster, &custom_path("v2", "sprockets")).await?;
    }
    Ok(())
}

async fn an_unselected_version_is_deleted(fixture: &Versions) -> Result<()> {
    let file = fixture.server.catalog.database.file().context("no file")?;
    for (versions, rows) in [(json!(["v1", "v2"]), "v1|2\nv2|2\n"), (json!(["v1"]), "v1|2\n")] {
        let entry = json!({"group": GROUP, "versions": versions, "resources": ["sprockets"]});
        fixture.site.change_cluster(NEWEST, json!({"syncResources": [entry]})).await?;
        await_true(&format!("the rows are those of {versions}"), WAIT_TIMEOUT, || async {
            let sql = "SELECT version, count(*) FROM resources WHERE cluster = 'newest' GROUP BY 1 ORDER BY 1";
            Ok(Command::new("sqlite3").arg(&file).arg(sql).output().await?.stdout == rows.as_bytes())
        })
        .await?;
    }
    Ok(())
}

async fn a_deleted_crd_keeps_its_history(fixture: &Versions) -> Result<()> {
    let (api, catalog) = (fixture.site.api(), &fixture.server.catalog);
    let crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    api.delete(&format!("{crds}/gadgets.{GROUP}")).await?;
    // A resource that is no longer served causes no deletion events, as if its APIService had gone.
    let mut versions = api.need(&format!("{crds}/sprockets.{GROUP}")).await?["spec"]["versions"].take();
    (versions[0]["served"], versions[1]["served"]) = (false.into(), false.into());
    api.patch(&format!("{crds}/sprockets.{GROUP}"), &json!({"spec": {"versions": versions}})).await?;
    await_until("the feed reads only Widgets", WAIT_TIMEOUT, || async {
        let status = fixture.site.await_ready(ALL).await?.to_string();
        Ok((status.contains("gadgets") || status.contains("sprockets")).then_some(status))
    })
    .await?;
    for (plural, name) in [("gadgets", "full"), ("sprockets", "old")] {
        for version in ["v1", "v2"] {
            ensure!(names(&fixture.stored(ALL, &custom_path(version, plural)).await?).is_empty());
            let removed = fixture.stored(ALL, &custom_path(version, &format!("{plural}?removed=true"))).await?;
            ensure!(column(&removed, "/apiVersion") == json!(vec![format!("{GROUP}/{version}"); 2]), "{removed}");
        }
        let history = catalog.command(&["history", ALL, plural, &format!("{NAMESPACE}/{name}")]).await?;
        ensure!(history.code == Some(0) && history.stdout.matches("deleted").count() == 1, "{history:?}");
        let search = catalog.command(&["search", "--removed", "--cluster", ALL, "--kind", plural]).await?;
        ensure!(search.stdout.matches(&format!(" {name} ")).count() == 1, "{search:?}");
    }
    Ok(())
}

async fn kubectl_lists_a_dead_primary(fixture: &Versions) -> Result<()> {
    fixture.await_current().await?;
    fixture.site.plane.kill_apiserver()?;
    fixture.site.etcd.kill_all()?;
    let kubectl = fixture.server.kubectl().await?;
    let output = kubectl.run(&format!("--cluster site-a get widgets parent -n {NAMESPACE}"), &[]).await?;
    let words = Vec::from_iter(output.stdout.split_whitespace()).join(" ");
    ensure!(words == "CLUSTER NAME SIZE CAPACITY site-a parent 1 <unknown>", "{output:?}");
    let output = kubectl.run("--cluster site-a get widgets -A --no-headers", &[]).await?;
    ensure!(output.stdout.lines().count() == 2 && output.stderr.contains("cannot convert 2 objects"), "{output:?}");
    let output = kubectl.run(&format!("--cluster site-a get widgets.v1.{GROUP} -A -o yaml"), &[]).await?;
    ensure!(output.stdout.contains("size: 1"), "{output:?}");
    Ok(())
}

fn column(list: &Value, pointer: &str) -> Value {
    list["items"].as_array().into_iter().flatten().map(|item| item.pointer(pointer).cloned()).collect()
}
