apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: pediaclusterlifecycles.policy.clusterpedia.io
  annotations:
    # Distinguishes this definition from that of an upstream Clusterpedia.
    catalog.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: policy.clusterpedia.io
  scope: Cluster
  names:
    kind: PediaClusterLifecycle
    listKind: PediaClusterLifecycleList
    plural: pediaclusterlifecycles
    singular: pediaclusterlifecycle
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Created
          type: string
          jsonPath: .status.conditions[?(@.type == 'Created')].reason
        - name: Updating
          type: string
          jsonPath: .status.conditions[?(@.type == 'Updating')].reason
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          description: The import of one source object. Its ClusterImportPolicy writes the spec.
          type: object
          required: [spec]
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              required: [source, template, creationCondition]
              properties:
                source:
                  type: object
                  required: [group, version, resource, name]
                  properties:
                    group: {type: string}
                    version: {type: string}
                    resource: {type: string}
                    namespace: {type: string}
                    name: {type: string}
                references:
                  description: Further objects, which templates read as .references.<key>. Each entry can use those before it.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [key]
                  items:
                    type: object
                    required: [key, group, version, resource, nameTemplate]
                    properties:
                      key: {type: string}
                      group: {type: string}
                      version: {type: string}
                      resource: {type: string}
                      namespaceTemplate: {type: string}
                      nameTemplate: {type: string}
                template:
                  description: Renders the PediaCluster as YAML. After its creation, only the address and the credentials are updated.
                  type: string
                creationCondition:
                  description: The PediaCluster is created once this renders as true.
                  type: string
            status:
              type: object
              properties:
                conditions:
                  description: Created and Updating.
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
                references:
                  description: The references that were found.
                  type: array
                  items:
                    type: object
                    required: [group, version, resource, name]
                    properties:
                      group: {type: string}
                      version: {type: string}
                      resource: {type: string}
                      namespace: {type: string}
                      name: {type: string}
