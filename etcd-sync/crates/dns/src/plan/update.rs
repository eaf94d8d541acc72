//! An RFC 2136 update that replaces a domain's addresses if they are unchanged since they were read.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::IpAddr;

use super::name::is_in_zone;
use super::{Family, NameServer, Records, Target, list};

/// One update message. A server applies it atomically, and only if all prerequisites hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    /// Normalized by [`super::name`].
    pub zone: String,
    pub name: String,
    pub prerequisites: Vec<Prerequisite>,
    /// The families whose records are deleted.
    pub deletes: Vec<Family>,
    /// The addresses whose single records are deleted.
    pub deleted_addresses: BTreeSet<IpAddr>,
    pub adds: BTreeSet<IpAddr>,
    pub ttl_s: u32,
}

/// A prerequisite (RFC 2136, 2.4).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Prerequisite {
    /// The name has exactly these addresses of their family; never empty.
    Is(Family, BTreeSet<IpAddr>),
    /// The name has no address of this family.
    None(Family),
    /// The name has no CNAME record.
    NoAlias,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} is not in the zone {zone}: set --dns-zone to the zone that contains --domain")]
pub struct NotInZone {
    pub name: String,
    pub zone: String,
}

/// An existing record that prevents the update.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordConflict {
    /// The name is a CNAME, so it cannot have address records.
    #[error(
        "{name} is an alias (CNAME) of {alias}, so it cannot have address records. Change {alias} instead (by hand, \
         or with --domain {alias} and its zone), or delete the CNAME and run the command again"
    )]
    Alias { name: String, alias: String },
    #[error(
        "{name} points at {found}, which etcd-sync did not set, so it was not deleted. Find out who uses it, then \
         delete it by hand"
    )]
    UnexpectedAddresses { name: String, found: String },
}

impl Update {
    /// Builds the update from the current records to the target, or `None` if they match. Records that are already
    /// correct become prerequisites too, so that the result is exactly the target.
    pub fn to_target(zone: &str, target: &Target, current: &Records) -> Result<Option<Update>, RecordConflict> {
        if target.is_set(current) {
            return Ok(None);
        }
        Update::to_addresses(zone, target, &target.addresses, &current.without_wildcard()).map(Some)
    }

    /// Builds an update that changes nothing, but needs the same prerequisites and permissions as the one to the
    /// target. Servers check permissions for each name and type, so it deletes an absent address of each type.
    pub fn rehearsal(zone: &str, target: &Target, current: &Records) -> Result<Option<Update>, RecordConflict> {
        let Some(update) = Update::to_target(zone, target, current)? else { return Ok(None) };
        let changed = update.deletes.iter().copied().chain(Family::among(&update.adds));
        let deleted_addresses = changed.filter_map(|family| absent_address(family, &current.addresses)).collect();
        Ok(Some(Update { deletes: Vec::new(), deleted_addresses, adds: BTreeSet::new(), ..update }))
    }

    /// Builds an update without changes, which succeeds only if the name itself has exactly these addresses.
    pub fn expecting(zone: &str, name: &str, addresses: &BTreeSet<IpAddr>) -> Update {
        let of_families = Family::ALL.map(|family| match family.of(addresses) {
            present if present.is_empty() => Prerequisite::None(family),
            present => Prerequisite::Is(family, present),
        });
        Update {
            zone: zone.to_owned(),
            name: name.to_owned(),
            prerequisites: [Prerequisite::NoAlias].into_iter().chain(of_families).collect(),
            deletes: Vec::new(),
            deleted_addresses: BTreeSet::new(),
            adds: BTreeSet::new(),
            ttl_s: 0,
        }
    }

    /// Builds the update that deletes the name, or `None` if it is absent. Fails if it has addresses outside the
    /// target.
    pub fn removal(zone: &str, target: &Target, current: &Records) -> Result<Option<Update>, RecordConflict> {
        if current.is_wildcard || current.addresses.is_empty() {
            return Ok(None);
        }
        if !current.addresses.is_subset(&target.addresses) {
            return Err(RecordConflict::UnexpectedAddresses {
                name: target.name.clone(),
                found: list(&current.addresses),
            });
        }
        Update::to_addresses(zone, target, &BTreeSet::new(), current).map(Some)
    }

    fn to_addresses(
        zone: &str,
        target: &Target,
        wanted: &BTreeSet<IpAddr>,
        current: &Records,
    ) -> Result<Update, RecordConflict> {
        let name = &target.name;
        if let Some(alias) = &current.alias {
            return Err(RecordConflict::Alias { name: name.clone(), alias: alias.clone() });
        }
        let mut update = Update { ttl_s: target.ttl_s, ..Update::expecting(zone, name, &current.addresses) };
        for family in Family::ALL {
            let old = family.of(&current.addresses);
            let new = family.of(wanted);
            if old == new && current.ttl_of(family) == target.ttl_s {
                continue;
            }
            if !old.is_empty() {
                update.deletes.push(family);
            }
            update.adds.extend(new);
        }
        Ok(update)
    }

    /// Renders the update as `nsupdate` input.
    pub fn nsupdate(&self, server: &NameServer) -> String {
        let Update { name, ttl_s, .. } = self;
        let mut text = format!("server {} {}\nzone {}.\n", server.host, server.port, self.zone);
        for prerequisite in &self.prerequisites {
            let _ = match prerequisite {
                Prerequisite::NoAlias => writeln!(text, "prereq nxrrset {name}. CNAME"),
                Prerequisite::None(family) => writeln!(text, "prereq nxrrset {name}. {}", family.record()),
                Prerequisite::Is(family, addresses) => addresses
                    .iter()
                    .try_for_each(|address| writeln!(text, "prereq yxrrset {name}. {} {address}", family.record())),
            };
        }
        for family in &self.deletes {
            let _ = writeln!(text, "update delete {name}. {}", family.record());
        }
        for address in &self.deleted_addresses {
            let _ = writeln!(text, "update delete {name}. {} {address}", record(address));
        }
        for address in &self.adds {
            let _ = writeln!(text, "update add {name}. {ttl_s} {} {address}", record(address));
        }
        text.push_str("send\n");
        text
    }
}

impl Target {
    pub fn check_zone(&self, zone: &str) -> Result<(), NotInZone> {
        if is_in_zone(&self.name, zone) {
            return Ok(());
        }
        Err(NotInZone { name: self.name.clone(), zone: zone.to_owned() })
    }
}

/// The type of an address's record.
pub(super) fn record(address: &IpAddr) -> &'static str {
    if address.is_ipv4() { "A" } else { "AAAA" }
}

/// An address from the ranges for documentation that is not `present`.
fn absent_address(family: Family, present: &BTreeSet<IpAddr>) -> Option<IpAddr> {
    let mut candidates = (0..=u8::MAX).map(|last| match family {
        Family::V4 => IpAddr::from([192, 0, 2, last]),
        Family::V6 => IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, u16::from(last)]),
    });
    candidates.find(|address| !present.contains(address))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::propagation::tests::{addresses, target};
    use super::*;

    fn current(of: &[&str]) -> Records {
        Records { addresses: addresses(of), ttls_s: [60; 2], authoritative: true, ..Records::default() }
    }

    #[test]
    fn single_update_replaces_a_and_aaaa_records() {
        let target = target(&["10.0.0.2", "fd00::2"]);
        let update = Update::to_target("example.com", &target, &current(&["10.0.0.1", "10.0.0.9", "fd00::1"])).unwrap();
        assert_eq!(
            update.unwrap().nsupdate(&NameServer { host: "10.1.0.2".into(), port: 53 }),
            "server 10.1.0.2 53\nzone example.com.\n\
             prereq nxrrset global.example.com. CNAME\n\
             prereq yxrrset global.example.com. A 10.0.0.1\n\
             prereq yxrrset global.example.com. A 10.0.0.9\n\
             prereq yxrrset global.example.com. AAAA fd00::1\n\
             update delete global.example.com. A\n\
             update delete global.example.com. AAAA\n\
             update add global.example.com. 60 A 10.0.0.2\n\
             update add global.example.com. 60 AAAA fd00::2\n\
             send\n"
        );
    }

    #[test]
    fn address_family_absent_from_the_target_is_deleted() {
        let update =
            Update::to_target("example.com", &target(&["10.0.0.2"]), &current(&["10.0.0.2", "fd00::1"])).unwrap();
        let update = update.unwrap();
        assert_eq!((update.deletes, update.adds.len()), (vec![Family::V6], 0));
        assert_eq!(update.prerequisites[1], Prerequisite::Is(Family::V4, addresses(&["10.0.0.2"])));
    }

    #[test]
    fn update_for_a_new_name_requires_that_it_has_no_records() {
        let update = Update::to_target("example.com", &target(&["10.0.0.2"]), &current(&[])).unwrap().unwrap();
        assert_eq!(
            update.prerequisites,
            [Prerequisite::NoAlias, Prerequisite::None(Family::V4), Prerequisite::None(Family::V6)]
        );
        assert!(update.deletes.is_empty());
    }

    #[test]
    fn update_of_a_cname_is_refused_and_reports_the_alias() {
        let records = Records { alias: Some("b.example.com".into()), ..current(&["10.0.0.2"]) };
        let error = Update::to_target("example.com", &target(&["10.0.0.3"]), &records).unwrap_err().to_string();
        assert!(error.starts_with("global.example.com is an alias (CNAME) of b.example.com"), "{error}");
        // An alias that already resolves to the target is no conflict.
        assert_eq!(Update::to_target("example.com", &target(&["10.0.0.2"]), &records).unwrap(), None);
    }

    #[test]
    fn removal_deletes_only_the_target_addresses() {
        let target = target(&["10.0.0.2"]);
        let update = Update::removal("example.com", &target, &current(&["10.0.0.2"])).unwrap().unwrap();
        assert_eq!((update.deletes, update.adds.len()), (vec![Family::V4], 0));
        assert_eq!(Update::removal("example.com", &target, &current(&[])).unwrap(), None);
        let error =
            Update::removal("example.com", &target, &current(&["10.0.0.2", "10.0.0.9"])).unwrap_err().to_string();
        assert!(error.contains("10.0.0.2, 10.0.0.9"), "{error}");
    }

    #[test]
    fn rehearsal_touches_the_same_types_and_no_present_address() {
        let target = target(&["10.0.0.2"]);
        let current = current(&["192.0.2.0", "fd00::1"]);
        let real = Update::to_target("example.com", &target, &current).unwrap().unwrap();
        let rehearsal = Update::rehearsal("example.com", &target, &current).unwrap().unwrap();
        assert_eq!(rehearsal.prerequisites, real.prerequisites);
        assert_eq!(rehearsal.deleted_addresses, addresses(&["192.0.2.1", "2001:db8::"]));
        assert!(rehearsal.deletes.is_empty() && rehearsal.adds.is_empty());
    }

    fn address_sets() -> impl Strategy<Value = BTreeSet<IpAddr>> {
        let one = prop_oneof![
            (0..4u8).prop_map(|n| IpAddr::from([10, 0, 0, n])),
            (0..4u16).prop_map(|n| { IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, n]) })
        ];
        proptest::collection::btree_set(one, 0..5)
    }

    proptest! {
        /// Models a server: the prerequisites hold for the old records, and the update produces the target.
        #[test]
        fn applying_the_update_produces_the_target(before in address_sets(), wanted in address_sets()) {
            let target = Target { name: "a.b".into(), addresses: wanted.clone(), ttl_s: 1 };
            let records = Records { addresses: before.clone(), ..Records::default() };
            let Some(update) = Update::to_target("b", &target, &records).unwrap() else {
                prop_assert_eq!(before, wanted);
                return Ok(());
            };
            for prerequisite in &update.prerequisites {
                match prerequisite {
                    Prerequisite::NoAlias => {}
                    Prerequisite::None(family) => prop_assert!(family.of(&before).is_empty()),
                    Prerequisite::Is(family, addresses) => {
                        prop_assert!(!addresses.is_empty());
                        prop_assert_eq!(&family.of(&before), addresses);
                    }
                }
            }
            let kept = before.into_iter().filter(|address| !update.deletes.iter().any(|family| family.has(address)));
            let after: BTreeSet<IpAddr> = kept.chain(update.adds).collect();
            prop_assert_eq!(after, wanted);
        }
    }
}
