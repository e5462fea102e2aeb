# Without a request, a pod gets almost no CPU on a busy node. A volume then takes minutes, and a Service is routed late.
apiVersion: v1
kind: LimitRange
metadata: {name: cpu-request}
spec:
  limits: [{type: Container, defaultRequest: {cpu: 40m}}]
