use std::collections::BTreeSet;

use etcd_sync_core::object::encryption::{EncryptedBy, KeyUse};
use etcd_sync_model::findings::{Check, Finding, Level, refusal};

use super::encryption::{self, Probe, lacks_proof};
use crate::preflight::sources::samples::{Decrypts, Sample};

fn sample(resource: &str, name: &str, encrypted_by: Option<(&str, &str)>) -> Sample {
    Sample {
        key: format!("/registry/{resource}/{name}"),
        resource: resource.into(),
        is_written_locally: true,
        encrypted_by: encrypted_by.map(|(provider, key)| EncryptedBy { provider: provider.into(), key: key.into() }),
        decrypts: Decrypts::NotTried,
        key_use: None,
        api_version: None,
    }
}

/// Marks a sample as decrypted by key `number`, while the configuration encrypts new values with key `write_key`.
fn decrypted(sample: Sample, number: usize, write_key: usize) -> Sample {
    Sample {
        decrypts: Decrypts::Yes,
        key_use: Some(KeyUse { number, write_keys: BTreeSet::from([write_key]) }),
        ..sample
    }
}

fn secret(key: &str) -> Sample {
    sample("secrets", "team-a/s", Some(("aescbc", key)))
}

fn plain() -> Sample {
    sample("secrets", "team-a/p", None)
}

fn with_decryption(decrypts: Decrypts, mut sample: Sample) -> Sample {
    sample.decrypts = decrypts;
    sample
}

fn wrong_key() -> Decrypts {
    Decrypts::No("wrong key".into())
}

fn copied(mut sample: Sample) -> Sample {
    sample.is_written_locally = false;
    sample
}

/// The worst level of one check, and its text.
fn worst(findings: Vec<Finding>, check: Check) -> (Level, String) {
    let found = findings.iter().filter(|finding| finding.check == check).max_by_key(|finding| finding.level);
    let found = found.unwrap_or_else(|| panic!("{check:?} has no finding"));
    assert_eq!(found.fix.is_none(), found.level == Level::Pass, "exactly the warnings and failures have a remedy");
    (found.level, found.text())
}

fn encryption(config: bool, primary: &[Sample], standby: &[Sample]) -> (Level, String) {
    let facts = encryption::Input {
        is_first_sync: true,
        encryption_config: config,
        primary_samples: primary.to_vec(),
        standby_samples: standby.to_vec(),
        ..Default::default()
    };
    worst(encryption::decide(&facts), Check::Encryption)
}

#[test]
fn encryption_config_passes_only_if_the_standby_uses_its_keys() {
    let clear = || with_decryption(Decrypts::Yes, plain());
    let old = || decrypted(secret("old"), 1, 0);
    let new = || decrypted(secret("new"), 0, 0);
    for (primary, standby, level, part) in [
        (vec![clear()], vec![], Level::Pass, "none of 1"),
        (vec![clear()], vec![new()], Level::Pass, "can read unencrypted values"),
        (vec![new()], vec![new()], Level::Pass, "has the keys"),
        (vec![old()], vec![new(), old()], Level::Pass, "has the keys"),
        // The standby encrypts with the newest key of the file, which proves that it uses this file.
        (vec![new(), old()], vec![new()], Level::Pass, "has the keys"),
        (vec![old()], vec![new()], Level::Pass, "has the keys"),
        // The standby still uses the old key, as after a rotation on the primary only.
        (vec![new(), old()], vec![old()], Level::Fail, "has encrypted its own values with aescbc key old"),
        (vec![new()], vec![], Level::Fail, "no encrypted value of its own"),
        (vec![new()], vec![clear()], Level::Fail, "no encrypted value of its own"),
        (vec![new()], vec![copied(new())], Level::Fail, "no encrypted value of its own"),
        (
            vec![with_decryption(wrong_key(), secret("k"))],
            vec![],
            Level::Fail,
            "/registry/secrets/team-a/s, encrypted with aescbc key k",
        ),
        (
            vec![new()],
            vec![with_decryption(wrong_key(), secret("k"))],
            Level::Fail,
            "therefore uses a different configuration",
        ),
        (
            vec![clear()],
            vec![with_decryption(wrong_key(), secret("k"))],
            Level::Fail,
            "therefore uses a different configuration",
        ),
        // A value that was copied before the primary's keys changed only causes a warning, because it is copied again.
        (vec![new()], vec![new(), copied(with_decryption(wrong_key(), secret("x")))], Level::Warn, "write it again"),
        // The config has no identity provider for the resource.
        (vec![with_decryption(wrong_key(), plain())], vec![new()], Level::Fail, "not encrypted, cannot be read"),
        (vec![with_decryption(Decrypts::Unknown("no answer".into()), secret("k"))], vec![], Level::Fail, "KMS plugin"),
    ] {
        let (got, text) = encryption(true, &primary, &standby);
        assert!(got == level && text.contains(part), "{primary:?} {standby:?}: {got:?} {text}");
    }
}

#[test]
fn encryption_check_needs_test_secret_if_samples_do_not_show_standby_has_the_key() {
    let facts = |first, probe: Probe, more: &[Sample]| encryption::Input {
        is_first_sync: first,
        encryption_config: true,
        primary_samples: vec![decrypted(secret("k"), 0, 0)],
        standby_samples: [&[with_decryption(Decrypts::Yes, plain())], more].concat(),
        probe,
        ..Default::default()
    };
    let proof = decrypted(secret("k"), 0, 0);
    for (facts, lacks, level, part) in [
        (facts(true, Probe::Pending, &[]), true, Level::Warn, "`run` creates and deletes a test Secret"),
        (facts(true, Probe::Impossible, &[]), true, Level::Fail, "--standby-api-server"),
        (facts(true, Probe::Failed("refused".into()), &[]), true, Level::Fail, "refused"),
        (facts(true, Probe::Created, &[plain()]), true, Level::Fail, "does not encrypt a new Secret"),
        (facts(true, Probe::Created, &[proof]), false, Level::Pass, "has the keys"),
        // After the first sync, a missing proof is only a warning.
        (facts(false, Probe::Impossible, &[]), true, Level::Warn, "no encrypted value of its own"),
        (
            facts(true, Probe::Pending, &[with_decryption(wrong_key(), secret("x"))]),
            false,
            Level::Fail,
            "therefore uses a different configuration",
        ),
    ] {
        let (got, text) = worst(encryption::decide(&facts), Check::Encryption);
        assert!(got == level && text.contains(part) && lacks_proof(&facts) == lacks, "{facts:?}: {got:?} {text}");
        let allowed = worst(
            encryption::decide(&encryption::Input { allow_unproved_encryption: true, ..facts.clone() }),
            Check::Encryption,
        )
        .0;
        assert_eq!(allowed == Level::Fail, part.contains("different configuration"), "{text}");
    }
}

#[test]
fn encrypted_values_fail_without_an_encryption_config() {
    for (primary, standby, level, part) in [
        (vec![plain()], vec![plain()], Level::Pass, "none of 1"),
        (vec![secret("k")], vec![secret("k")], Level::Fail, "same name can still differ"),
        (vec![secret("k")], vec![], Level::Fail, "not proved"),
        (vec![secret("k")], vec![copied(secret("k"))], Level::Fail, "not proved"),
        (vec![secret("k")], vec![secret("x")], Level::Fail, "encrypted differently"),
        (vec![secret("k")], vec![plain()], Level::Fail, "; standby: not encrypted"),
        // A key rotation is in progress on the primary.
        (vec![secret("k"), secret("old")], vec![secret("k")], Level::Fail, "not proved"),
        (vec![plain()], vec![secret("k")], Level::Fail, "needs the identity provider"),
        (vec![plain()], vec![secret("k"), plain()], Level::Pass, "none of 1"),
        // A sample of another resource is no evidence either way.
        (vec![secret("k")], vec![sample("configmaps", "kube-system/c", None)], Level::Fail, "not proved"),
    ] {
        let (got, text) = encryption(false, &primary, &standby);
        assert!(got == level && text.contains(part), "{primary:?} {standby:?}: {got:?} {text}");
    }
}

#[test]
fn allow_unproved_encryption_does_not_waive_a_wrong_key() {
    let accepted = |config, primary: Sample, standby: Sample| {
        let facts = encryption::Input {
            is_first_sync: true,
            allow_unproved_encryption: true,
            encryption_config: config,
            primary_samples: vec![primary],
            standby_samples: vec![standby],
            ..Default::default()
        };
        worst(encryption::decide(&facts), Check::Encryption).0
    };
    assert_eq!(accepted(false, secret("k"), secret("k")), Level::Warn);
    assert_eq!(accepted(false, secret("k"), secret("x")), Level::Fail);
    assert_eq!(
        accepted(true, with_decryption(Decrypts::Unknown("away".into()), secret("k")), secret("k")),
        Level::Warn
    );
    assert_eq!(accepted(true, with_decryption(wrong_key(), secret("k")), secret("k")), Level::Fail);
}

#[test]
fn undecryptable_values_give_one_finding_per_resource() {
    let undecryptable = |resource, name| with_decryption(wrong_key(), sample(resource, name, Some(("aesgcm", "k"))));
    let facts = encryption::Input {
        encryption_config: true,
        primary_samples: vec![
            undecryptable("secrets", "a/1"),
            undecryptable("secrets", "a/2"),
            undecryptable("configmaps", "a/1"),
        ],
        ..Default::default()
    };
    let findings = encryption::decide(&facts);
    let failed: Vec<&Finding> = findings.iter().filter(|finding| finding.level == Level::Fail).collect();
    assert_eq!(failed.len(), 2);
    assert!(failed[1].evidence.contains("secrets/a/1") && failed[1].evidence.contains("and 1 more of secrets"));
    let refusal = refusal(&findings).unwrap();
    assert!(refusal.contains("configmaps/a/1") && refusal.contains(". Also: "), "{refusal}");
}
