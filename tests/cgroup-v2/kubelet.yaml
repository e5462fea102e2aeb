apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
# As kind and dev/cluster/up set them.
cgroupDriver: cgroupfs
cgroupRoot: /kubelet
failSwapOn: false
resolvConf: /run/resolv.conf
staticPodPath: /etc/kubernetes/manifests
# There is no API server.
authentication: {webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
enableServer: false
podCIDR: 10.244.0.0/24
