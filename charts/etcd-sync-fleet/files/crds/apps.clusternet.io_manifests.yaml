apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: manifests.apps.clusternet.io
  annotations:
    # Distinguishes this definition from that of another installation.
    fleet.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: apps.clusternet.io
  scope: Namespaced
  names:
    kind: Manifest
    listKind: ManifestList
    plural: manifests
    singular: manifest
    categories: [clusternet]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          description: One object of the shadow API.
          type: object
          required: [template]
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            template: {type: object, x-kubernetes-preserve-unknown-fields: true, description: The object. At most 1 MiB.}
