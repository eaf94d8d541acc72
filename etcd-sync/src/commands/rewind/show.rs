//! `etcd-sync rewind show`. Stdout has only the objects, so that kubectl can read it.

use std::collections::BTreeMap;

use anyhow::Result;
use common_decode::mark::mark_old_uids;
use common_text::{count, escape};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_model::recovery::object::is_container;
use serde::Serialize;
use serde_json::Value;

use super::earlier::EarlierValues;
use super::flags::{ShowArgs, ViewArgs, ViewOutput};
use super::plan::view::Omission;
use crate::output::text::labelled;
use crate::output::{CommandOutcome, CommandReport, Ending, remark, show, to_json};
use crate::write_back::destination::Target;

/// The JSON document, which kubectl reads as a list. YAML is printed object by object instead.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShowReport {
    api_version: &'static str,
    kind: &'static str,
    items: Vec<Value>,
    notes: Vec<String>,
}

pub(super) async fn run(config: &Config, ShowArgs { view, export }: &ShowArgs) -> Result<Ending> {
    let options = &ViewArgs { show_values: view.show_values || *export, ..view.clone() };
    let target = match options.source.file() {
        Some(_) => None,
        None => Some(Target::find(config).await?),
    };
    let values = EarlierValues::read(config, target.as_ref(), options).await?;
    let viewer = values.viewer(options);
    let mut keys = values.keys();
    // kubectl must create Namespaces and CRDs before other objects.
    keys.sort_by_key(|key| !is_container(&values.scope, key));

    let mut report = ShowReport { api_version: "v1", kind: "List", items: Vec::new(), notes: values.notes.clone() };
    let mut is_complete = !values.is_incomplete;
    // The first key and the number of keys, for each reason.
    let mut omissions: BTreeMap<String, (String, u64)> = BTreeMap::new();
    let mut marked = 0;
    for key in keys {
        let mut document = viewer.show(&values.get(key).await?);
        if *export {
            document.export();
        }
        marked += u64::from(mark_old_uids(&mut document.content));
        let mut comment = String::new();
        if let Some(omission) = &document.omission {
            is_complete &= !matches!(omission, Omission::Undecryptable(_));
            let reason = escape(&omission.to_string());
            comment = format!("# {reason}\n");
            omissions.entry(reason).or_insert_with(|| (printable(key), 0)).1 += 1;
        }
        match options.output {
            ViewOutput::Yaml => show(&format!("---\n{comment}{}", document.yaml())),
            ViewOutput::Json => report.items.push(document.content),
        }
    }
    for (reason, (first, keys)) in omissions {
        let note = format!("For {}, such as {first}, {reason}.", count(keys, "object"));
        remark(&labelled("NOTE: ", &note));
        report.notes.push(note);
    }
    if marked > 0 {
        let note = format!(
            "API servers refuse {} with the UID of an owner or a claim, because applying those can destroy disks. Use \
             `etcd-sync rewind restore`, or pass --export.",
            count(marked, "object")
        );
        remark(&labelled("NOTE: ", &note));
        report.notes.push(note);
    }
    Ok(Ending::new(report, Ok(CommandOutcome::success_if(is_complete))))
}

impl CommandReport for ShowReport {
    fn text(&self) -> String {
        String::new()
    }

    fn json(&self) -> Value {
        to_json(self)
    }
}
