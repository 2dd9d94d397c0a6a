{{- if .Values.serviceMonitor.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "numaplace.metricsName" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "numaplace.labels" . | nindent 4 }}
    app.kubernetes.io/component: metrics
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
    {{- include "numaplace.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "numaplace.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: metrics
  endpoints:
    - {{- include "numaplace.endpoint" .Values.serviceMonitor | nindent 6 }}
{{- end }}
