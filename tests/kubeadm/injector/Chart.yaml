apiVersion: v2
name: injector
description: The sidecar injector of make test-kubeadm
version: 1.0.0
