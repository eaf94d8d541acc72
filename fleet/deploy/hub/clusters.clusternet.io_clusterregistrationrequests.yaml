# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clusterregistrationrequests.clusters.clusternet.io
  annotations:
    # Distinguishes this definition from that of another installation.
    fleet.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: clusters.clusternet.io
  scope: Cluster
  names:
    kind: ClusterRegistrationRequest
    listKind: ClusterRegistrationRequestList
    plural: clusterregistrationrequests
    singular: clusterregistrationrequest
    shortNames: [clsrr]
    categories: [clusternet]
  versions:
    - name: v1beta1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Cluster ID, type: string, jsonPath: .spec.clusterId}
        - {name: Status, type: string, jsonPath: .status.result}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Message, type: string, jsonPath: .status.errorMessage, priority: 10}
      schema:
        openAPIV3Schema:
          description: A child's request to be registered, and the hub's response.
          type: object
          required: [spec]
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            # The hub enforces lower limits on names and labels, and gives its reason in the status.
            spec:
              type: object
              required: [clusterId]
              properties:
                clusterId:
                  description: The UID of the agent's Lease in the child.
                  type: string
                  pattern: "^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$"
                clusterType: {type: string, maxLength: 253, description: EdgeCluster or StandardCluster.}
                clusterName: {type: string, maxLength: 253, description: The name of the ManagedCluster. At most 30 characters.}
                clusterNamespace: {type: string, maxLength: 253, description: The name of the dedicated namespace.}
                clusterLabels:
                  description: The labels of the ManagedCluster. At most 64.
                  type: object
                  maxProperties: 256
                  additionalProperties: {type: string, maxLength: 253}
                syncMode: {type: string, enum: [Push, Pull, Dual], default: Pull, description: The side that deploys applications.}
            status:
              type: object
              properties:
                result: {type: string, enum: [Approved, Denied, Failed], description: Absent while the request waits for approval.}
                errorMessage: {type: string, description: The reason why the request is not approved.}
                dedicatedNamespace: {type: string, description: The child's namespace in the parent.}
                managedClusterName: {type: string, description: The name of the ManagedCluster in that namespace.}
                token: {type: string, format: byte, description: "The child's token, encrypted to the agent's key."}
                caCertificate: {type: string, format: byte, description: The CA certificates of the parent's API server.}
