# The Multi-Cluster Services API, for clusters that do not have it. Use `kubectl create`, which replaces no existing CRD.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: serviceexports.multicluster.x-k8s.io
spec:
  group: multicluster.x-k8s.io
  scope: Namespaced
  names: {kind: ServiceExport, plural: serviceexports, singular: serviceexport, shortNames: [svcex]}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Status, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: Exports the Service of the same name to the parent.
          type: object
          properties:
            spec: {type: object}
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: serviceimports.multicluster.x-k8s.io
spec:
  group: multicluster.x-k8s.io
  scope: Namespaced
  names: {kind: ServiceImport, plural: serviceimports, singular: serviceimport, shortNames: [svcim]}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Type, type: string, jsonPath: .spec.type}
        - {name: Status, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: Imports the exported Service that the labels name.
          type: object
          properties:
            spec:
              type: object
              required: [type, ports]
              properties:
                type: {type: string, enum: [ClusterSetIP, Headless]}
                ips: {type: array, maxItems: 2, items: {type: string}, description: The hub ignores this field.}
                ports:
                  type: array
                  maxItems: 100
                  items:
                    type: object
                    required: [port]
                    properties:
                      name: {type: string, maxLength: 63}
                      port: {type: integer, minimum: 1, maximum: 65535}
                      protocol: {type: string, enum: [TCP, UDP, SCTP]}
                      appProtocol: {type: string, maxLength: 317}
                sessionAffinity: {type: string, enum: [None, ClientIP]}
                sessionAffinityConfig:
                  type: object
                  properties:
                    clientIP:
                      type: object
                      properties:
                        timeoutSeconds: {type: integer, minimum: 1, maximum: 86400}
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
