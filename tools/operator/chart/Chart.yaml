apiVersion: v2
name: covey-operator
description: Runs covey clusters, jobs and services on Kubernetes
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.31.0-0"
