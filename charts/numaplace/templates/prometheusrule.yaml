{{- with .Values.prometheusRule }}
{{- if .enabled }}
{{- $rules := list }}
{{- range include "numaplace.alerts" $ | fromYamlArray }}
{{- if not (has .alert $.Values.prometheusRule.disabled) }}
{{- $added := dict "labels" ($.Values.prometheusRule.alertLabels | default dict) }}
{{- if $.Values.prometheusRule.runbookUrl }}
{{- $runbook := printf "%s#%s" (trimSuffix "/" $.Values.prometheusRule.runbookUrl) (lower .alert) }}
{{- $_ := set $added "annotations" (dict "runbook_url" $runbook) }}
{{- end }}
{{- $rules = append $rules (mergeOverwrite . $added) }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "numaplace.fullname" $ | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labelsWith" (list $ .labels) | nindent 4 }}
spec:
  groups:
    - name: numaplace
      rules:
        {{- toYaml $rules | nindent 8 }}
{{- end }}
{{- end }}
