apiVersion: v2
name: kvfleet
description: An operator for a multi-tenant, Raft-replicated key-value store.
type: application
version: 0.8.0
# The default image tag. A release sets it to its version. In a checkout it is the tag that `make images` builds.
appVersion: dev
# Required for ValidatingAdmissionPolicy and the CEL quantity functions.
kubeVersion: ">=1.30.0-0"
keywords: [key-value, database, raft, operator]
