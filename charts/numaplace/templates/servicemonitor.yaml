{{- if .Values.serviceMonitor.enabled }}
{{- $selector := include "numaplace.componentSelectorLabels" (list . "metrics") }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "numaplace.metricsName" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labelsWith" (list . (fromYaml $selector)) | nindent 4 }}
spec:
  clusterIP: None
  # A daemon that is not ready must stay visible.
  publishNotReadyAddresses: true
  selector:
    {{- include "numaplace.selectorLabels" . | nindent 4 }}
  ports:
    - name: http
      # Daemons may have other ports; a headless Service has no port of its own.
      port: 9477
      targetPort: http
      protocol: TCP
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "numaplace.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labelsWith" (list . .Values.serviceMonitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  endpoints:
    - {{- include "numaplace.endpoint" .Values.serviceMonitor | nindent 6 }}
{{- end }}
