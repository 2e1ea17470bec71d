{{- if .Values.monitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    app.kubernetes.io/name: {{ .Release.Name }}
    {{- with .Values.monitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: {{ .Release.Name }}}
  podMetricsEndpoints:
    # MirrorMQ's own metrics.
    - {port: http, path: /metrics}
    # The metrics that RabbitMQ's dashboards query.
    - {port: prometheus, path: /metrics}
{{- end }}
