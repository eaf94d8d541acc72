//! Describes whether the members of an etcd cluster hold the same data, for the preflight and the monitor.

use etcd_sync_core::etcd::members::Agreement;
use etcd_sync_core::link::side::Side;

pub const REMEDY: &str = "remove the member that differs, and add it again without its data (etcdctl member remove, \
                          etcdctl member add). For the steps, see \"Members that disagree\" in \
                          docs/troubleshooting.md";

pub fn describe_agreement(side: Side, agreement: &Agreement) -> String {
    match agreement {
        Agreement::SingleMember => format!("the {side} has one member"),
        Agreement::Agree { asked, not_asked } if not_asked.is_empty() => {
            format!("the {side}'s {asked} members hold the same data")
        }
        Agreement::Agree { asked, not_asked } => {
            let others = not_asked.iter().map(|(endpoint, reason)| format!("{endpoint}: {reason}"));
            let others: Vec<String> = others.collect();
            format!("{asked} of the {side}'s members hold the same data (not checked: {})", others.join("; "))
        }
        Agreement::Disagree { majority, outliers } if majority.is_empty() => format!(
            "the members of the {side}'s etcd hold different data, and no majority is known to agree: {}",
            outliers.join(", ")
        ),
        Agreement::Disagree { majority, outliers } => format!(
            "the members of the {side}'s etcd hold different data: {} {} from the majority ({})",
            outliers.join(", "),
            if outliers.len() == 1 { "differs" } else { "differ" },
            majority.join(", ")
        ),
        Agreement::NotCompared(reason) => format!("the {side}'s members were not checked ({reason})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn description_names_the_members_that_differ() {
        let names = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        let one = Agreement::Disagree { majority: names(&["a", "b"]), outliers: names(&["c"]) };
        assert!(describe_agreement(Side::Primary, &one).ends_with("c differs from the majority (a, b)"));
        let none = Agreement::Disagree { majority: Vec::new(), outliers: names(&["a", "b"]) };
        assert!(describe_agreement(Side::Standby, &none).ends_with("no majority is known to agree: a, b"));
        let part = Agreement::Agree { asked: 2, not_asked: vec![("c".into(), "away".into())] };
        assert_eq!(
            describe_agreement(Side::Standby, &part),
            "2 of the standby's members hold the same data (not checked: c: away)"
        );
    }
}
