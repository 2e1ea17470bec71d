{{- with .Values.config -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "mirrormq.fullname" $ }}-config
  labels:
    {{- include "mirrormq.labels" $ | nindent 4 }}
data:
  mirrormq.yaml: |
    {{- toYaml . | nindent 4 }}
{{- end }}
