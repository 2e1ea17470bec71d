{{- /*
mirrormq.installed is the name of the StatefulSet that this chart has already created in this release.
It is empty if there is none, and with `helm template`, which doesn't ask Kubernetes.

The label helm.sh/chart tells two aliases of this chart apart. Chart 0.1.0 has set no such label.
*/ -}}
{{- define "mirrormq.installed" }}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
    {{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . }}
    {{- $chart := dig "metadata" "labels" "helm.sh/chart" "" . }}
    {{- $isOurs := regexMatch (printf `^%s-\d+\.` $.Chart.Name) $chart }}
    {{- if not $chart }}
      {{- $isOurs = and (eq .metadata.name $release) (eq (first .spec.template.spec.containers).name "mirrormq") }}
    {{- end }}
    {{- if and $isOurs (eq $release $.Release.Name) }}{{ .metadata.name }}{{ end }}
  {{- end }}
{{- end }}
