{{/*
(list MAP ...) -> one map, as YAML. A later map wins, also with an empty value. Maps that are printed one after the
other can repeat a key, which Kustomize and Flux reject.
*/}}
{{- define "numaplace.merged" -}}
{{- $merged := dict -}}
{{- range . -}}
{{- range $key, $value := . -}}{{- $_ := set $merged $key $value -}}{{- end -}}
{{- end -}}
{{- toYaml $merged -}}
{{- end -}}

{{- define "numaplace.selectorLabels" -}}
app.kubernetes.io/name: {{ include "numaplace.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* (list ROOT COMPONENT) -> the labels that select one DaemonSet's pods, or the Service for metrics. */}}
{{- define "numaplace.componentSelectorLabels" -}}
{{ include "numaplace.selectorLabels" (index . 0) }}
app.kubernetes.io/component: {{ index . 1 | quote }}
{{- end -}}

{{- define "numaplace.standardLabels" -}}
{{ include "numaplace.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* (list ROOT OWN) -> an object's labels. Its OWN win over commonLabels, and those over the standard ones. */}}
{{- define "numaplace.labelsWith" -}}
{{- $root := index . 0 -}}
{{- $standard := include "numaplace.standardLabels" $root | fromYaml -}}
{{- include "numaplace.merged" (list $standard $root.Values.commonLabels (index . 1)) -}}
{{- end -}}

{{- define "numaplace.labels" -}}
{{- include "numaplace.labelsWith" (list . dict) -}}
{{- end -}}

{{/*
(list ROOT SELECTOR) -> the labels of the gate's or a daemon's pods. Behind a mesh's sidecar, a daemon cannot tell who
its clients are. With `merge`, the first value that is not empty wins.
*/}}
{{- define "numaplace.podLabels" -}}
{{- $values := (index . 0).Values -}}
{{- $labels := merge (dict) ($values.podLabels | default dict) ($values.commonLabels | default dict) (dict "sidecar.istio.io/inject" "false") -}}
{{- include "numaplace.merged" (list $labels (index . 1)) -}}
{{- end -}}

{{/* (list ROOT DEFAULTS) -> the annotations of those pods. */}}
{{- define "numaplace.podAnnotations" -}}
{{- $annotations := merge (dict) ((index . 0).Values.podAnnotations | default dict) (dict "linkerd.io/inject" "disabled") -}}
{{- include "numaplace.merged" (list (index . 1) $annotations) -}}
{{- end -}}
