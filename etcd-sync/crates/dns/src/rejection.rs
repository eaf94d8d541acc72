//! Finds the cause of a rejected update if its response code is ambiguous.
//!
//! Knot answers NOTAUTH both for an unknown zone and for a missing key. PowerDNS answers REFUSED both for a missing
//! permission and for any fault of the signature, including its time.

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::RecordType;

use super::servers::{Server, first_success};
use super::{QueryError, message, wire};
use crate::plan::{Rejected, TsigKey};

/// Returns `None` if further queries show nothing beyond the codes in `response`.
pub async fn find_cause(server: &Server, zone: &str, response: &Message) -> Option<Rejected> {
    let question = message::query(&message::fqdn(zone).ok()?, RecordType::SOA, false);
    let label = server.label.clone();
    match (&server.key, response.response_code) {
        (None, ResponseCode::NotAuth) => {
            let has_zone = server.has_zone(zone).await.ok()?;
            has_zone.then(|| Rejected::KeyRequired { server: label, zone: zone.to_owned() })
        }
        (Some(key), ResponseCode::NotAuth | ResponseCode::Refused) if response.signature().is_none() => {
            if accepts_signature(server, &question, key, message::FUDGE_S).await.ok()? {
                return None;
            }
            // The client chooses the tolerance, up to 18 hours. Only this query gets it, never an update.
            Some(if accepts_signature(server, &question, key, u16::MAX).await.ok()? {
                Rejected::Clock { server: label }
            } else {
                Rejected::Signature { server: label, key: key.name.clone() }
            })
        }
        _ => None,
    }
}

async fn accepts_signature(
    server: &Server,
    question: &Message,
    key: &TsigKey,
    fudge_s: u16,
) -> Result<bool, QueryError> {
    let mut signed = question.clone();
    message::sign(&mut signed, key, fudge_s)?;
    let answer = first_success(server.addresses.clone()?, async |address| Ok(wire::query(address, &signed).await?));
    Ok(answer.await?.response_code != ResponseCode::NotAuth)
}
