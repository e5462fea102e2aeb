# case: backup-bucket-as-url
# expect: repository.s3.bucket must be a bucket's name alone
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: bucket-as-url
spec:
  clusterRef: {name: prod}
  repository: {s3: {bucket: "s3://backups/prod", credentialsSecret: s3}}
---
# case: backup-claim-of-a-member
# expect: may not be the volume of a member
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: claim-of-a-member
spec:
  clusterRef: {name: prod}
  repository: {volume: {claimName: data-prod-s0-0}}
---
# case: backup-cluster-changed
# expect: clusterRef may not change
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: moved
spec:
  clusterRef: {name: prod}
  repository: {volume: {claimName: backups}}
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: moved
spec:
  clusterRef: {name: other}
  repository: {volume: {claimName: backups}}
---
# case: backup-drill-too-often
# expect: drill.every must be 0s, or a duration from 1m
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: drill-too-often
spec:
  clusterRef: {name: prod}
  repository: {volume: {claimName: backups}}
  drill: {every: 5s}
---
# case: backup-endpoint-without-scheme
# expect: repository.s3.endpoint must be an http or https URL
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: endpoint-without-scheme
spec:
  clusterRef: {name: prod}
  repository: {s3: {bucket: b, endpoint: "minio:9000", credentialsSecret: s3}}
---
# case: backup-interval-too-short
# expect: interval must be a duration from 1s to 1m
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: interval-too-short
spec:
  clusterRef: {name: prod}
  repository: {volume: {claimName: backups}}
  interval: 100ms
---
# case: backup-long-name
# expect: metadata.name must be at most 40
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb
spec:
  clusterRef: {name: prod}
  repository: {volume: {claimName: backups}}
---
# case: backup-max-lag-below-interval
# expect: maxLag must be at least twice the interval
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: max-lag-below-interval
spec:
  clusterRef: {name: prod}
  repository: {volume: {claimName: backups}}
  interval: 1m
  maxLag: 90s
---
# case: backup-no-credentials
# expect: exactly one of credentialsSecret and `workloadIdentity: true`
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: no-credentials
spec:
  clusterRef: {name: prod}
  repository: {s3: {bucket: b, workloadIdentity: false}}
---
# case: backup-no-repository-kind
# expect: repository needs exactly one of s3, azure, gcs and volume
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: no-repository-kind
spec:
  clusterRef: {name: prod}
  repository: {}
---
# case: backup-path-leaves-volume
# expect: repository.volume.path must be names separated by `/`
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: path-leaves-volume
spec:
  clusterRef: {name: prod}
  repository: {volume: {claimName: c, path: a/../..}}
---
# case: backup-recipient-is-not-a-key
# expect: encryption.recipients must be X25519 public keys
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: recipient-is-not-a-key
spec:
  clusterRef: {name: prod}
  repository: {volume: {claimName: backups}}
  encryption: {recipients: [ssh-ed25519 AAAA]}
---
# case: backup-reserved-pod-label
# expect: pod.labels may not set kvfleet.dev/ or app.kubernetes.io/ labels
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: reserved-pod-label
spec:
  clusterRef: {name: prod}
  repository: {volume: {claimName: backups}}
  pod: {labels: {app.kubernetes.io/name: kvnode}}
---
# case: backup-two-repositories
# expect: repository needs exactly one of s3, azure, gcs and volume
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: two-repositories
spec:
  clusterRef: {name: prod}
  repository: {s3: {bucket: b, credentialsSecret: s3}, volume: {claimName: c}}
