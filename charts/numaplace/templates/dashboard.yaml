{{- with .Values.grafanaDashboard }}
{{- if .enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ printf "%s-dashboard" (include "numaplace.fullname" $) | quote }}
  namespace: {{ .namespace | default $.Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labelsWith" (list $ .labels) | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  numaplace.json: |
    {{- $.Files.Get "dashboards/numaplace.json" | nindent 4 }}
{{- end }}
{{- end }}
