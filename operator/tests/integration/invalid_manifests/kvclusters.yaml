# case: cluster-auto-grow-below-size
# expect: storage.autoGrow.max must be at least storage.size
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: auto-grow-below-size
spec:
  storage:
    size: 2Gi
    autoGrow: {max: 1Gi}
---
# case: cluster-auto-grow-unknown-unit
# expect: storage.autoGrow.max must be a whole number of bytes
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: auto-grow-unknown-unit
spec:
  storage:
    size: 2Gi
    autoGrow: {max: 10GB}
---
# case: cluster-batch-zero
# expect: spec.replication.maxBatch in body should be greater than or equal to 1
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  replication:
    maxBatch: 0
---
# case: cluster-ceiling-above-the-built-in-one
# expect: limits.maxValueSize must be a whole number of bytes from 0 to 8Mi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  tenancy:
    ceilings:
      limits:
        maxValueSize: 9Mi
---
# case: cluster-container-privilege
# expect: may not give members a privilege
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  containerSecurityContext: {capabilities: {add: [SYS_ADMIN]}}
---
# case: cluster-container-root
# expect: containerSecurityContext may not run members as root
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  containerSecurityContext: {runAsNonRoot: false}
---
# case: cluster-cpu-in-millions
# expect: write 500m for half a core
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  resources: {requests: {cpu: 500M}}
---
# case: cluster-digest-short
# expect: image.digest must be `sha256:` and 64
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  image: {digest: "sha256:abc"}
---
# case: cluster-election-timeout-short
# expect: replication.electionTimeout must be at least six heartbeats
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  replication:
    electionTimeout: 400ms
---
# case: cluster-engine-changed
# expect: storage.engine may not change
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: engine-changed
spec:
  storage:
    size: 1Gi
    engine: memory
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: engine-changed
spec:
  storage:
    size: 1Gi
---
# case: cluster-engine-set-later
# expect: storage.engine may not change
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: engine-set
spec:
  storage:
    size: 1Gi
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: engine-set
spec:
  storage:
    size: 1Gi
    engine: memory
---
# case: cluster-engine-unknown
# expect: supported values: "file", "memory"
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
    engine: tape
---
# case: cluster-ephemeral-storage-in-thousandths
# expect: resources.limits.ephemeral-storage must be at least 8Mi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  resources: {limits: {ephemeral-storage: 100m}}
---
# case: cluster-fenced-majority
# expect: spec.maintenance.fencedMembers
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  maintenance:
    fencedMembers: [demo-s0-0, demo-s0-1]
---
# case: cluster-field-of-a-later-release
# expect: unknown field "spec.storage.snapshots"
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: field-of-a-later-release
spec:
  storage:
    size: 1Gi
    snapshots: true
---
# case: cluster-grace-short
# expect: spec.terminationGracePeriodSeconds
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  terminationGracePeriodSeconds: 0
---
# case: cluster-heartbeat-number
# expect: spec.replication.heartbeatInterval in body must be of type string
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  replication:
    heartbeatInterval: 75
---
# case: cluster-heartbeat-without-unit
# expect: replication.heartbeatInterval must be a duration from 10ms to 10s
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  replication:
    heartbeatInterval: '75'
---
# case: cluster-history-retention-too-long
# expect: expiry.historyRetention must be a duration from 1m to 168h
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  expiry:
    historyRetention: 169h
---
# case: cluster-idempotency-too-long
# expect: expiry.idempotencyRetention must be a duration from 1s to 24h
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  expiry:
    idempotencyRetention: 48h
---
# case: cluster-inherited-annotation-key
# expect: inheritedMetadata.annotations has a malformed key
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  inheritedMetadata: {annotations: {cost center: x}}
---
# case: cluster-inherited-annotation-reserved
# expect: inheritedMetadata.annotations may not set
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  inheritedMetadata: {annotations: {kvfleet.dev/formed: "true"}}
---
# case: cluster-inherited-label-key
# expect: inheritedMetadata.labels has a malformed key
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  inheritedMetadata: {labels: {cost center: x}}
---
# case: cluster-inherited-label-reserved
# expect: inheritedMetadata.labels may not set
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  inheritedMetadata: {labels: {app.kubernetes.io/instance: other}}
---
# case: cluster-inherited-label-value
# expect: inheritedMetadata.labels has a malformed value
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  inheritedMetadata: {labels: {team: two words}}
---
# case: cluster-initial-restore-with-kind
# expect: initialRestore must be the name of a KvRestore
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: initial-restore-with-kind
spec:
  storage:
    size: 1Gi
  initialRestore: kvrestore/first
---
# case: cluster-issuer-audience-with-space
# expect: auth.issuers[].audience must be
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  auth:
    issuers:
    - {name: corp, url: "https://id.example.org", audience: "kvfleet "}
---
# case: cluster-issuer-ca-with-inline-keys
# expect: caBundle has no effect with jwks
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  auth:
    issuers:
    - {name: corp, url: "https://id.example.org", audience: "kvfleet", caBundle: pem, jwks: "{}"}
---
# case: cluster-issuer-named-kubernetes
# expect: auth.issuers[].name may not be kubernetes
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  auth:
    issuers:
    - {name: kubernetes, url: "https://id.example.org", audience: "kvfleet"}
---
# case: cluster-issuer-plain-http
# expect: auth.issuers[].url must be an https URL
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  auth:
    issuers:
    - {name: corp, url: "http://id.example.org", audience: "kvfleet"}
---
# case: cluster-issuer-url-twice
# expect: auth.issuers must differ in url or audience
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  auth:
    issuers:
    - {name: corp, url: "https://id.example.org", audience: "kvfleet"}
    - {name: other, url: "https://id.example.org", audience: "kvfleet"}
---
# case: cluster-key-overlap-without-unit
# expect: auth.keyOverlap must be a duration
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  auth:
    keyOverlap: "24"
---
# case: cluster-log-format-unknown
# expect: supported values: "json", "text"
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  logging:
    format: xml
---
# case: cluster-log-level-unknown
# expect: supported values: "trace", "debug", "info", "warn", "error"
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  logging:
    level: verbose
---
# case: cluster-long-poll-too-long
# expect: limits.longPoll must be a duration from 1s to 5m
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  limits:
    longPoll: 6m
---
# case: cluster-memory-auto-grow
# expect: storage.autoGrow has no meaning with storage.engine memory
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: memory-auto-grow
spec:
  storage:
    engine: memory
    size: 1Gi
    autoGrow: {max: 2Gi}
---
# case: cluster-memory-hibernated
# expect: maintenance.hibernated cannot be true with storage.engine memory
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
    engine: memory
  maintenance:
    hibernated: true
---
# case: cluster-memory-in-thousandths
# expect: resources.limits.memory must be at least 8Mi: write a size such as 512Mi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  resources: {limits: {memory: 512m}}
---
# case: cluster-memory-limit-too-low
# expect: resources.limits.memory must be at least storage.size plus 512Mi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
    engine: memory
  resources:
    limits:
      memory: 1Gi
---
# case: cluster-memory-request-negative
# expect: resources.requests.memory may not be negative
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  resources: {requests: {memory: -512Mi}}
---
# case: cluster-memory-request-too-low
# expect: resources.requests.memory must be at least storage.size plus 512Mi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 2Gi
    engine: memory
  resources:
    requests:
      memory: 2.4Gi
---
# case: cluster-memory-retention
# expect: storage.retention has no meaning with storage.engine memory
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
    engine: memory
    retention:
      whenDeleted: Delete
---
# case: cluster-memory-size-grown
# expect: storage.size may not grow with storage.engine memory
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: memory-size-grown
spec:
  storage:
    engine: memory
    size: 1Gi
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: memory-size-grown
spec:
  storage:
    engine: memory
    size: 2Gi
---
# case: cluster-memory-size-too-small
# expect: storage.size must be at least 1Gi with storage.engine memory
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 512Mi
    engine: memory
---
# case: cluster-memory-storage-class
# expect: storage.storageClassName has no meaning with storage.engine memory
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
    engine: memory
    storageClassName: fast
---
# case: cluster-memory-unknown-unit
# expect: write memory as 512Mi or 1Gi (not 1GB)
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  resources: {limits: {memory: 1GB}}
---
# case: cluster-memory-without-unit
# expect: resources.limits.memory must be at least 8Mi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  resources: {limits: {memory: 512}}
---
# case: cluster-name-begins-with-a-digit
# expect: metadata.name must be at most 40 characters
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: 1demo
spec:
  storage:
    size: 1Gi
---
# case: cluster-name-of-a-peers-service
# expect: metadata.name may not end in -peers, -primary or -s and a number
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo-peers
spec:
  storage:
    size: 1Gi
---
# case: cluster-name-of-a-primary-service
# expect: metadata.name may not end in -peers, -primary or -s and a number
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo-primary
spec:
  storage:
    size: 1Gi
---
# case: cluster-name-of-a-shard
# expect: metadata.name may not end in -peers, -primary or -s and a number
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo-s0
spec:
  storage:
    size: 1Gi
---
# case: cluster-name-too-long
# expect: metadata.name must be at most 40 characters
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: ccccccccccccccccccccccccccccccccccccccccc
spec:
  storage:
    size: 1Gi
---
# case: cluster-name-with-a-dot
# expect: metadata.name must be at most 40 characters
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo.eu
spec:
  storage:
    size: 1Gi
---
# case: cluster-otlp-https-without-ca
# expect: otlp.caSecretName is required with an https endpoint
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  otlp: {endpoint: "https://collector:4318"}
---
# case: cluster-otlp-without-port
# expect: otlp.endpoint must be an http or https URL with a port
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  otlp: {endpoint: "http://collector"}
---
# case: cluster-override-with-a-namespace
# expect: tenancy.overrides[].tenant must be the Tenant's status.tenantName
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  tenancy:
    overrides: [{tenant: shop/cache, access: Suspended}]
---
# case: cluster-override-with-an-unknown-unit
# expect: quota.storage must be a whole number of bytes
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  tenancy:
    overrides: [{tenant: cache, quota: {storage: 10GB}}]
---
# case: cluster-pod-annotation-reserved
# expect: podAnnotations may not set kvfleet.dev/ annotations
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  podAnnotations:
    kvfleet.dev/spec-hash: mine
---
# case: cluster-pod-label-reserved
# expect: podLabels may not set kvfleet.dev/ or app.kubernetes.io/ labels
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  podLabels:
    app.kubernetes.io/name: mine
---
# case: cluster-pod-root
# expect: podSecurityContext may not run members as root
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  podSecurityContext: {runAsUser: 0}
---
# case: cluster-rebuild-unknown-shard
# expect: rebuild.shard must be below shards
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  rebuild:
    shard: 1
    survivors: [demo-s1-0]
    acknowledgeDataLoss: 7b0c0000-0000-4000-8000-000000000001
---
# case: cluster-replicas-even
# expect: replicas must be 1, 3, 5 or 7
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  replicas: 4
---
# case: cluster-replicas-text
# expect: spec.replicas in body must be of type integer
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  replicas: three
---
# case: cluster-replicas-too-many
# expect: replicas must be 1, 3, 5 or 7: for more capacity
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  replicas: 9
---
# case: cluster-replicas-zero
# expect: set maintenance.hibernated to true
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  replicas: 0
---
# case: cluster-repository-upper-case
# expect: in lower case
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  image: {repository: example.org/Team/kvnode}
---
# case: cluster-repository-with-scheme
# expect: without a scheme
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  image: {repository: 'https://example.org/kvnode'}
---
# case: cluster-repository-with-tag
# expect: a tag goes into image.tag
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  image: {repository: 'kvfleet-node:dev'}
---
# case: cluster-request-above-limit
# expect: resources.requests.memory is above resources.limits.memory
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  resources: {requests: {memory: 1Gi}, limits: {memory: 512Mi}}
---
# case: cluster-request-timeout-above-ceiling
# expect: limits.requestTimeout must be a duration from 10ms to 60s
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  limits:
    requestTimeout: 2m
---
# case: cluster-request-timeout-above-maximum
# expect: limits.requestTimeout must not be longer than limits.maxRequestTimeout
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  limits:
    requestTimeout: 10s
    maxRequestTimeout: 5s
---
# case: cluster-resource-negative
# expect: resources.requests.cpu must be from 0 to 4096 cores
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  resources:
    requests:
      cpu: '-1'
---
# case: cluster-resource-unknown
# expect: resources.requests names an unknown resource
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  resources: {requests: {storage: 1Gi}}
---
# case: cluster-restarted-yesterday
# expect: spec.maintenance.restartedAt
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  maintenance:
    restartedAt: yesterday
---
# case: cluster-retention-unknown
# expect: supported values: "Retain", "Delete"
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
    retention:
      whenDeleted: Keep
---
# case: cluster-scan-bytes-above-ceiling
# expect: limits.scanBytes must be a whole number of bytes from 1Ki to 8Mi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  limits:
    scanBytes: 16Mi
---
# case: cluster-scan-items-above-ceiling
# expect: spec.limits.scanItems in body should be less than or equal to 1000
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  limits:
    scanItems: 5000
---
# case: cluster-selector-beside-all
# expect: selector restricts nothing
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  tenancy:
    allowedNamespaces: {from: All, selector: {matchLabels: {team: a}}}
---
# case: cluster-selector-missing
# expect: selector is required with from: Selector
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  tenancy:
    allowedNamespaces: {from: Selector}
---
# case: cluster-selector-operator-unknown
# expect: use the operator In or NotIn
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  tenancy:
    allowedNamespaces: {from: Selector, selector: {matchExpressions: [{key: team, operator: Is, values: [a]}]}}
---
# case: cluster-service-class-changed
# expect: service.loadBalancerClass cannot change
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: balancer-changed
spec:
  storage:
    size: 1Gi
  service: {type: LoadBalancer}
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: balancer-changed
spec:
  storage:
    size: 1Gi
  service: {type: LoadBalancer, loadBalancerClass: example.org/other}
---
# case: cluster-exposed-without-tls-mode
# expect: service.type cannot expose an existing cluster while tls.mode is unset
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: exposed-later
spec:
  storage:
    size: 1Gi
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: exposed-later
spec:
  storage:
    size: 1Gi
  service: {type: LoadBalancer}
  tls: {dnsNames: [kv.example.org]}
---
# case: cluster-service-label-key
# expect: service.labels has a malformed key
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  service: {labels: {cost center: x}}
---
# case: cluster-service-label-reserved
# expect: service.labels may not set
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  service: {labels: {kvfleet.dev/shard: "1"}}
---
# case: cluster-service-range-without-length
# expect: 192.0.2.1/32 for one address
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  service: {type: LoadBalancer, loadBalancerSourceRanges: [192.0.2.1]}
---
# case: cluster-service-ranges-without-balancer
# expect: need a load balancer
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  service: {loadBalancerSourceRanges: [10.0.0.0/8]}
---
# case: cluster-service-traffic-policy-inside
# expect: needs traffic from outside
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  service: {externalTrafficPolicy: Local}
---
# case: cluster-service-distribution-unknown
# expect: supported values: "PreferSameZone", "PreferSameNode", "PreferClose"
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  service: {trafficDistribution: PreferSameRegion}
---
# case: cluster-service-two-families
# expect: service.ipFamilies has two entries
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  service: {ipFamilies: [IPv4, IPv6]}
---
# case: cluster-service-type-unknown
# expect: supported values: "ClusterIP", "NodePort", "LoadBalancer"
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  service:
    type: ExternalName
---
# case: cluster-shards-pinned-twice
# expect: Duplicate value
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: shards-pinned-twice
spec:
  shards: 2
  storage:
    size: 1Gi
  tenancy:
    placement: [{tenant: acme, shard: 1}, {tenant: acme, shard: 0}]
---
# case: cluster-shards-pinned-with-namespace
# expect: must be a tenant's name in URLs
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: shards-pinned-with-namespace
spec:
  shards: 2
  storage:
    size: 1Gi
  tenancy:
    placement: [{tenant: apps/acme, shard: 1}]
---
# case: cluster-shards-shrunk
# expect: shards cannot shrink while deletionProtection
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: shards-shrunk
spec:
  shards: 2
  deletionProtection: true
  storage:
    size: 1Gi
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: shards-shrunk
spec:
  shards: 1
  deletionProtection: true
  storage:
    size: 1Gi
---
# case: cluster-shards-shrunk-below-pin
# expect: tenancy.placement[].shard must be below shards
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: shards-shrunk-below-pin
spec:
  shards: 2
  storage:
    size: 1Gi
  tenancy:
    placement: [{tenant: acme, shard: 1}]
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: shards-shrunk-below-pin
spec:
  shards: 1
  storage:
    size: 1Gi
  tenancy:
    placement: [{tenant: acme, shard: 1}]
---
# case: cluster-shards-too-many
# expect: shards must be between 1 and 16
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  shards: 17
---
# case: cluster-size-empty
# expect: storage.size must be a whole number of bytes from 64Mi to 1Pi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: ''
---
# case: cluster-size-fraction
# expect: storage.size must be a whole number of bytes from 64Mi to 1Pi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: "2000000000.5"
---
# case: cluster-size-missing
# expect: spec.storage.size: Required value
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    engine: file
---
# case: cluster-size-negative-integer
# expect: storage.size must be a whole number of bytes from 64Mi to 1Pi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: -1073741824
---
# case: cluster-size-negative
# expect: storage.size must be a whole number of bytes from 64Mi to 1Pi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: -1Gi
---
# case: cluster-size-shrunk
# expect: storage.size may not shrink
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: size-shrunk
spec:
  storage:
    size: 1Gi
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: size-shrunk
spec:
  storage:
    size: 512Mi
---
# case: cluster-size-too-large
# expect: storage.size must be a whole number of bytes from 64Mi to 1Pi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 99999999999999999Ei
---
# case: cluster-size-too-small
# expect: storage.size must be a whole number of bytes from 64Mi to 1Pi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Mi
---
# case: cluster-size-unknown-unit
# expect: storage.size must be a whole number of bytes from 64Mi to 1Pi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 10GB
---
# case: cluster-storage-class-malformed
# expect: storage.storageClassName must be the name of a StorageClass
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage: {size: 1Gi, storageClassName: "Fast SSD"}
---
# case: cluster-attributes-class-malformed
# expect: storage.volumeAttributesClassName must be the name of a VolumeAttributesClass
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage: {size: 1Gi, volumeAttributesClassName: Gold}
---
# case: cluster-attributes-class-in-memory
# expect: storage.volumeAttributesClassName has no meaning with storage.engine memory
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage: {size: 1Gi, engine: memory, volumeAttributesClassName: gold}
---
# case: cluster-runtime-class-malformed
# expect: runtimeClassName must be the name of a RuntimeClass
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage: {size: 1Gi}
  runtimeClassName: gVisor
---
# case: cluster-scheduler-malformed
# expect: schedulerName must be the name of a scheduler
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage: {size: 1Gi}
  schedulerName: "my scheduler"
---
# case: cluster-external-url-in-clear-text
# expect: service.externalUrl must be https://
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage: {size: 1Gi}
  service: {externalUrl: "http://kv.example.org"}
---
# case: cluster-external-url-with-path
# expect: service.externalUrl must be https://
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage: {size: 1Gi}
  service: {externalUrl: "https://kv.example.org/kv"}
---
# case: cluster-node-port-without-type
# expect: service.nodePorts needs traffic from outside
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage: {size: 1Gi}
  service: {nodePorts: {data: 30080}}
---
# case: cluster-node-port-without-redis
# expect: service.nodePorts.redis needs the Redis port
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage: {size: 1Gi}
  service: {type: NodePort, nodePorts: {redis: 30379}}
---
# case: cluster-node-ports-equal
# expect: service.nodePorts.data and redis are equal
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage: {size: 1Gi}
  redis: {enabled: true}
  service: {type: NodePort, nodePorts: {data: 30080, redis: 30080}}
---
# case: cluster-storage-missing
# expect: spec.storage: Required value
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  replicas: 3
---
# case: cluster-sweep-in-days
# expect: expiry.sweepInterval must be a duration from 100ms to 24h
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  expiry:
    sweepInterval: 1.5d
---
# case: cluster-switchover-without-term
# expect: spec.maintenance.switchover.term: Required value
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  maintenance:
    switchover:
      to: demo-s0-1
---
# case: cluster-tag-with-repository
# expect: image.tag must be a tag alone
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  image: {tag: 'kvnode:1'}
---
# case: cluster-tenant-metrics-too-many
# expect: spec.monitoring.tenantMetrics in body should be less than or equal to 100
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  monitoring:
    tenantMetrics: 101
---
# case: cluster-tls-dns-name-with-port
# expect: tls.dnsNames must be host names in lower case
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  tls:
    dnsNames: ["kv.example.org:8080"]
---
# case: cluster-tls-mode-unknown
# expect: spec.tls.mode
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  tls:
    mode: required
---
# case: cluster-tls-overlap-too-long
# expect: tls.caOverlap must be a duration from 0s to 720h
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  tls:
    caOverlap: 31d
---
# case: cluster-tls-secret-name
# expect: tls.secretName must be the name of a Secret
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  tls:
    secretName: storage/mine
---
# case: cluster-tombstones-for-a-month
# expect: expiry.tombstoneRetention must be a duration from 1m to 168h
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  expiry:
    tombstoneRetention: 720h
---
# case: cluster-unknown-field-nested
# expect: unknown field "spec.storage.sizes"
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
    sizes: 1Gi
---
# case: cluster-unknown-field
# expect: unknown field "spec.replica"
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  replica: 3
---
# case: cluster-window-duration
# expect: spec.maintenance.window.duration
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  maintenance:
    window: {schedule: 0 2 * * *, duration: 5s}
---
# case: cluster-window-hour
# expect: maintenance.window.schedule must have minutes 0-59, hours 0-23
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  maintenance:
    window: {schedule: 0 24 * * *, duration: 2h}
---
# case: cluster-window-never-opens
# expect: maintenance.window.schedule never opens
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  maintenance:
    window: {schedule: 0 2 31 2 *, duration: 2h}
---
# case: cluster-window-schedule
# expect: spec.maintenance.window.schedule
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  maintenance:
    window: {schedule: nightly, duration: 2h}
---
# case: redis-as-a-boolean
# expect: spec.redis
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  redis: true
---
# case: page-above-zero
# expect: redis.pageAbove must be a whole number of bytes from 1 to 8Mi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  redis: {enabled: true, pageAbove: 0}
---
# case: page-above-too-large
# expect: redis.pageAbove must be a whole number of bytes from 1 to 8Mi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  redis: {enabled: true, pageAbove: 16Mi}
---
# case: page-above-with-an-unknown-unit
# expect: redis.pageAbove must be a whole number of bytes from 1 to 8Mi
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: demo
spec:
  storage:
    size: 1Gi
  redis: {enabled: true, pageAbove: 16KB}
