# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: descriptions.apps.clusternet.io
  annotations:
    # Distinguishes this definition from that of another installation.
    fleet.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: apps.clusternet.io
  scope: Namespaced
  names:
    kind: Description
    listKind: DescriptionList
    plural: descriptions
    singular: description
    shortNames: [desc]
    categories: [clusternet]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Deployer, type: string, jsonPath: .spec.deployer}
        - {name: Status, type: string, jsonPath: .status.phase}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Reason, type: string, jsonPath: .status.reason, priority: 1}
      schema:
        openAPIV3Schema:
          description: The rendered feeds of one Base for one deployer. The hub maintains it.
          type: object
          required: [spec]
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              required: [deployer]
              properties:
                deployer: {type: string, enum: [Helm, Generic]}
                charts:
                  description: The HelmCharts.
                  type: array
                  items:
                    type: object
                    required: [namespace, name]
                    properties:
                      namespace: {type: string}
                      name: {type: string}
                raw:
                  description: The objects, or the values of each chart, in JSON.
                  type: array
                  items: {type: string, format: byte}
                chartRaw:
                  description: Each HelmChart after its overrides, in JSON.
                  type: array
                  items: {type: string, format: byte}
                uninstall:
                  type: boolean
                  description: Set by the hub to remove the contents from the child. Deleting this object removes nothing.
            status:
              type: object
              properties:
                phase: {type: string, enum: [Pending, Success, Failure, Installing, Upgrading, Uninstalling, Uninstalled, Superseded, Unknown]}
                reason: {type: string, maxLength: 4096, description: The cause of a failure.}
                observedGeneration: {type: integer, format: int64, description: The generation that this status describes.}
                failedObjects:
                  description: The objects that the last attempt could not apply.
                  type: array
                  maxItems: 500
                  items:
                    type: object
                    properties:
                      apiVersion: {type: string, maxLength: 317}
                      kind: {type: string, maxLength: 63}
                      namespace: {type: string, maxLength: 63}
                      name: {type: string, maxLength: 253}
                jobs:
                  description: The Jobs with a TTL that were created. They run again only if their template changes.
                  type: array
                  maxItems: 5000
                  items:
                    type: object
                    properties:
                      namespace: {type: string, maxLength: 63}
                      name: {type: string, maxLength: 253}
                      templateHash: {type: string, maxLength: 64}
                      earliestExpiry: {type: integer, format: int64, description: The Unix time before which the TTL cannot remove the Job.}
                      outcome: {type: string, maxLength: 32, description: "Complete, Failed or Unknown."}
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
                manifestStatuses:
                  description: The objects that may exist in the child.
                  type: array
                  maxItems: 5000
                  items:
                    type: object
                    properties:
                      apiVersion: {type: string, maxLength: 317}
                      kind: {type: string, maxLength: 63}
                      namespace: {type: string, maxLength: 63}
                      name: {type: string, maxLength: 253}
                      observedStatus: {type: object, description: Not used.}
