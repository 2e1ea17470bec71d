# Three brokers that form a cluster. `make generate` writes this file from packaging/chart.
#
# Create the secret mirrormq first (docs/start/kubernetes.md). It holds the brokers' cluster-secret and the
# admin-password of the first user, admin.

# Clients connect to this service. Any broker serves every queue.
apiVersion: v1
kind: Service
metadata:
  name: mirrormq
  labels:
    app.kubernetes.io/name: "mirrormq"
    app.kubernetes.io/instance: "mirrormq"
spec:
  selector: {app.kubernetes.io/name: "mirrormq"}
  ports:
    - {name: amqp, port: 5672, targetPort: amqp}
    - {name: http, port: 15672, targetPort: http}
    # Uncomment these together with their flags below.
    # - {name: stomp, port: 61613, targetPort: stomp}
    # - {name: web-stomp, port: 15674, targetPort: web-stomp}
    # - {name: mqtt, port: 1883, targetPort: mqtt}
    # - {name: web-mqtt, port: 15675, targetPort: web-mqtt}
    # - {name: stream, port: 5552, targetPort: stream}
    # - {name: web-amqp, port: 15678, targetPort: web-amqp}
---
# This service gives each broker a DNS name for other brokers and clients.
apiVersion: v1
kind: Service
metadata:
  name: mirrormq-brokers
  labels:
    app.kubernetes.io/name: "mirrormq"
    app.kubernetes.io/instance: "mirrormq"
spec:
  clusterIP: None
  # A broker becomes ready only after it reaches the others, so its name must resolve earlier.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: "mirrormq"}
  ports:
    - {name: backbone, port: 6222, targetPort: backbone}
    - {name: amqp, port: 5672, targetPort: amqp}
---
# A node is drained only while all other brokers are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: mirrormq
  labels:
    app.kubernetes.io/name: "mirrormq"
    app.kubernetes.io/instance: "mirrormq"
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: "mirrormq"}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mirrormq
  labels:
    app.kubernetes.io/name: "mirrormq"
    app.kubernetes.io/instance: "mirrormq"
spec:
  replicas: 3
  serviceName: mirrormq-brokers
  # The brokers found their cluster together, so none is ready before all run.
  podManagementPolicy: Parallel
  # Give a restarted broker time to regain leadership before the next one is upgraded.
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: "mirrormq"}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: "mirrormq"
        app.kubernetes.io/instance: "mirrormq"
    spec:
      # Longer than --stop-timeout, within which a broker hands over its leadership.
      terminationGracePeriodSeconds: 40
      automountServiceAccountToken: false
      # Kubernetes would set variables such as MIRRORMQ_PORT, which look like broker settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          # Make this rule required if you always have three or more nodes. If two brokers share a
          # node, its failure costs the majority.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: "mirrormq"}
            - weight: 50
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: "mirrormq"}
      containers:
        - name: mirrormq
          image: mirrormq
          args:
            - serve
            - --name=$(POD_NAME)
            - --data=/var/lib/mirrormq
            - --amqp=:5672
            - --http=:15672
            - --prometheus=:15692
            # - --stomp=:61613
            # - --web-stomp=:15674
            # - --mqtt=:1883
            # - --web-mqtt=:15675
            # - --stream=:5552
            # - --web-amqp=:15678
            - --backbone=:6222
            # The other brokers have this address with another number. Clients are given these hosts too.
            - --discover=$(POD_NAME).mirrormq-brokers.$(POD_NAMESPACE).svc:6222
            # Keep this equal to replicas.
            - --cluster-size=3
            - --stop-timeout=30s
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # All brokers need the same secret. To change it, delete all pods at once.
            - name: MIRRORMQ_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: "mirrormq", key: "cluster-secret"}}
            # With true, the port prometheus serves the names of queues, links and clients only after a login.
            - name: MIRRORMQ_PROMETHEUS_LOGIN
              value: "true"
            - name: MIRRORMQ_ADMIN_USER
              value: "admin"
            - name: MIRRORMQ_ADMIN_PASSWORD
              valueFrom: {secretKeyRef: {name: "mirrormq", key: "admin-password"}}
            # For commands such as: kubectl exec mirrormq-0 -- mirrormq status
            - name: MIRRORMQ_LOCAL_LOGIN
              value: $(MIRRORMQ_ADMIN_USER):$(MIRRORMQ_ADMIN_PASSWORD)
          ports:
            - {name: amqp, containerPort: 5672}
            - {name: http, containerPort: 15672}
            - {name: prometheus, containerPort: 15692}
            - {name: backbone, containerPort: 6222}
            - {name: stomp, containerPort: 61613}
            - {name: web-stomp, containerPort: 15674}
            - {name: mqtt, containerPort: 1883}
            - {name: web-mqtt, containerPort: 15675}
            - {name: stream, containerPort: 5552}
            - {name: web-amqp, containerPort: 15678}
          # A broker has started once it has caught up and reaches the others, so that the next may stop.
          # It may wait for an operator. Killing it would only make it start over, so it gets a day.
          startupProbe:
            httpGet: {path: /startedz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 43200
          # A broker is ready if it can serve clients. Without a majority, all brokers stay unready
          # and keep waiting.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          # This only detects a hung process. A broker exits by itself if its disk fails, and needs
          # no restart if it can't reach the others.
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            # Publishers are blocked at 40 % of the memory. There is no CPU limit, because a
            # throttled broker looks dead to the others.
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/mirrormq}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
