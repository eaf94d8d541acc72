apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clusterimportpolicies.policy.clusterpedia.io
  annotations:
    # Distinguishes this definition from that of an upstream Clusterpedia.
    catalog.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: policy.clusterpedia.io
  scope: Cluster
  names:
    kind: ClusterImportPolicy
    listKind: ClusterImportPolicyList
    plural: clusterimportpolicies
    singular: clusterimportpolicy
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Validated
          type: string
          jsonPath: .status.conditions[?(@.type == 'Validated')].reason
        - name: Reconciling
          type: string
          jsonPath: .status.conditions[?(@.type == 'Reconciling')].reason
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          description: Creates a PediaCluster for each selected object of a resource.
          type: object
          required: [spec]
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              required: [source, nameTemplate, template, creationCondition]
              properties:
                source:
                  description: The objects to import, which templates read as .source.
                  type: object
                  required: [group, resource]
                  properties:
                    group:
                      description: API group. Use "" for the core group.
                      type: string
                    resource: {type: string}
                    versions:
                      description: Acceptable API versions. The default is the preferred version.
                      type: array
                      items: {type: string}
                    selectorTemplate:
                      description: Selects the objects for which it renders as true. The default is all objects.
                      type: string
                references:
                  description: Further objects, which templates read as .references.<key>. Each entry can use those before it.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [key]
                  items:
                    type: object
                    required: [key, group, resource, nameTemplate]
                    properties:
                      key: {type: string}
                      group:
                        description: API group. Use "" for the core group.
                        type: string
                      resource: {type: string}
                      versions:
                        description: Acceptable API versions. The default is the preferred version.
                        type: array
                        items: {type: string}
                      namespaceTemplate: {type: string}
                      nameTemplate: {type: string}
                nameTemplate:
                  description: Renders the name of the PediaClusterLifecycle and the PediaCluster from .source.
                  type: string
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
                  description: Validated and Reconciling.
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
