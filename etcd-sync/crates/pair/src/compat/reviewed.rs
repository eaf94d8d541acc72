//! Supports `--reviewed CHECK:TEXT` of release 082be663, where TEXT could be any part of a warning's message.

use etcd_sync_model::findings::{Warning, WarningId};

/// Renders a warning as release 082be663 did. `None` if that release lacked the warning, or if its subject is its text.
pub fn released_text(warning: &Warning) -> Option<String> {
    let mut subjects = warning.subjects.iter();
    let mut text = String::new();
    for (index, section) in template(warning.id)?.split(['[', ']']).enumerate() {
        let is_optional = index % 2 == 1;
        if is_optional {
            text.extend(
                subjects.next().filter(|subject| !subject.is_empty()).map(|subject| section.replace("{}", subject)),
            );
            continue;
        }
        let mut literals = section.split("{}");
        text.extend(literals.next());
        for literal in literals {
            text.extend([subjects.next()?.as_str(), literal]);
        }
    }
    if warning.id == WarningId::LastComparisonUsed {
        text = text.replace("no key is missed", "no key is missing").replace(" missed at the ", " missing at the ");
    }
    Some(text.replace("(timed out after ", "(no answer within ").replace(": timed out after ", ": no answer within "))
}

/// Returns a warning's legacy text template. Each `{}` takes the next subject. A section in brackets is omitted if its
/// subject is empty or absent.
fn template(id: WarningId) -> Option<&'static str> {
    use WarningId::*;
    Some(match id {
        Unfinished => "the {} check could not run ({})",
        OtherKeyInUse => {
            "it is not proved that the standby's API server can decrypt the primary's {} (encrypted with {}). It has \
             encrypted its own values with {}[ (accepted with {})]"
        }
        TestSecretUnencrypted => {
            "it is not proved that the standby's API server can decrypt the primary's {} (encrypted with {}). It \
             does not encrypt a new Secret{}[ (accepted with {})]"
        }
        TestSecretFailed => {
            "it is not proved that the standby's API server can decrypt the primary's {} (encrypted with {}). The \
             standby holds no encrypted value of its own, and a test Secret could not be created there: {}[ \
             (accepted with {})]"
        }
        NoEncryptedValue => {
            "it is not proved that the standby's API server can decrypt the primary's {} (encrypted with {}). The \
             standby holds no encrypted value of its own{}[ (accepted with {})]"
        }
        KmsUnavailable => "the primary's {} could not be decrypted just now ({}){}[ (accepted with {})]",
        UnreadableCopy => "the standby's {} {}{}",
        IdentityProviderUnproved => {
            "{} are encrypted on the standby ({}), but not on the primary. It is not proved that the standby's API \
             server can read unencrypted values, which needs the identity provider[ (accepted with {})]"
        }
        NoEncryptionConfig => {
            "the primary's {} are encrypted with {}, and it is not proved that the standby's API server can decrypt \
             them. Keys with the same name can still differ[ (accepted with {})]"
        }
        NoKubernetesData => "the standby's etcd holds no Kubernetes data, but the primary's does (below {})",
        PrefixesUnknown => "the primary's prefixes are not known: the primary does not answer ({})",
        UnusedRulesFile => "--rules-file {} has no effect: the file does not exist",
        UnusedPlainPrefix => "--plain-prefix {} has no effect: the primary has no key below it",
        UnusedExcludeNamespace => "--exclude-namespace {} has no effect: the primary has no such namespace",
        UnusedDefer => "--defer {} has no effect: the primary has no such objects and no such CRD",
        UnusedRule => "this rule matches nothing on the primary: {}",
        UnknownCheck => "--reviewed {} has no effect: no check has this name",
        DiscoveryFailed => "the {}'s API versions cannot be read ({})",
        VersionSkew => "the primary runs Kubernetes {}, but the standby runs {}",
        VersionNotServed => "the primary stores {}{} as {}, which the standby's API server ({}) does not serve",
        MissingSigningKey => {
            "service account tokens will get 401 after a switch, because the standby lacks one of the primary's \
             signing keys"
        }
        DifferentIssuer => {
            "service account tokens will get 401 after a switch, because the standby uses a different issuer"
        }
        VersionProblem => "{} member {}: {}",
        StatusDenied => {
            "the {}'s etcd denies its status to this user. Its version, size and alarms are not checked, and its \
             Raft log cannot be used to detect a restore from a backup"
        }
        SmallQuota => {
            "the standby's quota may be too small: the primary uses {}, and the standby uses {} of its {} quota"
        }
        SmallDefaultQuota => {
            "the standby's quota may be too small: the primary uses {}, and the standby uses {} of its (assumed) {} \
             quota"
        }
        NoSpaceForPromotion => {
            "the promotion would exceed the standby's quota, and its etcd would refuse all writes. It uses {} of {}, \
             and the waiting objects need {} more. The quota is not known, so etcd's default is assumed"
        }
        PrimaryAlarm => "the primary's etcd has raised alarms ({})",
        AlarmsUnknown => "it is not known whether the standby's etcd has raised an alarm",
        LastComparisonUsed => "the clusters cannot be compared now ({}); in the monitor's last comparison{}: {}",
        NotCompared => "it is not known whether keys are missing[ ({})][. The monitor has no result either ({})]",
        SurplusKeys => "[in the monitor's last comparison, {}: ]only the standby has {}: {}",
        ReplicationPaused => "replication is paused: {}",
        NoLeader => "no synchronizer is running",
        SavedValues => "the standby has saved {} that it deleted or overwrote",
        BehindWithoutLeader => "the standby is {} behind the primary, and no synchronizer is running",
        NotCaughtUp => "the standby is {} behind, and did not catch up within {}",
        LagUnknown => "the lag cannot be measured: the primary does not answer ({}){}",
        NotStreaming => "the lag cannot be measured: the standby is not consistent with any revision of the primary",
        HighLag => "the standby was {} behind, and caught up within {}",
        HeadroomUnknown => "the primary's remaining history cannot be measured: {}",
        CheckpointCompacted => "the primary has compacted past the checkpoint, so a resync is needed",
        LowHeadroom => "at the current write rate, the primary compacts past the checkpoint in {} ({})",
        PrimaryDown => "the primary does not answer ({})",
        StaleWatches => {
            "clients with watches must be restarted after a switch. A resumed watch would get neither changes nor an \
             error (standby revision {}, primary {})"
        }
        PausedKinds => "{} paused: {}",
        AddressNotSet => "the address of the {}'s API server is not set",
        UnusableSettings => "the {}'s API server was not checked ({})",
        ServerDown => "the {}'s API server does not answer ({})",
        NotReady => "the {}'s API server {} is not ready: {}",
        UnreadableCertificate => "the certificate of {} cannot be read ({})",
        ExpiredCa => "{} expired on {} ({} ago; {})",
        ExpiresSoon => "{} expires on {} (in {}; {})",
        ClockSkew => "the clock of {} is {} {} this machine's",
        MachinesNotChecked => "the {}'s {} cannot be checked: the address of its API server is not set",
        UnreadableMachines => "the {}'s Machines cannot be read ({})",
        EffectsUnknown => "it is not known which objects have effects outside the clusters ({})",
        LiveCopies => "{} should wait for the promotion, but have live copies on the standby",
        NoProfile => "{} have no profile, so their effect on the standby is not known",
        NotCounted => "it is not known which user data is not synchronized ({})",
        LeasedKeys => "not synchronized: {} with a lease",
        DefaultNamespace => "not synchronized: {} in the namespace default",
        OutsidePrefixes => "not synchronized: {} outside the prefixes, such as {}",
        ContentRule => "not synchronized: {} excluded by the rule '{}'",
        LinkNotStreaming => "the link {} is not streaming, so its keys may be out of date",
        MissingUser => "a user exists only on the primary: {}",
        MissingRole => "a user lacks a role on the standby: {}",
        MissingPermission => "a role lacks a permission on the standby: {}",
        UsersUnknown => "it is not known whether the standby has the primary's users ({})",
        AuthenticationDiffers => "authentication is on in the {}'s etcd and off in the {}'s",
        QueryFailed => "{} {} did not resolve {} ({})",
        NoAddress => "no name server returns an address of {}",
        AlreadySwitched => "{} already points at the standby ({}), according to {} {}",
        LongTtl => "{} has a TTL of {} s, according to {} {}",
        PortClosed => {
            "a synchronizer streams from the primary, but its client port is not reachable from here ({}; {})"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn legacy_warning_text_calls_missed_keys_missing() {
        for (summary, released) in [
            ("no key is missed (3 keys compared)", "no key is missing (3 keys compared)"),
            ("1 key missed at the primary's revision 7", "1 key missing at the primary's revision 7"),
        ] {
            let text = released_text(&WarningId::LastComparisonUsed.about(&[&"refused", &"", &summary])).unwrap();
            assert!(text.ends_with(released), "{text}");
        }
    }

    #[test]
    fn legacy_warning_text_omits_sections_with_empty_arguments() {
        let text =
            |error: &str, monitor: &str| released_text(&WarningId::NotCompared.about(&[&error, &monitor])).unwrap();
        let start = "it is not known whether keys are missing";
        assert_eq!(text("", ""), start);
        assert_eq!(text("https://a: timed out after 5s", ""), format!("{start} (https://a: no answer within 5s)"));
        assert_eq!(text("timed out after 5s", ""), format!("{start} (no answer within 5s)"));
        assert_eq!(text("[::1] {}", ""), format!("{start} ([::1] {{}})"));
        assert_eq!(text("", "refused"), format!("{start}. The monitor has no result either (refused)"));
    }
}
