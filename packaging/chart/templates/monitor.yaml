{{- if .Values.monitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "mirrormq.fullname" . }}
  labels:
    {{- merge dict (or .Values.monitor.labels dict) (include "mirrormq.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{ include "mirrormq.selector" . }}
  podMetricsEndpoints:
    # MirrorMQ's own metrics.
    - {port: prometheus, path: /metrics/mirrormq}
    # The metrics that RabbitMQ's dashboards query.
    - {port: prometheus, path: /metrics}
{{- end }}
