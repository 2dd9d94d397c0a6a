{{- with .Values.prometheusRule }}
{{- if .enabled }}
{{- $rules := list }}
{{- range include "numaplace.alerts" $ | fromYamlArray }}
{{- if not (has .alert $.Values.prometheusRule.disabled) }}
{{- $runbook := printf "%s#%s" ($.Values.prometheusRule.runbookUrl | default "docs/troubleshooting.md" | trimSuffix "/") (lower .alert) }}
{{- $added := dict "labels" $.Values.prometheusRule.alertLabels "annotations" (dict "runbook_url" $runbook) }}
{{- $rules = append $rules (mergeOverwrite . $added) }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "numaplace.fullname" $ | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    - name: numaplace
      rules:
        {{- toYaml $rules | nindent 8 }}
{{- end }}
{{- end }}
