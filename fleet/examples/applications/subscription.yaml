apiVersion: apps.clusternet.io/v1alpha1
kind: Subscription
metadata:
  name: app-demo
  # This namespace is not synchronized to a standby. If the parent has one, use another namespace.
  namespace: default
spec:
  subscribers:
    - clusterAffinity:
        matchLabels:
          # Replace this with the child's ID from `kubectl get mcls -A`.
          clusters.clusternet.io/cluster-id: CLUSTER-ID
  feeds:
    - {apiVersion: apps.clusternet.io/v1alpha1, kind: HelmChart, namespace: default, name: mysql}
    - {apiVersion: v1, kind: Namespace, name: foo}
    - {apiVersion: v1, kind: Service, namespace: foo, name: my-nginx-svc}
    - {apiVersion: apps/v1, kind: Deployment, namespace: foo, name: my-nginx}
