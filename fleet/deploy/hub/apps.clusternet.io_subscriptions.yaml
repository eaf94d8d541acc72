# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: subscriptions.apps.clusternet.io
  annotations:
    # Distinguishes this definition from that of another installation.
    fleet.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: apps.clusternet.io
  scope: Namespaced
  names:
    kind: Subscription
    listKind: SubscriptionList
    plural: subscriptions
    singular: subscription
    shortNames: [sub, subs]
    categories: [clusternet]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Desired, type: integer, jsonPath: .status.desiredReleases}
        - {name: Completed, type: integer, jsonPath: .status.completedReleases}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
        - {name: Rollout, type: string, jsonPath: .status.rollout.phase, priority: 1}
        - {name: Reason, type: string, jsonPath: .status.reason, priority: 1}
      schema:
        openAPIV3Schema:
          description: A request to deploy feeds to a set of clusters.
          type: object
          required: [spec]
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              required: [subscribers, feeds]
              properties:
                subscribers:
                  description: The selectors, of which a cluster must match at least one.
                  type: array
                  items:
                    type: object
                    required: [clusterAffinity]
                    properties:
                      clusterAffinity:
                        description: The labels of ManagedClusters. An empty selector matches all clusters.
                        type: object
                        x-kubernetes-map-type: atomic
                        properties:
                          matchLabels:
                            type: object
                            additionalProperties: {type: string}
                          matchExpressions:
                            type: array
                            items:
                              type: object
                              required: [key, operator]
                              properties:
                                key: {type: string}
                                operator: {type: string}
                                values:
                                  type: array
                                  items: {type: string}
                      weight: {type: integer, format: int32, description: The weight of each of these clusters in a static division.}
                      subGroupStrategy:
                        description: The part of these clusters to choose, with schedulingBySubGroup. The default is all.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        properties:
                          minClusters: {type: integer, format: int32, minimum: 0, description: The number of clusters.}
                feeds:
                  description: The objects of the shadow API and the HelmCharts to deploy. At most 500.
                  type: array
                  items:
                    type: object
                    required: [apiVersion, kind, name]
                    properties:
                      apiVersion: {type: string, maxLength: 317}
                      kind: {type: string, maxLength: 63}
                      namespace: {type: string, maxLength: 63}
                      name: {type: string, maxLength: 253}
                schedulingStrategy:
                  description: Whether each cluster runs all replicas of a workload, or a share of them.
                  type: string
                  enum: [Replication, Dividing]
                  default: Replication
                dividingScheduling:
                  description: The settings of Dividing.
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  properties:
                    type: {type: string, enum: [Static, Dynamic], description: "By weights (the default), or by free capacity."}
                    dynamicDividing:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                      properties:
                        strategy: {type: string, enum: [Spread, Binpack], description: "In proportion to the capacity (the default), or in few clusters."}
                        minClusters: {type: integer, format: int32, description: Ignored.}
                        maxClusters: {type: integer, format: int32, description: Ignored.}
                        preferredClusters: {x-kubernetes-preserve-unknown-fields: true, description: Ignored.}
                        topologySpreadConstraints: {x-kubernetes-preserve-unknown-fields: true, description: Ignored.}
                schedulingBySubGroup: {type: boolean, description: Whether to apply each subscriber's subGroupStrategy.}
                clusterTolerations:
                  description: The taints of ManagedClusters that exclude no cluster.
                  type: array
                  items:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    properties:
                      key: {type: string}
                      operator: {type: string, description: Equal or Exists.}
                      value: {type: string}
                      effect: {type: string}
                      tolerationSeconds: {type: integer, format: int64, description: The time until a NoExecute taint evicts.}
                silentClusters:
                  description: Lets other clusters take over from one whose heartbeats have stopped.
                  type: object
                  required: [tolerationSeconds]
                  properties:
                    tolerationSeconds: {type: integer, format: int32, minimum: 0, description: The time for which it keeps its replicas.}
                    moveWorkloadsWithClaims: {type: boolean, description: Whether workloads with claims move too. They may then run twice.}
                rollout:
                  description: The order and the pace in which clusters receive a change. Without it, all change at once.
                  type: object
                  properties:
                    maxConcurrent: {type: integer, format: int32, minimum: 1, description: The number of clusters that change at once. The default is 1.}
                    waitSeconds: {type: integer, format: int32, minimum: 0, description: The time for which a changed cluster must stay healthy before the next starts.}
                    timeoutSeconds: {type: integer, format: int32, minimum: 1, description: The time within which a changed cluster must become healthy. The default is 600.}
                    requireHealthyLink: {type: boolean, description: Whether a cluster is healthy only if its Link is streaming and consistent.}
                    stages:
                      description: A cluster belongs to the first stage that matches, or else follows all of them.
                      type: array
                      maxItems: 50
                      items:
                        type: object
                        required: [name, clusterAffinity]
                        properties:
                          name: {type: string, minLength: 1, maxLength: 63}
                          clusterAffinity:
                            description: The labels of ManagedClusters.
                            type: object
                            x-kubernetes-map-type: atomic
                            properties:
                              matchLabels:
                                type: object
                                additionalProperties: {type: string}
                              matchExpressions:
                                type: array
                                items:
                                  type: object
                                  required: [key, operator]
                                  properties:
                                    key: {type: string}
                                    operator: {type: string}
                                    values:
                                      type: array
                                      items: {type: string}
                          maxConcurrent: {type: integer, format: int32, minimum: 1, description: Replaces the rollout's value.}
                          waitSeconds: {type: integer, format: int32, minimum: 0, description: Replaces the rollout's value.}
                schedulerName: {type: string, description: Ignored.}
                priority: {type: integer, format: int32, description: Ignored.}
                preemptionPolicy: {type: string, description: Ignored.}
            status:
              type: object
              properties:
                bindingClusters:
                  description: The selected ManagedClusters, as namespace/name.
                  type: array
                  items: {type: string}
                desiredReleases: {type: integer, format: int64, description: The number of selected clusters.}
                completedReleases: {type: integer, format: int64, description: The number of clusters in which everything is deployed.}
                reason: {type: string, maxLength: 4096, description: The first few problems. Each Base has those of its cluster.}
                observedGeneration: {type: integer, format: int64, description: The generation that this status describes.}
                specHash: {type: integer, format: int64, description: Not used.}
                replicas:
                  description: The replicas assigned to each of bindingClusters, by divided workload.
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                placement:
                  description: The reasons why clusters were chosen or not.
                  type: array
                  items:
                    type: object
                    properties:
                      chosen: {type: boolean}
                      reason:
                        type: string
                        enum: [Selected, CapacityUnknown, Tainted, Evicted, Silent, SilentTooLong, SubGroupFull, NotSelected]
                      message: {type: string, maxLength: 4096}
                      count: {type: integer, format: int64}
                      clusters:
                        description: The ManagedClusters, as namespace/name. NotSelected lists at most 100.
                        type: array
                        items: {type: string}
                rollout:
                  description: The progress of a staged rollout.
                  type: object
                  properties:
                    phase: {type: string, enum: [Progressing, Paused, Stopped, Complete]}
                    message: {type: string, maxLength: 4096}
                    observedRefresh: {type: string, maxLength: 63, description: The refresh that this status answers.}
                    resumeToken: {type: string, description: The annotation value that resumes a stopped rollout.}
                    stages:
                      type: array
                      items:
                        type: object
                        properties:
                          name: {type: string}
                          clusters: {type: integer, format: int64}
                          updated: {type: integer, format: int64}
                conditions:
                  description: Ready, Present, Healthy, InSync and FieldsSupported.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", Unknown]}
                      reason: {type: string}
                      message: {type: string, maxLength: 4096}
                      observedGeneration: {type: integer, format: int64}
                      lastTransitionTime: {type: string, format: date-time}
                aggregatedStatuses:
                  description: The health, drift and replicas of each feed, in all selected clusters and in the worst of them.
                  type: array
                  items: {type: object, x-kubernetes-preserve-unknown-fields: true}
