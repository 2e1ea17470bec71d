{{- /* This file creates nothing. It refuses values that would be ignored, or would cut brokers or volumes off. */ -}}
{{- $name := include "mirrormq.fullname" . }}
{{- $installed := include "mirrormq.installed" . }}

{{- $flags := list "name" "data" "amqp" "http" "prometheus" "backbone" "discover" "cluster-size" "stop-timeout" }}
{{- range concat $flags .Values.listeners }}
  {{- if hasKey (or $.Values.config dict) . }}{{ fail (printf "config: the chart sets the flag --%s, which would override this key" .) }}{{ end }}
{{- end }}
{{- range list "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
  {{- if hasKey (or $.Values.podLabels dict) . }}{{ fail (printf "podLabels: the chart sets %s, and selects its pods by it" .) }}{{ end }}
{{- end }}

{{- if and $installed (ne $installed $name) }}
  {{- fail (printf `the name would change from %s to %s, and the brokers would start with empty volumes: set fullnameOverride=%[1]s, or first run: kubectl delete statefulset %[1]s` $installed $name) }}
{{- end }}

{{- /*
A chart can't ask the brokers for their members. But a removed broker is unready, and its volume is of no
further use. So a broker counts as a member while its pod is ready, or its volume has not been deleted.
With no replicas the whole cluster stops, which costs nothing.
*/ -}}
{{- $replicas := int .Values.replicas }}
{{- $members := list }}
{{- $needed := 0 }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
  {{- $pod := trimPrefix "data-" .metadata.name }}
  {{- $number := atoi (trimPrefix (print $name "-") $pod) }}
  {{- if and $replicas (ge $number $replicas) (eq .metadata.name (printf "data-%s-%d" $name $number)) }}
    {{- $isMember := not .metadata.deletionTimestamp }}
    {{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $pod) }}
      {{- if and (eq .type "Ready") (eq .status "True") }}{{ $isMember = true }}{{ end }}
    {{- end }}
    {{- if $isMember }}
      {{- $members = append $members $pod }}
      {{- $needed = max $needed (add1 $number) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $members }}
  {{- fail (printf `replicas: %d would drop %s, and queues could lose their majority.
To keep these brokers, set replicas=%d, or upgrade with --reuse-values.
To shrink the cluster, first run this for each of them:
  kubectl exec %s-0 -- mirrormq remove POD
  kubectl wait --for condition=Ready=false pod/POD --timeout 5m
  kubectl delete --wait=false pvc/data-POD` $replicas (join ", " $members) $needed $name) }}
{{- end }}
