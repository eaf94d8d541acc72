apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: helmcharts.apps.clusternet.io
  annotations:
    # Distinguishes this definition from that of another installation.
    fleet.etcd-sync.io/crd: "true"
    # Deleting a CRD deletes all its objects.
    helm.sh/resource-policy: keep
spec:
  group: apps.clusternet.io
  scope: Namespaced
  names:
    kind: HelmChart
    listKind: HelmChartList
    plural: helmcharts
    singular: helmchart
    shortNames: [chart, charts]
    categories: [clusternet]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Chart, type: string, jsonPath: .spec.chart}
        - {name: Version, type: string, jsonPath: .spec.version}
        - {name: Repo, type: string, jsonPath: .spec.repo}
        - {name: Status, type: string, jsonPath: .status.phase}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Reason, type: string, jsonPath: .status.reason, priority: 1}
      schema:
        openAPIV3Schema:
          description: A chart that a Subscription can list as a feed.
          type: object
          required: [spec]
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              required: [repo, chart, targetNamespace]
              properties:
                repo: {type: string, description: "The repository, as an https, http or oci URL."}
                chart: {type: string, description: The chart's name in the repository.}
                version: {type: string, description: The version or a range. The default is the latest version.}
                targetNamespace: {type: string, description: The release's namespace in the child.}
                chartPullSecret:
                  description: The Secret with the repository's username and password.
                  type: object
                  properties:
                    name: {type: string}
                    namespace: {type: string}
                plainHTTP: {type: boolean, description: Whether to reach an OCI registry without TLS.}
                createNamespace: {type: boolean, default: true, description: Whether to create the target namespace.}
                timeoutSeconds: {type: integer, format: int32, default: 300, description: The time limit of Helm. At most 3600.}
                wait: {type: boolean, description: Whether to wait until the objects are ready.}
                waitForJob: {type: boolean, description: Whether to wait for Jobs too.}
                replace: {type: boolean}
                atomic: {type: boolean, description: Whether to undo a failed installation.}
                upgradeAtomic: {type: boolean}
                skipCRDs: {type: boolean, description: Whether to skip the chart's CRDs.}
                replaceCRDs: {type: boolean}
                disableHooks: {type: boolean, description: Whether to skip hooks.}
                force: {type: boolean, description: Whether to force updates.}
            status:
              type: object
              properties:
                phase: {type: string, enum: [Found, NotFound]}
                reason: {type: string, maxLength: 4096, description: The cause of a failed lookup.}
                observedGeneration: {type: integer, format: int64, description: The generation that this status describes.}
