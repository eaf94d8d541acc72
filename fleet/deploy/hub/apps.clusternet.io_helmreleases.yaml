# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: helmreleases.apps.clusternet.io
  annotations:
    # Distinguishes this definition from that of another installation.
    fleet.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: apps.clusternet.io
  scope: Namespaced
  names:
    kind: HelmRelease
    listKind: HelmReleaseList
    plural: helmreleases
    singular: helmrelease
    shortNames: [hr]
    categories: [clusternet]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Chart, type: string, jsonPath: .spec.chart}
        - {name: Version, type: string, jsonPath: .spec.version}
        - {name: Repo, type: string, jsonPath: .spec.repo}
        - {name: Status, type: string, jsonPath: .status.phase}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Installed, type: string, jsonPath: .status.observation.chartVersion}
      schema:
        openAPIV3Schema:
          description: One chart in one cluster. The hub maintains it.
          type: object
          required: [spec]
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              required: [repo, chart, targetNamespace]
              properties:
                repo: {type: string, description: "The repository, as an https, http or oci URL."}
                chart: {type: string, description: The chart's name in the repository.}
                version: {type: string, description: The version or a range. The default is the latest version.}
                targetNamespace: {type: string, description: The release's namespace in the child.}
                chartPullSecret:
                  description: The Secret with the repository's username and password.
                  type: object
                  properties:
                    name: {type: string}
                    namespace: {type: string}
                plainHTTP: {type: boolean, description: Whether to reach an OCI registry without TLS.}
                createNamespace: {type: boolean, default: true, description: Whether to create the target namespace.}
                timeoutSeconds: {type: integer, format: int32, default: 300, description: The time limit of Helm. At most 3600.}
                wait: {type: boolean, description: Whether to wait until the objects are ready.}
                waitForJob: {type: boolean, description: Whether to wait for Jobs too.}
                replace: {type: boolean}
                atomic: {type: boolean, description: Whether to undo a failed installation.}
                upgradeAtomic: {type: boolean}
                skipCRDs: {type: boolean, description: Whether to skip the chart's CRDs.}
                replaceCRDs: {type: boolean}
                disableHooks: {type: boolean, description: Whether to skip hooks.}
                force: {type: boolean, description: Whether to force updates.}
                releaseName: {type: string, description: The release's name in the child.}
                overrides: {type: string, format: byte, description: The values in JSON.}
                uninstall:
                  type: boolean
                  description: Set by the hub to remove the contents from the child. Deleting this object removes nothing.
            status:
              type: object
              properties:
                phase: {type: string, maxLength: 63, description: "deployed, failed or uninstalled."}
                description: {type: string, maxLength: 4096, description: The cause of a failure.}
                version: {type: integer, format: int64, description: The release's revision.}
                firstDeployed: {type: string, maxLength: 4096, description: The time of the installation.}
                lastDeployed: {type: string, maxLength: 4096, description: The time of the last upgrade.}
                notes: {type: string, maxLength: 4096, description: Not used.}
                observedGeneration: {type: integer, format: int64, description: The generation that this status describes.}
                acceptedAt: {type: integer, format: int64, description: The Unix time in milliseconds at which the child last accepted a new spec.}
                isTemporary: {type: boolean, description: Whether the failure may pass without a change of the spec.}
                replacements:
                  description: The new workloads that must be ready before removed objects are deleted.
                  type: array
                  maxItems: 5000
                  items:
                    type: object
                    properties:
                      apiVersion: {type: string, maxLength: 317}
                      kind: {type: string, maxLength: 63}
                      namespace: {type: string, maxLength: 63}
                      name: {type: string, maxLength: 253}
                retiredObjects:
                  description: The objects of earlier revisions that are deleted once the current one serves.
                  type: array
                  maxItems: 5000
                  items:
                    type: object
                    properties:
                      apiVersion: {type: string, maxLength: 317}
                      kind: {type: string, maxLength: 63}
                      namespace: {type: string, maxLength: 63}
                      name: {type: string, maxLength: 253}
                observation:
                  description: The objects in the child. One that is not listed is current and has not drifted, unless isTruncated is true.
                  type: object
                  properties:
                    observedGeneration: {type: integer, format: int64, description: The generation whose objects were read.}
                    observedRefresh: {type: string, maxLength: 63, description: The refresh that this observation answers.}
                    error: {type: string, maxLength: 4096, description: The reason why nothing could be read.}
                    chartVersion: {type: string, maxLength: 4096, description: The version of the installed chart.}
                    isTruncated: {type: boolean, description: Whether objects with problems were omitted.}
                    objects:
                      description: The objects that have a problem or replicas, the worst first.
                      type: array
                      maxItems: 1000
                      items:
                        type: object
                        properties:
                          apiVersion: {type: string}
                          kind: {type: string}
                          namespace: {type: string}
                          name: {type: string}
                          health: {type: string, enum: [Current, Unknown, InProgress, Terminating, NotFound, Failed]}
                          reason: {type: string, maxLength: 63}
                          run: {type: string, maxLength: 64, description: The run of a Job that this entry describes.}
                          replicaStatus:
                            type: object
                            maxProperties: 16
                            additionalProperties: {type: integer, format: int32}
                          drift:
                            description: The first few paths of fields that differ from the parent's.
                            type: array
                            maxItems: 5
                            items: {type: string, maxLength: 200}
