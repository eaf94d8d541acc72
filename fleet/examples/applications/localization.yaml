apiVersion: apps.clusternet.io/v1alpha1
kind: Localization
metadata:
  name: my-nginx-replicas
  # Replace this with the child's namespace from `kubectl get mcls -A`.
  namespace: clusternet-5l82l
spec:
  feed: {apiVersion: apps/v1, kind: Deployment, namespace: foo, name: my-nginx}
  overridePolicy: ApplyNow
  overrides:
    - name: one-replica
      type: MergePatch
      value: '{"spec": {"replicas": 1}}'
