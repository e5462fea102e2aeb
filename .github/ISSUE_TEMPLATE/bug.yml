name: Bug report
description: kvfleet fails, or differs from its documentation.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Do not report a vulnerability here. Follow SECURITY.md instead.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Include the exact error response or condition message.
    validations: {required: true}
  - type: textarea
    id: how
    attributes:
      label: Steps to reproduce
      description: Give minimal manifests and requests, without tokens or values.
  - type: textarea
    id: state
    attributes:
      label: The state of the cluster
      description: "`kubectl get kvcluster,tenant -o yaml`, and the log lines with the trace id of the error."
      render: yaml
  - type: input
    id: version
    attributes:
      label: Version
      description: The image's tag or the commit, and the version of Kubernetes.
    validations: {required: true}
