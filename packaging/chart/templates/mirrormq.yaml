{{- /*
`make generate` writes packaging/kubernetes/mirrormq.yaml from this file and _names.tpl, without Helm. So
use only the functions that internal/systemtest/kubernetes/chart_test.go defines.

With --reuse-values, Helm takes the defaults from the previous chart. So every value that chart 0.1.0 lacks
may be missing, and has its default in the templates too.
*/ -}}
{{- $name := include "mirrormq.fullname" . }}
{{- if gt (len $name) 52 }}{{ fail (printf "the name %s has more than 52 characters, too many for its pods' labels: set fullnameOverride" $name) }}{{ end }}
{{- $labels := include "mirrormq.labels" . | nindent 4 }}
{{- $selector := include "mirrormq.selector" . }}
{{- $secret := include "mirrormq.secret" . }}
{{- $service := or .Values.service dict }}
{{- $standby := or .Values.standby dict }}
{{- $definitions := or .Values.definitions dict }}
{{- $hasDefinitions := or $definitions.existingSecret $definitions.existingConfigMap }}
{{- $given := dict }}
{{- range .Values.env }}{{ $_ := set $given .name true }}{{ end }}
{{- $tls := .Values.tls }}
{{- $on := .Values.listeners }}
{{- $plain := list "stomp" "web-stomp" "mqtt" "web-mqtt" "stream" "web-amqp" }}
{{- $secure := list "amqps" "https" "prometheus-tls" "stomps" "web-stomps" "mqtts" "web-mqtts" "streams" "web-amqps" }}
{{- $ports := dict "amqp" 5672 "amqps" 5671 "http" 15672 "https" 15671 "prometheus" 15692 "prometheus-tls" 15691
      "stomp" 61613 "stomps" 61614 "web-stomp" 15674 "web-stomps" 15673
      "mqtt" 1883 "mqtts" 8883 "web-mqtt" 15675 "web-mqtts" 15676 "stream" 5552 "streams" 5551
      "web-amqp" 15678 "web-amqps" 15677 }}
{{- range $on }}
  {{- if not (index $ports .) }}{{ fail (printf "listeners: %v is unknown; values.yaml lists the names" .) }}{{ end }}
  {{- if and (has . $secure) (not $tls.secret) }}{{ fail (printf "listeners: %s needs tls.secret" .) }}{{ end }}
{{- end -}}
# Clients connect to this service. Any broker serves every queue.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- $labels }}
  {{- with $service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- range $field := list "type" "externalTrafficPolicy" "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- with index $service $field }}
  {{- dict $field . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  selector: {{ $selector }}
  ports:
    {{- range $on }}
    - {name: {{ . }}, port: {{ index $ports . }}, targetPort: {{ . }}}
    {{- end }}
    # Uncomment these together with their flags below.
    {{- range $plain }}{{ if not (has . $on) }}
    # - {name: {{ . }}, port: {{ index $ports . }}, targetPort: {{ . }}}
    {{- end }}{{ end }}
---
# This service gives each broker a DNS name for other brokers and clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-brokers
  labels:
    {{- $labels }}
spec:
  clusterIP: None
  # A broker becomes ready only after it reaches the others, so its name must resolve earlier.
  publishNotReadyAddresses: true
  selector: {{ $selector }}
  ports:
    - {name: backbone, port: 6222, targetPort: backbone}
    - {name: amqp, port: 5672, targetPort: amqp}
---
# A node is drained only while all other brokers are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- $labels }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $selector }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- $labels }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-brokers
  # The brokers found their cluster together, so none is ready before all run.
  podManagementPolicy: Parallel
  # Give a restarted broker time to regain leadership before the next one is upgraded.
  minReadySeconds: 10
  selector:
    matchLabels: {{ $selector }}
  template:
    metadata:
      labels:
        {{- include "mirrormq.podLabels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if or .Values.podAnnotations .Values.config }}
      annotations:
        {{- with .Values.config }}
        # A new sum restarts the brokers one by one.
        checksum/config: {{ toYaml . | sha256sum | quote }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
    spec:
      # Longer than --stop-timeout, within which a broker hands over its leadership.
      terminationGracePeriodSeconds: 40
      automountServiceAccountToken: false
      # Kubernetes would set variables such as MIRRORMQ_PORT, which look like broker settings.
      enableServiceLinks: false
      securityContext:
        {{- with .Values.podSecurityContext }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
        {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not (.Values.affinity).podAntiAffinity }}
        podAntiAffinity:
          # Make this rule required if you always have three or more nodes. If two brokers share a
          # node, its failure costs the majority.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ $selector }}
            - weight: 50
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {{ $selector }}
        {{- end }}
      {{- if .Values.zones }}
      # A volume ties its pod to a zone for good, so a pod rather waits than starts in the wrong one.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ $selector }}
      {{- end }}
      {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
      {{- with index $.Values $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      containers:
        - name: mirrormq
          image: {{ or .Values.image (fail "image: name your image, as REGISTRY/mirrormq:TAG") }}
          {{- with .Values.imagePullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          args:
            - serve
            - --name=$(POD_NAME)
            - --data=/var/lib/mirrormq
            - --amqp={{ if not (has "amqp" $on) }}127.0.0.1{{ end }}:5672
            - --http=:15672
            - --prometheus=:15692
            {{- range $plain }}
            {{ if not (has . $on) }}# {{ end }}- --{{ . }}=:{{ index $ports . }}
            {{- end }}
            {{- range $secure }}{{ if has . $on }}
            - --{{ . }}=:{{ index $ports . }}
            {{- end }}{{ end }}
            {{- if $tls.secret }}
            - --tls-cert=/etc/mirrormq/tls/tls.crt
            - --tls-key=/etc/mirrormq/tls/tls.key
            {{- end }}
            {{- if $tls.brokersSecret }}
            - --cluster-tls-cert=/etc/mirrormq/brokers-tls/tls.crt
            - --cluster-tls-key=/etc/mirrormq/brokers-tls/tls.key
            - --cluster-tls-ca=/etc/mirrormq/brokers-tls/ca.crt
            {{- end }}
            {{- if .Values.config }}
            - --config=/etc/mirrormq/config/mirrormq.yaml
            {{- end }}
            {{- if $hasDefinitions }}
            - --load-definitions=/etc/mirrormq/definitions
            {{- end }}
            - --backbone=:6222
            # The other brokers have this address with another number. Clients are given these hosts too.
            - --discover=$(POD_NAME).{{ $name }}-brokers.$(POD_NAMESPACE).{{ or $standby.domain "svc" }}:6222
            # Keep this equal to replicas.
            - --cluster-size={{ .Values.replicas }}
            {{- if $standby.join }}
            # An empty pod joins the active site, with the role of the other pods here.
            - --standby
            - --join={{ $standby.join }}
            {{- end }}
            - --stop-timeout=30s
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- if not (or $given.MIRRORMQ_CLUSTER_SECRET $given.MIRRORMQ_CLUSTER_SECRET_FILE) }}
            # All brokers need the same secret. To change it, delete all pods at once.
            - name: MIRRORMQ_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: {{ include "mirrormq.clusterSecretKey" . | quote }}}}
            {{- end }}
            {{- if not (or $given.MIRRORMQ_PROMETHEUS_LOGIN (hasKey (or .Values.config dict) "prometheus-login")) }}
            # With true, the port prometheus serves the names of queues, links and clients only after a login.
            - name: MIRRORMQ_PROMETHEUS_LOGIN
              value: {{ not .Values.monitor.enabled | quote }}
            {{- end }}
            {{- if not $given.MIRRORMQ_ADMIN_USER }}
            - name: MIRRORMQ_ADMIN_USER
              value: {{ or (.Values.auth).username "admin" | quote }}
            {{- end }}
            {{- if not (or $given.MIRRORMQ_ADMIN_PASSWORD $given.MIRRORMQ_ADMIN_PASSWORD_FILE) }}
            - name: MIRRORMQ_ADMIN_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: {{ include "mirrormq.passwordKey" . | quote }}}}
            {{- end }}
            {{- if and .Values.zones (not $given.MIRRORMQ_ZONE) }}
            # Kubernetes copies this label from the node. Without the label, the broker has no zone.
            - name: MIRRORMQ_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
            {{- if not $given.MIRRORMQ_LOCAL_LOGIN }}
            # For commands such as: kubectl exec {{ $name }}-0 -- mirrormq status
            - name: MIRRORMQ_LOCAL_LOGIN
              value: $(MIRRORMQ_ADMIN_USER):$(MIRRORMQ_ADMIN_PASSWORD)
            {{- end }}
          {{- with .Values.envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: amqp, containerPort: 5672}
            - {name: http, containerPort: 15672}
            - {name: prometheus, containerPort: 15692}
            - {name: backbone, containerPort: 6222}
            {{- range $plain }}
            - {name: {{ . }}, containerPort: {{ index $ports . }}}
            {{- end }}
            {{- range $secure }}{{ if has . $on }}
            - {name: {{ . }}, containerPort: {{ index $ports . }}}
            {{- end }}{{ end }}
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
            httpGet: {path: {{ if $standby.join }}"/readyz?or=standby"{{ else }}/readyz{{ end }}, port: http}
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
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/mirrormq}
            {{- if $tls.secret }}
            - {name: tls, mountPath: /etc/mirrormq/tls, readOnly: true}
            {{- end }}
            {{- if $tls.brokersSecret }}
            - {name: brokers-tls, mountPath: /etc/mirrormq/brokers-tls, readOnly: true}
            {{- end }}
            {{- if .Values.config }}
            - {name: config, mountPath: /etc/mirrormq/config, readOnly: true}
            {{- end }}
            {{- if $hasDefinitions }}
            - {name: definitions, mountPath: /etc/mirrormq/definitions, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- if or $tls.secret $tls.brokersSecret .Values.config $hasDefinitions .Values.extraVolumes }}
      volumes:
        {{- with $tls.secret }}
        - {name: tls, secret: {secretName: {{ . }}}}
        {{- end }}
        {{- with $tls.brokersSecret }}
        - {name: brokers-tls, secret: {secretName: {{ . }}}}
        {{- end }}
        {{- if .Values.config }}
        - {name: config, configMap: {name: {{ $name }}-config}}
        {{- end }}
        {{- if $hasDefinitions }}
        - name: definitions
          projected:
            sources:
              {{- with $definitions.existingSecret }}
              - secret: {name: {{ quote . }}}
              {{- end }}
              {{- with $definitions.existingConfigMap }}
              - configMap: {name: {{ quote . }}}
              {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
