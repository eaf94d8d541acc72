apiVersion: v2
name: shop
description: The application of make test-kubeadm
version: 1.0.0
