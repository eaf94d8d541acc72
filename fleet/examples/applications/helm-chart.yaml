apiVersion: apps.clusternet.io/v1alpha1
kind: HelmChart
metadata:
  name: mysql
  namespace: default
spec:
  # If the status is NotFound, choose a repository and a version that the hub can reach.
  repo: https://charts.example.com
  chart: mysql
  version: 8.6.2
  targetNamespace: abc
