# See docs/start/kubernetes.md. Create the secret first: see auth.

# The objects have the release's name, or RELEASE-mirrormq in a subchart. With nameOverride they are named
# RELEASE-NAME. fullnameOverride sets the whole name. The name can't change later.
nameOverride: ""
fullnameOverride: ""

# The number of brokers. The chart refuses to lower it until the other brokers are removed.
replicas: 3

# Required: REGISTRY/mirrormq:TAG.
image: ""
# Such as [{name: my-registry}].
imagePullSecrets: []
# Empty selects Kubernetes' default.
imagePullPolicy: ""

auth:
  # The administrator that the first start creates.
  username: admin
  # Your secret. Empty selects the one that has the StatefulSet's name.
  existingSecret: ""
  # The keys in that secret of the administrator's password, and of the secret that the brokers share.
  passwordKey: admin-password
  clusterSecretKey: cluster-secret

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
#   without TLS   amqp   http   mqtt   web-mqtt   stomp   web-stomp   stream   web-amqp
#   with TLS      amqps  https  mqtts  web-mqtts  stomps  web-stomps  streams  web-amqps  prometheus-tls
# The pods themselves always serve http and prometheus, for probes and metrics.
listeners: [amqp, http]

# The Service for clients. Empty values select Kubernetes' defaults.
service:
  type: ""
  annotations: {}
  externalTrafficPolicy: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

tls:
  # For the listeners with TLS: the name of a secret with tls.crt and tls.key.
  secret: ""
  # For TLS between the brokers: the name of a secret with tls.crt, tls.key and ca.crt.
  brokersSecret: ""

# Spreads the pods evenly over the nodes' zones, and tells each broker its zone.
zones: false

# Makes the brokers one of two sites: see "Disaster recovery" in the manual.
standby:
  # The other site's backbone addresses, as HOST:6222 with commas between them. With it, the pods found no cluster:
  # they join as standbys, or as active brokers once this site is the active one.
  join: ""
  # The end of the pods' names as both sites resolve them, after the namespace.
  domain: svc

# A PodMonitor for Prometheus's operator. It opens the metrics with the names of queues and links to every pod.
monitor:
  enabled: false
  # The labels by which your Prometheus selects its monitors.
  labels: {}

# The brokers' configuration file, with the keys of docs/mirrormq.yaml, such as {disk-free-limit: 1GiB}.
# It is stored in a ConfigMap, so put passwords into env.
config: {}

# Definitions in RabbitMQ's format, which the brokers load when they start: all keys that end in .json.
definitions:
  existingSecret: ""
  existingConfigMap: ""

# More variables for the brokers, such as [{name: MIRRORMQ_LOG_LEVEL, value: debug}]. They replace the
# chart's own variables, but not its flags.
env: []
# Such as [{secretRef: {name: my-settings}}].
envFrom: []

# More volumes for the pods, and their mounts in the broker's container.
extraVolumes: []
extraVolumeMounts: []

# These become the pods' fields of the same names.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
# Without a podAntiAffinity here, the brokers prefer different nodes and zones.
affinity: {}
# Replaces the whole default, which runs as user 65532 and meets the restricted pod security standard.
podSecurityContext: {}
