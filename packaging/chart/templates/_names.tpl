{{- /*
mirrormq.fullname is the name of the StatefulSet, and the start of all other names.

A chart that is installed by itself has the release's name, which no other release of the namespace has.
A subchart shares its release with others, so it adds its own name.
*/ -}}
{{- define "mirrormq.fullname" }}
  {{- $own := or .Values.nameOverride .Chart.Name }}
  {{- $installed := include "mirrormq.installed" . }}
  {{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride }}
  {{- else if and $installed (not .Values.nameOverride) }}{{ $installed }}
  {{- else if and .Chart.IsRoot (not .Values.nameOverride) }}{{ .Release.Name }}
  {{- else if contains $own .Release.Name }}{{ .Release.Name }}
  {{- else }}{{ .Release.Name }}-{{ $own }}
  {{- end }}
{{- end }}

{{- /*
mirrormq.selector selects the brokers' pods. Kubernetes can't change a StatefulSet's selector, and that of
chart 0.1.0 holds only the release's name.

The label "name" holds the full name. With the chart's name, the Services of a release "mirrormq" would
also select the pods of every other release.
*/ -}}
{{- define "mirrormq.selector" }}
  {{- $name := include "mirrormq.fullname" . }}
  {{- if eq $name .Release.Name }}{app.kubernetes.io/name: {{ quote $name }}}
  {{- else }}{app.kubernetes.io/name: {{ quote $name }}, app.kubernetes.io/instance: {{ quote .Release.Name }}}
  {{- end }}
{{- end }}

{{- /* mirrormq.podLabels has no version, because a new label restarts the pods. */ -}}
{{- define "mirrormq.podLabels" -}}
app.kubernetes.io/name: {{ quote (include "mirrormq.fullname" .) }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "mirrormq.labels" }}
{{- include "mirrormq.podLabels" . }}
{{- with .Release.Service }}
app.kubernetes.io/managed-by: {{ . }}
helm.sh/chart: {{ $.Chart.Name }}-{{ replace "+" "_" $.Chart.Version }}
{{- end }}
{{- end }}

{{- define "mirrormq.secret" }}{{ or (.Values.auth).existingSecret (include "mirrormq.fullname" .) }}{{ end }}
{{- define "mirrormq.passwordKey" }}{{ or (.Values.auth).passwordKey "admin-password" }}{{ end }}
{{- define "mirrormq.clusterSecretKey" }}{{ or (.Values.auth).clusterSecretKey "cluster-secret" }}{{ end }}
