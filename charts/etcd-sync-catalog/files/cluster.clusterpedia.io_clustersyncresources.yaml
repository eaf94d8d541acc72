apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clustersyncresources.cluster.clusterpedia.io
  annotations:
    # Distinguishes this definition from that of an upstream Clusterpedia.
    catalog.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: cluster.clusterpedia.io
  scope: Cluster
  names:
    kind: ClusterSyncResources
    listKind: ClusterSyncResourcesList
    plural: clustersyncresources
    singular: clustersyncresources
  versions:
    - name: v1alpha2
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          description: A list of resources that several PediaClusters can share.
          type: object
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              required: [syncResources]
              properties:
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
