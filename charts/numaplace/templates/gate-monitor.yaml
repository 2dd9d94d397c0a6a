{{- if include "numaplace.gate.enabled" . }}
{{- /* With `merge`, a monitor's own label wins unless it is empty. */}}
{{- $labels := include "numaplace.gate.labels" . | fromYaml }}
{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "numaplace.gate.name" . | quote }}
  namespace: {{ include "numaplace.podMonitor.namespace" . | quote }}
  labels:
    {{- merge (dict) (.Values.podMonitor.labels | default dict) $labels | toYaml | nindent 4 }}
spec:
  namespaceSelector:
    matchNames: [{{ .Release.Namespace | quote }}]
  selector:
    matchLabels:
      {{- include "numaplace.gate.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ .Values.podMonitor.interval | quote }}
{{- else if .Values.serviceMonitor.enabled }}
apiVersion: v1
kind: Service
metadata:
  {{- include "numaplace.gate.metadata" (list . "-metrics") | nindent 2 }}
spec:
  clusterIP: None
  # A replica that is not ready must stay visible.
  publishNotReadyAddresses: true
  selector:
    {{- include "numaplace.gate.selectorLabels" . | nindent 4 }}
  ports:
    - name: metrics
      port: 9402
      targetPort: metrics
      protocol: TCP
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "numaplace.gate.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- merge (dict) (.Values.serviceMonitor.labels | default dict) $labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "numaplace.gate.selectorLabels" . | nindent 6 }}
  endpoints:
    - port: metrics
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval | quote }}
{{- end }}
{{- end }}
