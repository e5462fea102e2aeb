# A cluster that requires TLS, with a certificate from cert-manager. Apply it in the namespace `storage`, or change the names below.
#
# The first three objects create a private CA. If you have an issuer already, delete them and change `issuerRef` in the fourth.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: storage-root
spec:
  isCA: true
  commonName: storage-root
  duration: 87600h
  secretName: storage-root
  issuerRef:
    name: self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: storage-root
spec:
  ca:
    secretName: storage-root
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: secure-serving
spec:
  # The operator uses the names secure-ca, secure-data-ca, secure-jwt, secure-peer-tls and secure-operator-tls itself.
  secretName: secure-serving
  dnsNames:
  - secure.storage.svc
  - secure.storage.svc.cluster.local
  - secure-primary.storage.svc
  - secure-primary.storage.svc.cluster.local
  usages: [digital signature, server auth]
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  issuerRef:
    name: storage-root
---
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: secure
spec:
  storage:
    size: 10Gi
  tls:
    mode: Required
    secretName: secure-serving
