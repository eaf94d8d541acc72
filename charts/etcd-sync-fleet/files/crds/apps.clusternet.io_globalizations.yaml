apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: globalizations.apps.clusternet.io
  annotations:
    # Distinguishes this definition from that of another installation.
    fleet.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: apps.clusternet.io
  scope: Cluster
  names:
    kind: Globalization
    listKind: GlobalizationList
    plural: globalizations
    singular: globalization
    shortNames: [glob, global]
    categories: [clusternet]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          description: Overrides for a set of clusters.
          type: object
          required: [spec]
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              properties:
                clusterAffinity:
                  description: The labels of ManagedClusters. The default is all clusters.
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
                feed:
                  description: The object or HelmChart to change.
                  type: object
                  required: [apiVersion, kind, name]
                  properties:
                    apiVersion: {type: string, maxLength: 317}
                    kind: {type: string, maxLength: 63}
                    namespace: {type: string, maxLength: 63}
                    name: {type: string, maxLength: 253}
                priority: {type: integer, format: int32, minimum: 0, maximum: 1000, default: 500, description: Higher priorities apply later.}
                overridePolicy:
                  type: string
                  enum: [ApplyNow, ApplyLater]
                  default: ApplyLater
                  description: ApplyLater waits for the next change to the feed or the Subscription.
                overrides:
                  description: The changes, in order.
                  type: array
                  items:
                    type: object
                    required: [type, value]
                    properties:
                      name: {type: string}
                      type: {type: string, enum: [Helm, JSONPatch, MergePatch, FieldJSONPatch, FieldMergePatch]}
                      value: {type: string, description: The patch or the Helm values in YAML or JSON. At most 256 KiB.}
                      overrideChart: {type: boolean, description: Whether to change the HelmChart instead of its values.}
                      fieldPath: {type: string, description: The JSON pointer to the string that a field patch changes.}
                      fieldFormat: {type: string, enum: [JSON, YAML], description: The format of that string.}
