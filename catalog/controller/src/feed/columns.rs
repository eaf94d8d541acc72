//! Reads the printer columns of a resource from its table, for a cluster whose CRDs cannot be read.

use std::future::pending;
use std::time::Duration;

use etcd_sync_catalog_core::kind::PrinterColumn;
use etcd_sync_catalog_core::table::custom::described_columns;
use serde::Deserialize;
use tokio::time::sleep;

use super::target::Target;
use super::writer::Writer;
use crate::remote::Remote;

/// Polling interval for printer columns, whose changes cannot be watched.
const INTERVAL: Duration = Duration::from_secs(300);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Table {
    column_definitions: Vec<PrinterColumn>,
}

/// Fetches and stores the printer columns if the target has none. On failure, the stored columns are kept.
pub async fn read(remote: &Remote, writer: &Writer<'_>, target: &Target) {
    if target.lacks_columns
        && let Ok(table) = remote.table::<Table>(&target.path()).await
    {
        writer.set_columns(target, described_columns(table.column_definitions)).await;
    }
}

/// Repeats [`read`] from time to time.
pub async fn keep_reading(remote: &Remote, writer: &Writer<'_>, target: &Target) -> ! {
    if !target.lacks_columns {
        pending::<()>().await;
    }
    loop {
        sleep(INTERVAL).await;
        read(remote, writer, target).await;
    }
}
