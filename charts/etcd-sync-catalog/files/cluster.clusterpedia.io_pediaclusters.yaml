apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: pediaclusters.cluster.clusterpedia.io
  annotations:
    # Distinguishes this definition from that of an upstream Clusterpedia.
    catalog.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: cluster.clusterpedia.io
  scope: Cluster
  names:
    kind: PediaCluster
    listKind: PediaClusterList
    plural: pediaclusters
    singular: pediacluster
  versions:
    - name: v1alpha2
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Ready
          type: string
          jsonPath: .status.conditions[?(@.type == 'Ready')].status
        - name: Version
          type: string
          jsonPath: .status.version
        - name: APIServer
          type: string
          jsonPath: .status.apiserver
        - name: Validated
          type: string
          jsonPath: .status.conditions[?(@.type == 'Validated')].reason
          priority: 10
        - name: SynchroRunning
          type: string
          jsonPath: .status.conditions[?(@.type == 'SynchroRunning')].reason
          priority: 10
        - name: ClusterHealthy
          type: string
          jsonPath: .status.conditions[?(@.type == 'ClusterHealthy')].reason
          priority: 10
        - name: ShardingName
          type: string
          jsonPath: .status.shardingName
          priority: 10
      schema:
        openAPIV3Schema:
          description: A Kubernetes cluster whose objects the catalog stores.
          type: object
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              required: [syncResources]
              properties:
                kubeconfig:
                  description: A kubeconfig with inline credentials. It takes precedence over apiserver and the other data fields.
                  type: string
                  format: byte
                apiserver:
                  description: URL of the API server, or the path of a child cluster in the hub's proxy.
                  type: string
                caData:
                  description: CA certificates of the API server (PEM). The default is the system's CAs.
                  type: string
                  format: byte
                tokenData:
                  description: Bearer token.
                  type: string
                  format: byte
                certData:
                  description: Client certificate (PEM).
                  type: string
                  format: byte
                keyData:
                  description: Key of the client certificate (PEM).
                  type: string
                  format: byte
                authenticationFrom:
                  description: >-
                    Keys of Secrets in the catalog's namespace, used if there are no inline credentials.
                    Requires the feature gate ClusterAuthenticationFromSecret.
                  type: object
                  properties:
                    kubeconfig:
                      type: object
                      required: [name, key]
                      properties:
                        name: {type: string}
                        key: {type: string}
                    ca:
                      type: object
                      required: [name, key]
                      properties:
                        name: {type: string}
                        key: {type: string}
                    token:
                      type: object
                      required: [name, key]
                      properties:
                        name: {type: string}
                        key: {type: string}
                    cert:
                      type: object
                      required: [name, key]
                      properties:
                        name: {type: string}
                        key: {type: string}
                    key:
                      type: object
                      required: [name, key]
                      properties:
                        name: {type: string}
                        key: {type: string}
                syncResources:
                  description: Resources to copy into the catalog, by API group.
                  type: array
                  items:
                    type: object
                    required: [group, resources]
                    properties:
                      group:
                        description: API group. Use "" for the core group, or "*" with the feature gate AllowSyncAllResources.
                        type: string
                      versions:
                        description: Acceptable API versions. One of them is read, preferably the storage version.
                        type: array
                        items: {type: string}
                      resources:
                        description: Singular or plural resource names, or "*" for the whole group.
                        type: array
                        minItems: 1
                        items: {type: string}
                      eventsInvolvedResources:
                        description: Entries of resources whose events are copied too, or "*" for all of them.
                        type: array
                        items: {type: string}
                syncAllCustomResources:
                  description: Also copies all custom resources. Requires the feature gate AllowSyncAllCustomResources.
                  type: boolean
                syncResourcesRefName:
                  description: Name of a ClusterSyncResources object whose list is added to syncResources.
                  type: string
                shardingName:
                  description: Accepted for compatibility. The catalog does not shard.
                  type: string
            status:
              type: object
              properties:
                apiserver:
                  description: URL that the catalog connects to.
                  type: string
                version:
                  description: Kubernetes version of the cluster.
                  type: string
                shardingName: {type: string}
                conditions:
                  description: Validated, SynchroRunning, ClusterHealthy, and Ready, which is true if the other three are.
                  type: array
                  items:
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", "Unknown"]}
                      reason: {type: string}
                      message: {type: string}
                      observedGeneration: {type: integer, format: int64}
                      lastTransitionTime: {type: string, format: date-time}
                syncResources:
                  description: State of each selected resource, by API group.
                  type: array
                  items:
                    type: object
                    required: [group, resources]
                    properties:
                      group: {type: string}
                      resources:
                        type: array
                        items:
                          type: object
                          required: [name, kind, namespaced, syncConditions]
                          properties:
                            name: {type: string}
                            kind: {type: string}
                            namespaced: {type: boolean}
                            syncConditions:
                              type: array
                              items:
                                type: object
                                required: [version, status, lastTransitionTime]
                                properties:
                                  version: {type: string}
                                  syncVersion: {type: string}
                                  syncResource: {type: string}
                                  storageVersion: {type: string}
                                  storageResource: {type: string}
                                  status: {type: string}
                                  reason: {type: string}
                                  message: {type: string}
                                  initialListPhase: {type: boolean}
                                  lastTransitionTime: {type: string, format: date-time}
