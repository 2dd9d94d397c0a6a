{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "numaplace.fullname" . | quote }}
  namespace: {{ include "numaplace.podMonitor.namespace" . | quote }}
  labels:
    {{- include "numaplace.labelsWith" (list . .Values.podMonitor.labels) | nindent 4 }}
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
