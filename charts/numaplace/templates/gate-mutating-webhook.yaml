{{- /* (list ROOT PATH NAMESPACES) -> the fields that these webhooks share. */}}
{{- define "numaplace.mutatingWebhook.fields" -}}
{{ include "numaplace.gate.webhook" . }}
sideEffects: None
reinvocationPolicy: IfNeeded
rules:
  - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods], scope: Namespaced}
{{- end }}

{{- if include "numaplace.mutatingWebhook" . }}
# Does the work of marker-policy.yaml and affinity-policy.yaml. numaplace.gate.mutate serves the paths.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: {{ include "numaplace.mutatingWebhook" . | quote }}
  labels:
    {{- include "numaplace.gate.labels" . | nindent 4 }}
  annotations:
    {{- include "numaplace.gate.webhookAnnotations" . | nindent 4 }}
webhooks:
  {{- if include "numaplace.injectsMarker" . }}
  {{- $labelled := dict "key" "numaplace.io/inject-marker" "operator" "In" "values" (list "true") }}
  # It comes first, because the marker counts for the affinity.
  - name: marker.numaplace.io
    {{- include "numaplace.mutatingWebhook.fields" (list . "/marker" (list $labelled)) | nindent 4 }}
    matchConditions:
      {{- include "numaplace.marker.matchConditions" . | nindent 6 }}
      # A LimitRange sizes an injected sidecar only after the first call, and may so make the pod Guaranteed. The API
      # server then repeats the call, but only if the pod has matched the first time.
      - name: needs-the-marker
        expression: >-
          (object.spec.containers + object.spec.?initContainers.orValue([]).filter(c, c.?restartPolicy.orValue("") == "Always")).exists(c,
            {{- include "numaplace.cel.needsMarker" (list . (include "numaplace.cel.mayBeGuaranteed" .)) | nindent 12 }})
  {{- end }}
  {{- with $goal := include "numaplace.fitLabels" . }}
  {{- /* Each namespace matches one of these, by its choice. An unknown value counts as none. */}}
  {{- $key := "numaplace.io/affinity" }}
  {{- $choices := dict
    "default" (list (dict "key" $key "operator" "DoesNotExist"))
    "avoid" (list (dict "key" $key "operator" "In" "values" (list "avoid")))
    "pack" (list (dict "key" $key "operator" "In" "values" (list "pack")))
    "none" (list (dict "key" $key "operator" "Exists") (dict "key" $key "operator" "NotIn" "values" (list "avoid" "pack"))) }}
  {{- range $choice, $namespaces := $choices }}
  - name: {{ $choice }}.affinity.numaplace.io
    {{- include "numaplace.mutatingWebhook.fields" (list $ (printf "/affinity/%s/%s" $goal $choice) $namespaces) | nindent 4 }}
    matchConditions:
      # While an upgrade replaces this webhook with the policy, both exist.
      - name: not-taken-by-the-policy
        expression: object.metadata.?labels[?"numaplace.io/affinity-added"].orValue("") != "pending"
      - name: has-or-needs-terms
        expression: >-
          object.metadata.?labels[?"numaplace.io/affinity-added"].hasValue() ||
          (object.spec.containers + object.spec.?initContainers.orValue([])).exists(c,
            c.?resources.?limits.orValue({}).exists(name,
              {{ include "numaplace.cel.isDevice" $ }} && c.resources.limits[name] != "0")) &&
          object.metadata.?labels[?"{{ $key }}"].orValue({{ eq $choice "default" | ternary "avoid" $choice | quote }}) in ["avoid", "pack"] &&
          {{- include "numaplace.cel.isScheduled" $ | nindent 10 }} && !(
            {{- include "numaplace.cel.hasOwnPreference" $ | nindent 12 }})
  {{- end }}
  {{- end }}
{{- end }}
