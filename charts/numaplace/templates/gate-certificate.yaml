{{- if include "numaplace.gate.enabled" . }}
{{- $tls := (include "numaplace.gate" . | fromJson).tls }}
{{- $name := include "numaplace.gate.name" . }}
{{- if include "numaplace.gate.ownCertificate" . }}
# The gate fills it. Rendered without data, it is the same at every sync, and the gate needs no permission to create Secrets.
apiVersion: v1
kind: Secret
metadata:
  {{- include "numaplace.gate.metadata" (list . "-tls") | nindent 2 }}
type: Opaque
{{- else if $tls.certManager }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "numaplace.gate.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ printf "%s-cert" $name | quote }}
  dnsNames: [{{ printf "%s.%s.svc" $name .Release.Namespace | quote }}]
  issuerRef:
    {{- $tls.issuerRef | default (dict "kind" "Issuer" "name" (printf "%s-ca" $name)) | toYaml | nindent 4 }}
{{- if not $tls.issuerRef }}
---
# An authority in between keeps the caBundle the same while a renewed certificate is on its way to the pods.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "numaplace.gate.metadata" (list . "-ca") | nindent 2 }}
spec:
  ca:
    secretName: {{ printf "%s-ca" $name | quote }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "numaplace.gate.metadata" (list . "-ca") | nindent 2 }}
spec:
  isCA: true
  commonName: numaplace-gate-ca
  duration: 87600h0m0s
  privateKey: {rotationPolicy: Never}
  secretName: {{ printf "%s-ca" $name | quote }}
  issuerRef:
    kind: Issuer
    name: {{ printf "%s-self-signed" $name | quote }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "numaplace.gate.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- end }}
{{- end }}
{{- end }}
