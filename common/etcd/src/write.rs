//! Writes: sent once, to one member.

use bytes::Bytes;
use common_etcd_core::request::{Op, Txn, TxnReply};

use crate::cluster::Etcd;
use crate::connection::Method;
use crate::convert;
use crate::denial::KeySpan;
use crate::error::{Error, WriteError};
use crate::proto::TxnResponse;

const TXN: Method = Method::new("a transaction");

impl Etcd {
    /// Runs a transaction. It is sent to one member, and sent again only where the first one cannot have had an
    /// effect: the connection had ended before it, or etcd refused our authentication token.
    ///
    /// # Errors
    /// [`WriteError::NotApplied`] when etcd refused it or nothing was sent; [`WriteError::Unknown`] for everything
    /// else: read what it would have written before writing again.
    pub async fn txn(&self, txn: Txn) -> Result<TxnReply, WriteError> {
        let keys = KeySpan::of(&txn);
        let sent = self.inner.call_once(TXN, convert::txn(txn)).await;
        let response = sent.map_err(|fault| {
            if fault.no_effect {
                WriteError::NotApplied(fault.error.with_denied_span(keys))
            } else {
                WriteError::Unknown(fault.error)
            }
        })?;
        Ok(self.reply(response))
    }

    /// Reads several keys at one revision. Like every read, it is retried on the next member after a failure.
    pub async fn get_all(&self, keys: impl IntoIterator<Item = Bytes>) -> Result<TxnReply, Error> {
        let txn = Txn { success: keys.into_iter().map(|key| Op::Get { key }).collect(), ..Txn::default() };
        let method = Method { call: "a read", ..TXN };
        let keys = KeySpan::of(&txn);
        let response = self.inner.call_linearizable(method, convert::txn(txn), self.inner.request_timeout.into()).await;
        Ok(self.reply(response.map_err(|error| error.with_denied_span(keys))?))
    }

    fn reply(&self, response: TxnResponse) -> TxnReply {
        self.inner.record_head(response.header.as_ref());
        let ranges = response.responses.into_iter().filter_map(|op| op.range);
        TxnReply {
            succeeded: response.succeeded,
            revision: response.header.unwrap_or_default().revision,
            gets: ranges.map(|range| range.kvs.into_iter().next().map(convert::key_value)).collect(),
        }
    }
}
