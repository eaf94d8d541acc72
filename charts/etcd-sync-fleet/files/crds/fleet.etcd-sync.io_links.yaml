apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: links.fleet.etcd-sync.io
  annotations:
    # Distinguishes this definition from that of another installation.
    fleet.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: fleet.etcd-sync.io
  scope: Namespaced
  names:
    kind: Link
    listKind: LinkList
    plural: links
    singular: link
    shortNames: [lnk]
    categories: [clusternet]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Primary, type: string, jsonPath: .spec.primary}
        - {name: Standby, type: string, jsonPath: .spec.standby}
        - {name: Role, type: string, jsonPath: .status.role}
        - {name: Lag, type: integer, jsonPath: .status.lagSeconds}
        - {name: Headroom, type: integer, jsonPath: .status.headroomSeconds}
        - {name: Verdict, type: string, jsonPath: .status.verdict}
        - {name: Checked, type: date, jsonPath: .status.verdictAt}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: The replication from a primary to a standby, as the standby's agent last reported it.
          type: object
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              properties:
                link: {type: string, maxLength: 253, description: The synchronizer's --link.}
                primary: {type: string, maxLength: 253, description: The cluster that is copied.}
                standby: {type: string, maxLength: 253, description: The agent's cluster.}
            status:
              description: The state according to the monitor. Unknown values are absent.
              type: object
              properties:
                role: {type: string, maxLength: 253, description: The role of the agent's cluster.}
                phase: {type: string, maxLength: 253, description: "first-sync, resync or streaming."}
                pausedReason: {type: string, maxLength: 1024, description: Present while replication is paused.}
                leader: {type: string, maxLength: 253, description: The leading synchronizer.}
                lagSeconds: {type: integer, format: int64, minimum: 0, description: The age of the oldest change that is not applied yet.}
                lagRevisions: {type: integer, format: int64, minimum: 0, description: Revisions that are not applied yet.}
                headroomSeconds: {type: integer, format: int64, minimum: 0, description: The time until compaction passes the checkpoint.}
                sourceDemoted: {type: boolean, description: Whether a switchover to another standby has demoted the primary.}
                followed: {type: boolean, description: Whether the other cluster is the standby of this promoted one.}
                observedAt: {type: string, format: date-time, description: The time at which the monitor read the replication state.}
                missed: {type: integer, format: int64, minimum: 0, description: Keys that are only on the primary.}
                surplus: {type: integer, format: int64, minimum: 0, description: Keys that are only on the standby.}
                mismatched: {type: integer, format: int64, minimum: 0, description: Keys whose values differ.}
                waiting: {type: integer, format: int64, minimum: 0, description: Objects that wait for the promotion.}
                verdictAt: {type: string, format: date-time, description: The end of the comparison that gave the counts.}
                verdict: {type: string, enum: [Consistent, NotConsistent, CannotTell], description: The result of the newest comparison.}
                message: {type: string, maxLength: 1024, description: The reason for the verdict CannotTell.}
                rank: {type: integer, minimum: 0, description: A sort key that is lowest for the worst state.}
