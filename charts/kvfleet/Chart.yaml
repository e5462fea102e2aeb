apiVersion: v2
name: kvfleet
description: A multi-tenant key-value service on Kubernetes, from two manifests.
type: application
version: 0.3.0
# The tag of the images when the values name none. A release writes its number here; in a checkout it is what `make images` builds.
appVersion: dev
# ValidatingAdmissionPolicy and the quantity functions of CEL.
kubeVersion: ">=1.30.0-0"
keywords: [key-value, database, raft, operator]
