{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "numaplace.fullname" . | quote }}
  namespace: {{ include "numaplace.podMonitor.namespace" . | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- with .Values.podMonitor.namespace }}
  namespaceSelector:
    matchNames: [{{ $.Release.Namespace | quote }}]
  {{- end }}
  selector:
    matchLabels:
      {{- include "numaplace.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - {{- include "numaplace.endpoint" .Values.podMonitor | nindent 6 }}
{{- end }}
