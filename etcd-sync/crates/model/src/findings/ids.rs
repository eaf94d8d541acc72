//! The names of checks and warnings. Users write them in `--accept` and `--reviewed`, so they must not change.

use serde::Serialize;

/// Defines an enum with a fixed name for each variant.
macro_rules! named_enum {
    ($(#[$doc:meta])* $enum:ident { $($variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
        pub enum $enum {
            $(#[serde(rename = $name)] $variant,)*
        }

        impl $enum {
            pub const ALL: [$enum; [$($name),*].len()] = [$($enum::$variant),*];

            pub fn name(self) -> &'static str {
                match self {
                    $($enum::$variant => $name,)*
                }
            }
        }
    };
}

named_enum! {
    /// The checks, in the order of a report. docs/preflight.md describes them.
    Check {
        Comparison = "check",
        Values = "values",
        Synchronizer = "synchronizer",
        Lag = "lag",
        Headroom = "headroom",
        Role = "role",
        Failover = "failover",
        Encryption = "encryption",
        Prefix = "prefix",
        Rules = "rules",
        Filtered = "filtered",
        Conflicts = "conflicts",
        ApiVersions = "api-versions",
        Networks = "networks",
        Tokens = "tokens",
        EtcdVersions = "etcd-versions",
        Quota = "quota",
        Alarms = "alarms",
        Revisions = "revisions",
        Members = "members",
        Users = "users",
        ApiServers = "api-servers",
        Certificates = "certificates",
        Clocks = "clocks",
        Machines = "machines",
        Volumes = "volumes",
        Outside = "outside",
        Dns = "dns",
        ClientPort = "client-port",
    }
}

named_enum! {
    /// The kind of a warning, independent of its wording.
    WarningId {
        Unfinished = "unfinished",
        OtherKeyInUse = "other-key-in-use",
        TestSecretUnencrypted = "test-secret-unencrypted",
        TestSecretFailed = "test-secret-failed",
        NoEncryptedValue = "no-encrypted-value",
        KmsUnavailable = "kms-unavailable",
        UnreadableCopy = "unreadable-copy",
        IdentityProviderUnproved = "identity-provider-unproved",
        NoEncryptionConfig = "no-encryption-config",
        NoKubernetesData = "no-kubernetes-data",
        PrefixesUnknown = "prefixes-unknown",
        UnusedRulesFile = "unused-rules-file",
        UnusedPlainPrefix = "unused-plain-prefix",
        UnusedExcludeNamespace = "unused-exclude-namespace",
        UnusedDefer = "unused-defer",
        UnusedRule = "unused-rule",
        WorkloadCluster = "workload-cluster",
        UnknownCluster = "unknown-cluster",
        SharedObject = "shared-object",
        Plugin = "plugin",
        Installer = "installer",
        UnknownCheck = "unknown-check",
        DiscoveryFailed = "discovery-failed",
        VersionSkew = "version-skew",
        VersionNotServed = "version-not-served",
        MissingSigningKey = "missing-signing-key",
        DifferentIssuer = "different-issuer",
        VersionProblem = "version-problem",
        StatusDenied = "status-denied",
        NoCompaction = "no-compaction",
        SmallQuota = "small-quota",
        SmallDefaultQuota = "small-default-quota",
        NoSpaceForPromotion = "no-space-for-promotion",
        PrimaryAlarm = "primary-alarm",
        AlarmsUnknown = "alarms-unknown",
        LastComparisonUsed = "last-comparison-used",
        NotCompared = "not-compared",
        SurplusKeys = "surplus-keys",
        ReplicationPaused = "replication-paused",
        NoLeader = "no-leader",
        SavedValues = "saved-values",
        BehindWithoutLeader = "behind-without-leader",
        NotCaughtUp = "not-caught-up",
        LagUnknown = "lag-unknown",
        NotStreaming = "not-streaming",
        HighLag = "high-lag",
        HeadroomUnknown = "headroom-unknown",
        CheckpointCompacted = "checkpoint-compacted",
        LowHeadroom = "low-headroom",
        PrimaryDown = "primary-down",
        HistoryCompacted = "history-compacted",
        HistoryUnknown = "history-unknown",
        UnfinishedRun = "unfinished-run",
        Proxy = "proxy",
        MissingKeys = "missing-keys",
        NoUsableComparison = "no-usable-comparison",
        StaleWatches = "stale-watches",
        PausedKinds = "paused-kinds",
        MembersDisagree = "members-disagree",
        AddressNotSet = "address-not-set",
        UnusableSettings = "unusable-settings",
        ServerDown = "server-down",
        NotReady = "not-ready",
        UnreadableResources = "unreadable-resources",
        ServersNotAsked = "servers-not-asked",
        UnreadableCertificate = "unreadable-certificate",
        ExpiredCa = "expired-ca",
        ExpiresSoon = "expires-soon",
        ClockSkew = "clock-skew",
        MachinesNotChecked = "machines-not-checked",
        UnreadableMachines = "unreadable-machines",
        PrimaryPods = "primary-pods",
        StandbyPods = "standby-pods",
        PodsUnknown = "pods-unknown",
        StandbyCordoned = "standby-cordoned",
        CordonsUnknown = "cordons-unknown",
        EffectsUnknown = "effects-unknown",
        LiveCopies = "live-copies",
        NoProfile = "no-profile",
        NotPassive = "not-passive",
        MissingHold = "missing-hold",
        NoPodBlock = "no-pod-block",
        MissingPodBlock = "missing-pod-block",
        UnblockedPods = "unblocked-pods",
        WebhookNotReady = "webhook-not-ready",
        Conflict = "conflict",
        SearchFailed = "search-failed",
        NotCounted = "not-counted",
        LeasedKeys = "leased-keys",
        V2Keys = "v2-keys",
        DefaultNamespace = "default-namespace",
        OutsidePrefixes = "outside-prefixes",
        ContentRule = "content-rule",
        LinkNotStreaming = "link-not-streaming",
        MissingUser = "missing-user",
        MissingRole = "missing-role",
        MissingPermission = "missing-permission",
        UsersUnknown = "users-unknown",
        AuthenticationDiffers = "authentication-differs",
        QueryFailed = "query-failed",
        NoAddress = "no-address",
        AlreadySwitched = "already-switched",
        LongTtl = "long-ttl",
        OtherAddress = "other-address",
        UpdateFails = "update-fails",
        NoResolver = "no-resolver",
        PortClosed = "port-closed",
        MemberUnreachable = "member-unreachable",
    }
}
