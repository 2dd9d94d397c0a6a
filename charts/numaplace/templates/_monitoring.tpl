{{/* The headless Service that a ServiceMonitor finds the daemons by. */}}
{{- define "numaplace.metricsName" -}}
{{- printf "%s-metrics" (include "numaplace.fullname" .) -}}
{{- end -}}

{{- define "numaplace.podMonitor.namespace" -}}
{{- .Values.podMonitor.namespace | default .Release.Namespace -}}
{{- end -}}

{{/*
The label `job` that the chart's own monitor gives; empty without one. The Prometheus operator takes the namespace and
name of a PodMonitor, and the name of a ServiceMonitor's Service.
*/}}
{{- define "numaplace.job" -}}
{{- if .Values.podMonitor.enabled -}}
{{- printf "%s/%s" (include "numaplace.podMonitor.namespace" .) (include "numaplace.fullname" .) -}}
{{- else if .Values.serviceMonitor.enabled -}}
{{- include "numaplace.metricsName" . -}}
{{- end -}}
{{- end -}}

{{/* Where both kinds of monitors scrape, and the label that names the node. */}}
{{- define "numaplace.endpoint" -}}
port: http
path: /metrics
interval: {{ .interval | quote }}
relabelings:
  - sourceLabels: [__meta_kubernetes_pod_node_name]
    targetLabel: node
{{- end -}}
