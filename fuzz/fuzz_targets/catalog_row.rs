//! Every value gives the catalog a row with valid JSON and a cell in every column, without a panic.
#![no_main]

use std::sync::LazyLock;

use etcd_sync_catalog_core::decode::{Decoder, Options, Origin, built_in_kinds, to_value};
use etcd_sync_catalog_core::table;
use libfuzzer_sys::fuzz_target;

static DECODER: LazyLock<Decoder> =
    LazyLock::new(|| Decoder::new(&Options { keep_managed_fields: true, ..Options::default() }).unwrap());

fuzz_target!(|plain: &[u8]| {
    // The resource in the key selects the conversion, the redaction and the table. So build a key that matches the
    // value's kind if that kind is built in.
    let kind = common_object::header(plain).map(|header| header.kind).unwrap_or_default();
    let key = match built_in_kinds().iter().find(|known| known.kind == kind).map(|known| &known.resource) {
        Some(resource) if resource.group.contains('.') => format!("{}/{}/name", resource.group, resource.resource),
        Some(resource) => format!("{}/name", resource.resource),
        None => "platform.tkestack.io/clusters/name".to_owned(),
    };
    let origin = Origin {
        cluster: "site-a",
        key: &key,
        relative_key: &key,
        revision: 2,
        create_revision: 1,
        is_encrypted: false,
    };
    let row = DECODER.etcd_value(origin, Ok(plain)).expect("every object has a row").row.row;
    let object = to_value(&row.object).expect("the row has valid JSON");
    table::cells(&row.resource, "site-a", &object, 0);
});
