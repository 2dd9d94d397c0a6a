{{/*
(list ROOT CONFIG) -> the configuration with cluster.fitLabels if the goal places pods, as JSON. Before 1.30 no policy
can confine the daemons' permission to patch nodes.
*/}}
{{- define "numaplace.fitLabels.config" -}}
{{- $root := index . 0 -}}
{{- $config := index . 1 -}}
{{- $possible := and (include "numaplace.cluster" $config) (not (include "numaplace.oldKubernetes" $root)) -}}
{{- if and $possible (include "numaplace.goal.strategy" $root) (kindIs "invalid" ($config.cluster).fitLabels) -}}
{{- $_ := set $config "cluster" (set ($config.cluster | default dict) "fitLabels" true) -}}
{{- end -}}
{{- $config | toJson -}}
{{- end -}}

{{/* "pack" if a daemon writes the labels and packs, "spread" if the others write them, else nothing. */}}
{{- define "numaplace.fitLabels" -}}
{{- $found := "" -}}
{{- range include "numaplace.daemonSets" . | fromJsonArray -}}
{{- if and (include "numaplace.cluster" .config) (eq (toString (.config.cluster).fitLabels) "true") (ne $found "pack") -}}
{{- $found = has .config.strategy (list "most-allocated" "pack") | ternary "pack" "spread" -}}
{{- end -}}
{{- end -}}
{{- $found -}}
{{- end -}}

{{/*
"true" if the daemons may patch their nodes. The upgrade that turns the labels off keeps that, with its policy, because
the old daemons remove their labels only after Helm has changed the role. The next upgrade revokes it.
*/}}
{{- define "numaplace.fitLabels.permitted" -}}
{{- $permitted := include "numaplace.fitLabels" . -}}
{{- if and (not $permitted) .Release.IsUpgrade -}}
{{- range include "numaplace.daemonSets" . | fromJsonArray -}}
{{- $installed := lookup "v1" "ConfigMap" $.Release.Namespace .name | dig "data" "config.yaml" "" | fromYaml -}}
{{- $permitted = or $permitted (eq (toString ($installed.cluster).fitLabels) "true") -}}
{{- end -}}
{{- end -}}
{{- if and $permitted (not (include "numaplace.oldKubernetes" .)) -}}true{{- end -}}
{{- end -}}

{{/* A regular expression for the labels' keys, as in numaplace.core.scheduling.keys. */}}
{{- define "numaplace.fitLabels.keys" -}}
^(free|leftover)[.]([^/]+[.])?numaplace[.]io/
{{- end -}}

{{- define "numaplace.problems.fitLabels" -}}
{{- if and (include "numaplace.oldKubernetes" .) (include "numaplace.fitLabels" .) }}
- config.cluster.fitLabels: needs Kubernetes 1.30, for the ValidatingAdmissionPolicy that confines each daemon to its own node. Remove it.
{{- end }}
{{- end -}}
