//! Conflict kinds, with their effects and remedies.

use etcd_sync_core::named_enum;

named_enum! {
    /// A kind of conflict between the objects of the two clusters. Reports list them in this order.
    #[derive(Hash)]
    Kind::id {
        /// The standby has an object with the same key and a different UID.
        OtherUid = "other-uid",
        /// None of the object's owners will exist on the standby.
        OwnerAbsent = "owner-absent",
        /// Only some of the object's owners will exist on the standby.
        OwnerReferenceAbsent = "owner-reference-absent",
        /// A local Service already uses the cluster IP.
        ClusterIp = "cluster-ip",
        /// A local Service already uses the node port.
        NodePort = "node-port",
        /// A waiting Service, Ingress or Gateway with the same name as a local one.
        EntryPointName = "entry-point-name",
        /// A waiting object with the same name as a local one that may stand for data.
        OwnObject = "own-object",
        /// A claim with the same name as a bound local one.
        OwnClaim = "own-claim",
        /// A PersistentVolume whose claim will not be on the standby.
        VolumeClaimAbsent = "volume-claim-absent",
        /// A PersistentVolume whose claim has a different UID on the standby.
        VolumeClaimOtherUid = "volume-claim-other-uid",
        /// A PersistentVolume with the same name as a local volume.
        VolumeName = "volume-name",
        /// A PersistentVolume whose zone or node affinity matches no node of the standby.
        VolumeZone = "volume-zone",
        /// An admission webhook with failurePolicy Fail, whose Service is not in scope.
        WebhookFail = "webhook-fail",
        /// An admission webhook with failurePolicy Ignore, whose Service is not in scope.
        WebhookIgnore = "webhook-ignore",
        /// A CRD whose conversion webhook's Service is not in scope.
        ConversionWebhook = "conversion-webhook",
        /// A namespace that the primary is deleting.
        NamespaceDeleting = "namespace-deleting",
        /// A CRD that the primary is deleting.
        CrdDeleting = "crd-deleting",
        /// Values of a built-in resource in a version that the standby may not know.
        StorageVersion = "storage-version",
        /// Synchronized or local custom resources in a version that the primary's CRD does not list.
        CustomVersion = "custom-version",
        /// The standby's CRD is newer than the primary's.
        NewerDefinition = "newer-definition",
        /// An APIService whose Service is not in scope, or an admission policy binding whose parameters are not in
        /// scope.
        ReferenceAbsent = "reference-absent",
        /// A RoleBinding that is not in scope, for a ServiceAccount that is in scope.
        BindingAbsent = "binding-absent",
        /// A binding in scope, for a ServiceAccount that is not in scope and that the standby does not have.
        AccountAbsent = "account-absent",
        /// An object with an address or a node name of the primary in it.
        NamesPrimary = "names-primary",
        /// A resource whose controllers change external systems from both clusters.
        ActsOutside = "acts-outside",
    }
}

impl Kind {
    /// Whether conflicts of this kind are normal on a healthy pair. For example, every claim provisioned for a
    /// scheduled pod contains a node name. The preflight check `outside` rates [`Kind::ActsOutside`] separately.
    pub fn is_harmless(self) -> bool {
        use Kind::{AccountAbsent, ActsOutside, CrdDeleting, NamesPrimary, NamespaceDeleting, OwnerReferenceAbsent};
        matches!(
            self,
            OwnerReferenceAbsent | AccountAbsent | NamespaceDeleting | CrdDeleting | NamesPrimary | ActsOutside
        )
    }

    pub fn name(self) -> &'static str {
        match self {
            Kind::OtherUid => "another object under the same key",
            Kind::OwnerAbsent => "none of its owners will be there",
            Kind::OwnerReferenceAbsent => "some of its owners will not be there",
            Kind::ClusterIp => "the cluster IP is a local Service's",
            Kind::NodePort => "the node port is a local Service's",
            Kind::EntryPointName => "the standby has a Service, Ingress or Gateway of its own under that name",
            Kind::OwnObject => "the standby has its own object under the name of a waiting one",
            Kind::OwnClaim => "the standby has its own bound claim under that name",
            Kind::VolumeClaimAbsent => "the volume's claim will not be there",
            Kind::VolumeClaimOtherUid => "the volume's claim is another object",
            Kind::VolumeName => "the standby has a volume of its own under that name",
            Kind::VolumeZone => "no node of the standby matches the volume's zone or node affinity",
            Kind::WebhookFail => "the webhook's Service is not synchronized, failurePolicy Fail",
            Kind::WebhookIgnore => "the webhook's Service is not synchronized, failurePolicy Ignore",
            Kind::ConversionWebhook => "the conversion webhook's Service is not synchronized",
            Kind::NamespaceDeleting => "the primary is deleting the namespace",
            Kind::CrdDeleting => "the primary is deleting the definition",
            Kind::StorageVersion => "stored in a version that the standby may not read",
            Kind::CustomVersion => "stored in a version that the primary's definition does not name",
            Kind::NewerDefinition => "the standby's definition is newer",
            Kind::ReferenceAbsent => "its Service or its parameters are not synchronized",
            Kind::BindingAbsent => "the binding of a synchronized account is not synchronized",
            Kind::AccountAbsent => "the account of a binding is not synchronized",
            Kind::NamesPrimary => "has an address or a node name of the primary",
            Kind::ActsOutside => "changes resources outside the cluster, from both clusters",
        }
    }

    /// The effect on the standby.
    pub fn effect(self) -> &'static str {
        match self {
            Kind::OtherUid => {
                "The standby's object is saved, and replaced in place. Dependents of the old object stay until \
                 kube-controller-manager restarts on the standby, and are then deleted."
            }
            Kind::OwnerAbsent => {
                "The standby's garbage collector deletes the copy, because none of its owners exists there. For a \
                 token Secret, the token controller deletes it."
            }
            Kind::OwnerReferenceAbsent => {
                "The standby's garbage collector removes the missing owners from the copy, which then differs from \
                 the primary's object."
            }
            Kind::ClusterIp => {
                "Two Services on the standby have the same cluster IP. Either of them may receive the traffic."
            }
            Kind::NodePort => {
                "Two Services on the standby have the same node port. One of them is not reachable on that port."
            }
            Kind::EntryPointName | Kind::OwnObject => {
                "The promotion keeps the standby's object. The primary's keeps waiting, with its dependents."
            }
            Kind::OwnClaim => {
                "After a promotion, the workloads use the standby's data. The primary's claim and volume are omitted."
            }
            Kind::VolumeClaimAbsent => {
                "The standby's volume controller finds no claim and releases the volume. With reclaim policy Delete, \
                 the real volume is destroyed. If both clusters use the same storage, the primary loses it too."
            }
            Kind::VolumeClaimOtherUid => {
                "The standby's volume controller releases the volume while the standby's claim is not the one that \
                 the volume refers to. With reclaim policy Delete, the real volume is destroyed."
            }
            Kind::VolumeName => {
                "The primary's volume and its claim are not live on the standby, and are not activated by a \
                 promotion."
            }
            Kind::VolumeZone => "Pods that use the volume cannot be scheduled on the standby, so they stay Pending.",
            Kind::WebhookFail => {
                "The standby's API server calls a Service that is not synchronized. If that Service does not answer \
                 with a certificate from the primary's CA, all writes that match the webhook are refused, even after \
                 a failover."
            }
            Kind::WebhookIgnore => {
                "The standby's API server calls a Service that is not synchronized. If that Service does not answer, \
                 writes wait for the webhook's timeout and are then accepted unchecked."
            }
            Kind::ConversionWebhook => {
                "The standby's API server converts objects through a Service that is not synchronized. If that \
                 Service does not answer, the objects can be read, written and listed only in their stored version."
            }
            Kind::NamespaceDeleting => {
                "The standby deletes everything in its copy of the namespace five seconds after it arrives."
            }
            Kind::CrdDeleting => "The standby deletes all custom resources of the copied CRD.",
            Kind::StorageVersion => {
                "The standby's API server is not known to read this version, and one value that it cannot decode \
                 stops it from serving the whole resource. This kind is paused, unless the standby serves a newer \
                 version."
            }
            Kind::CustomVersion => {
                "The standby's API server cannot convert these objects, so listing the resource and deleting \
                 namespaces fail. If the object is the standby's own, the CRD is paused instead."
            }
            Kind::NewerDefinition => {
                "This CRD is paused, and the standby keeps its own. Its custom resources are still synchronized."
            }
            Kind::ReferenceAbsent => {
                "The object is filtered, because it would make the standby's API server refuse requests. It is \
                 missing after a switch."
            }
            Kind::BindingAbsent => {
                "The account lacks these rights on the standby. An aggregated API server or a controller that needs them does not start there."
            }
            Kind::AccountAbsent => {
                "The binding has no effect on the standby until somebody creates an account of that name there."
            }
            Kind::NamesPrimary => {
                "The object is copied unchanged, so it still points at the old primary after a switch."
            }
            Kind::ActsOutside => {
                "The objects are live, so each controller that is not held acts on them. Jobs can run twice, and \
                 machines, certificates and load balancers can be created twice."
            }
        }
    }

    /// The recommended action.
    pub fn remedy(self) -> &'static str {
        match self {
            Kind::OtherUid => {
                "To keep the listed dependents, exclude the key with --rule. If one of them has a finalizer, the copy \
                 waits for an approval."
            }
            Kind::OwnerAbsent => {
                "Exclude the object with --rule, or include its owner. If the owner is missing on the primary too, \
                 the primary's garbage collector will soon delete the object."
            }
            Kind::OwnerReferenceAbsent => "No action is needed. To keep the references, include the missing owners.",
            Kind::ClusterIp => {
                "Recreate the standby's Service with another address, or reserve a separate address range for each \
                 cluster's local Services."
            }
            Kind::NodePort => "Change the node port of one of the two Services.",
            Kind::EntryPointName => "Delete the standby's object, or exclude the name with --rule to keep it.",
            Kind::OwnObject => {
                "If the standby's object holds a replica of the data, exclude the name with --rule. Delete it only if \
                 it holds no data."
            }
            Kind::OwnClaim => {
                "Check that the standby's volume has a current replica of the data. Delete the standby's claim only \
                 if it holds no data."
            }
            Kind::VolumeClaimAbsent => {
                "Set persistentVolumeReclaimPolicy to Retain on the primary, or exclude the volume with --rule, before \
                 the first sync."
            }
            Kind::VolumeClaimOtherUid => {
                "Set persistentVolumeReclaimPolicy to Retain on the primary before the first sync."
            }
            Kind::VolumeName => "Recreate one of the two volumes with another name.",
            Kind::VolumeZone => {
                "Add a node that can reach the volume to the standby, or move the data to storage that both clusters \
                 can use."
            }
            Kind::WebhookFail | Kind::WebhookIgnore => {
                "Install the same service on the standby with the same CA, or exclude the configuration with --rule."
            }
            Kind::ConversionWebhook => "Install the same service on the standby with the same CA.",
            Kind::NamespaceDeleting | Kind::CrdDeleting => {
                "Wait until the primary has deleted it, or find out which finalizer blocks the deletion there."
            }
            Kind::StorageVersion => {
                "Run the primary's Kubernetes version on the standby, or migrate the stored objects on the primary \
                 first."
            }
            Kind::CustomVersion => {
                "On the cluster that these objects come from, migrate them to a version that the primary's CRD lists."
            }
            Kind::NewerDefinition => {
                "Upgrade the CRD on the primary too. To replace the standby's CRD anyway, include it by name with \
                 --rule."
            }
            Kind::ReferenceAbsent => {
                "Install the same component on the standby, or include the Service or the parameters with --rule."
            }
            Kind::BindingAbsent => {
                "Include the binding and its Role by name with --rule, or create them on the standby."
            }
            Kind::AccountAbsent => "Install the same component on the standby, or exclude the binding with --rule.",
            Kind::NamesPrimary => {
                "Use the platform's domain in the object. Or exclude it with --rule, and create a separate one on \
                 the standby."
            }
            Kind::ActsOutside => "If their controller runs on the standby, hold it with --hold-controller.",
        }
    }
}
