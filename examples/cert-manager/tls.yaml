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
  name: prod-serving
spec:
  # Do not choose a name that the operator uses: prod-ca, prod-data-ca, prod-jwt, prod-peer-tls or prod-operator-tls.
  secretName: prod-serving
  dnsNames:
  - prod.storage.svc
  - prod.storage.svc.cluster.local
  - prod-primary.storage.svc
  - prod-primary.storage.svc.cluster.local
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
  name: prod
spec:
  storage:
    size: 10Gi
  tls:
    mode: Required
    secretName: prod-serving
