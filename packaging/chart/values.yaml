# See docs/start/kubernetes.md. Create a secret with the release's name first.

# The number of brokers. Run `mirrormq remove` before you lower it.
replicas: 3

# Required: REGISTRY/mirrormq:TAG.
image: ""
# Such as [{name: my-registry}].
imagePullSecrets: []

# Each broker's volume. Kubernetes refuses to change these two later.
storage:
  size: 10Gi
  # Empty selects the default class.
  class: ""

# Keep the request for memory equal to its limit, and set no limit for CPU.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}

# The ports of the Service, named as the flags of `mirrormq serve`:
#   without TLS   amqp   http   mqtt   web-mqtt   stomp   web-stomp   stream
#   with TLS      amqps  https  mqtts  web-mqtts  stomps  web-stomps  streams  prometheus-tls
# The pods themselves always serve http and prometheus, for probes and metrics.
listeners: [amqp, http]

tls:
  # For the listeners with TLS: the name of a secret with tls.crt and tls.key.
  secret: ""
  # For TLS between the brokers: the name of a secret with tls.crt, tls.key and ca.crt.
  brokersSecret: ""

# Spreads the pods evenly over the nodes' zones, and tells each broker its zone.
zones: false

# A PodMonitor for Prometheus's operator.
monitor:
  enabled: false
  # The labels by which your Prometheus selects its monitors.
  labels: {}

# More variables for the brokers, such as [{name: MIRRORMQ_LOG_LEVEL, value: debug}].
env: []
