//! Builds and parses DNS messages.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common_runtime::clock::now_ms;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType, TSigVerifier, TSigner};

use crate::QueryError;
use crate::plan::{Family, Prerequisite, Records, TsigKey, Update};

/// The clock skew that TSIG tolerates, in seconds (RFC 8945, 10).
pub const FUDGE_S: u16 = 300;

/// Parses a name as fully qualified.
pub fn fqdn(name: &str) -> Result<Name, QueryError> {
    let mut name = Name::from_ascii(name)?;
    name.set_fqdn(true);
    Ok(name)
}

pub fn query(name: &Name, record: RecordType, recursive: bool) -> Message {
    let mut message = Message::query();
    message.metadata.recursion_desired = recursive;
    message.add_query(Query::query(name.clone(), record));
    message
}

pub fn record_type(family: Family) -> RecordType {
    match family {
        Family::V4 => RecordType::A,
        Family::V6 => RecordType::AAAA,
    }
}

/// Fails on any response code but NOERROR and NXDOMAIN.
pub fn check_code(answer: &Message) -> Result<(), QueryError> {
    match answer.response_code {
        ResponseCode::NoError | ResponseCode::NXDomain => Ok(()),
        code => Err(QueryError::Code(code)),
    }
}

/// Extracts a name's addresses from the response for each of `families`, following CNAMEs.
pub fn records(name: &Name, families: &[Family], answers: &[Message]) -> Result<Records, QueryError> {
    let mut records =
        Records { authoritative: answers.iter().all(|answer| answer.authoritative), ..Records::default() };
    for (family, answer) in families.iter().zip(answers) {
        check_code(answer)?;
        let (owner, mut ttl_s) = follow_cnames(name, answer, &mut records);
        let mut found = false;
        for record in answer.answers.iter().filter(|record| record.name == owner) {
            let address: IpAddr = match &record.data {
                RData::A(address) => address.0.into(),
                RData::AAAA(address) => address.0.into(),
                _ => continue,
            };
            found = true;
            ttl_s = ttl_s.min(record.ttl);
            records.addresses.insert(address);
        }
        records.ttls_s[*family as usize] = if found { ttl_s } else { negative_ttl_s(answer).min(ttl_s) };
    }
    Ok(records)
}

/// Follows the CNAME chain, and returns the canonical name and the shortest TTL.
fn follow_cnames(name: &Name, answer: &Message, records: &mut Records) -> (Name, u32) {
    let mut owner = name.clone();
    let mut ttl_s = u32::MAX;
    // Limit the iterations, so that a CNAME loop ends.
    for _ in 0..answer.answers.len() {
        let alias = answer.answers.iter().find_map(|record| match &record.data {
            RData::CNAME(alias) if record.name == owner => Some((alias.0.clone(), record.ttl)),
            _ => None,
        });
        let Some((alias, alias_ttl_s)) = alias else { break };
        if owner == *name {
            records.alias = Some(name_text(&alias));
        }
        owner = alias;
        ttl_s = ttl_s.min(alias_ttl_s);
    }
    (owner, ttl_s)
}

/// The negative-caching TTL (RFC 2308, 5), or 0 without an SOA record.
fn negative_ttl_s(answer: &Message) -> u32 {
    let soa = answer.authorities.iter().find_map(|record| match &record.data {
        RData::SOA(soa) => Some(record.ttl.min(soa.minimum)),
        _ => None,
    });
    soa.unwrap_or(0)
}

/// The zone to which a server refers the client instead of answering.
pub fn referral(answer: &Message) -> Option<String> {
    let of_type = |wanted| answer.authorities.iter().find(|record| record.record_type() == wanted);
    let is_answer = answer.authoritative || !answer.answers.is_empty() || of_type(RecordType::SOA).is_some();
    of_type(RecordType::NS).filter(|_| !is_answer).map(|record| name_text(&record.name))
}

/// The targets of the NS records at `name`, in an answer or in a referral.
pub fn name_servers(name: &Name, answer: &Message) -> BTreeSet<String> {
    let records = answer.answers.iter().chain(&answer.authorities);
    let names = records.filter(|record| record.name == *name).filter_map(|record| match &record.data {
        RData::NS(server) => Some(name_text(&server.0)),
        _ => None,
    });
    names.collect()
}

pub fn update(update: &Update) -> Result<Message, QueryError> {
    let name = fqdn(&update.name)?;
    let mut message = Message::query();
    message.metadata.message_type = MessageType::Query;
    message.metadata.op_code = OpCode::Update;
    message.metadata.recursion_desired = false;
    message.add_query(Query::query(fqdn(&update.zone)?, RecordType::SOA));
    // Prerequisites use the answer section, and updates use the authority section (RFC 2136, 2).
    for expect in &update.prerequisites {
        match expect {
            Prerequisite::NoAlias => message.add_answer(empty_record(&name, RecordType::CNAME, DNSClass::NONE)),
            Prerequisite::None(family) => message.add_answer(empty_record(&name, record_type(*family), DNSClass::NONE)),
            Prerequisite::Is(_, addresses) => {
                message.add_answers(addresses.iter().map(|address| record(&name, 0, *address)))
            }
        };
    }
    for family in &update.deletes {
        message.add_authority(empty_record(&name, record_type(*family), DNSClass::ANY));
    }
    for address in &update.deleted_addresses {
        let mut deletion = record(&name, 0, *address);
        deletion.dns_class = DNSClass::NONE;
        message.add_authority(deletion);
    }
    message.add_authorities(update.adds.iter().map(|address| record(&name, update.ttl_s, *address)));
    Ok(message)
}

/// Signs a message, and returns the verifier of its response. The clocks may differ by `fudge_s` seconds.
pub fn sign(message: &mut Message, key: &TsigKey, fudge_s: u16) -> Result<Option<TSigVerifier>, QueryError> {
    let signer = TSigner::new(key.secret.to_vec(), key.algorithm.clone(), fqdn(&key.name)?, fudge_s);
    let signer = signer.map_err(|error| QueryError::Signer(Box::new(error)))?;
    Ok(message.finalize(&signer, now_ms().seconds())?)
}

/// The response code, and the error of TSIG if there is one.
pub fn codes(answer: &Message) -> (u16, Option<u16>) {
    (answer.response_code.into(), answer.signature().and_then(|record| record.data.error).map(u16::from))
}

/// The standard mnemonic of a response code.
pub fn code_text(code: ResponseCode) -> String {
    match code {
        ResponseCode::FormErr => "FORMERR".into(),
        ResponseCode::ServFail => "SERVFAIL".into(),
        ResponseCode::NotImp => "NOTIMP".into(),
        ResponseCode::Refused => "REFUSED (it does not allow this machine to query this name)".into(),
        other => format!("code {}", u16::from(other)),
    }
}

fn record(name: &Name, ttl_s: u32, address: IpAddr) -> Record {
    let data = match address {
        IpAddr::V4(address) => RData::A(address.into()),
        IpAddr::V6(address) => RData::AAAA(address.into()),
    };
    Record::from_rdata(name.clone(), ttl_s, data)
}

/// A record without RDATA. In an update, its class selects the operation.
fn empty_record(name: &Name, record: RecordType, class: DNSClass) -> Record {
    let mut bare = Record::update0(name.clone(), 0, record);
    bare.dns_class = class;
    bare
}

fn name_text(name: &Name) -> String {
    let mut text = name.to_ascii().to_ascii_lowercase();
    if text.ends_with('.') && text.len() > 1 {
        text.pop();
    }
    text
}

#[cfg(test)]
mod tests {
    use hickory_proto::rr::rdata::{CNAME, SOA};

    use super::*;

    fn name(text: &str) -> Name {
        fqdn(text).unwrap()
    }

    fn a(owner: &str, ttl_s: u32, address: &str) -> Record {
        record(&name(owner), ttl_s, address.parse().unwrap())
    }

    fn answer(records: Vec<Record>) -> Message {
        let mut message = Message::query();
        message.add_answers(records);
        message
    }

    #[test]
    fn aliases_are_followed_and_other_names_are_ignored() {
        let alias = |from: &str, to: &str| Record::from_rdata(name(from), 20, RData::CNAME(CNAME(name(to))));
        let v4 = answer(vec![
            a("c.x", 50, "10.0.0.1"),
            alias("B.x", "c.x"),
            alias("a.x", "b.X"),
            a("other.x", 1, "10.0.0.9"),
        ]);
        let mut v6 = answer(vec![]);
        let soa = SOA::new(name("x"), name("x"), 1, 1, 1, 1, 7);
        v6.add_authority(Record::from_rdata(name("x"), 30, RData::SOA(soa)));
        let parsed = records(&name("a.x"), &Family::ALL, &[v4, v6]).unwrap();
        assert_eq!(parsed.addresses, BTreeSet::from(["10.0.0.1".parse().unwrap()]));
        assert_eq!((parsed.alias.as_deref(), parsed.ttls_s), (Some("b.x"), [20, 7]));
        let cname_loop = answer(vec![alias("a.x", "b.x"), alias("b.x", "a.x")]);
        assert!(records(&name("a.x"), &Family::ALL, &[cname_loop.clone(), cname_loop]).unwrap().addresses.is_empty());
    }

    #[test]
    fn servfail_is_an_error_and_nxdomain_is_an_empty_answer() {
        let response_with_code = |code| {
            let mut message = answer(vec![]);
            message.metadata.response_code = code;
            message
        };
        let error = records(
            &name("a.x"),
            &Family::ALL,
            &[response_with_code(ResponseCode::NoError), response_with_code(ResponseCode::ServFail)],
        )
        .unwrap_err();
        assert_eq!(error.to_string(), "the server returned an error: SERVFAIL");
        let none = records(
            &name("a.x"),
            &Family::ALL,
            &[response_with_code(ResponseCode::NXDomain), response_with_code(ResponseCode::NXDomain)],
        )
        .unwrap();
        assert!(none.addresses.is_empty() && none.alias.is_none());
    }
}
