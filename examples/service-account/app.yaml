# A pod that uses TLS and its ServiceAccount. No Secret holds a credential.
#
#   kubectl apply --namespace default -f examples/service-account/app.yaml
#   kubectl wait --namespace default --for=jsonpath='{.status.phase}'=Succeeded pod/web --timeout=5m
#   kubectl logs --namespace default web
#
# The write inside the prefix gets 201, and the other one 403. In another namespace, also change the token's audience below.
apiVersion: kvfleet.dev/v1alpha1
kind: KvCluster
metadata:
  name: secure
spec:
  replicas: 1
  storage:
    size: 1Gi
  tls:
    mode: Required
---
apiVersion: kvfleet.dev/v1alpha1
kind: Tenant
metadata:
  name: shop
spec:
  clusterRef:
    name: secure
  quota:
    storage: 100Mi
  credentials:
    token: false
  grants:
  - name: web
    serviceAccount: web
    rules:
    - {scopes: [read, write], prefix: carts/}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: web
---
apiVersion: v1
kind: Pod
metadata:
  name: web
spec:
  serviceAccountName: web
  automountServiceAccountToken: false
  restartPolicy: OnFailure
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
  - name: web
    image: curlimages/curl
    workingDir: /var/run/kvfleet
    command:
    - sh
    - -ec
    - |
      put() { key=$1; shift; curl -sS -w ' [%{http_code}]\n' --cacert ca.crt -H "Authorization: Bearer $(cat token)" -X PUT -d 1 "$@" "$(cat tlsEndpoint)/keys/$key"; }
      put carts/1 --fail
      put orders/1
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    volumeMounts:
    - {name: kvfleet, mountPath: /var/run/kvfleet, readOnly: true}
  volumes:
  # The pod starts once the Secret has these keys.
  - name: kvfleet
    projected:
      sources:
      # The audience is kvfleet/<namespace of the KvCluster>/<name of the KvCluster>.
      - serviceAccountToken: {path: token, audience: kvfleet/default/secure, expirationSeconds: 3600}
      - secret:
          name: shop-kv-credentials
          items: [{key: tlsEndpoint, path: tlsEndpoint}, {key: ca.crt, path: ca.crt}]
