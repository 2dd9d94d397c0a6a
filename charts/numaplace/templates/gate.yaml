{{- if include "numaplace.gate.enabled" . }}
{{- $gate := include "numaplace.gate" . | fromJson }}
{{- $name := include "numaplace.gate.name" . }}
{{- $ownCertificate := include "numaplace.gate.ownCertificate" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "numaplace.gate.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ $gate.replicas }}
  selector:
    matchLabels:
      {{- include "numaplace.gate.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      labels:
        {{- merge (include "numaplace.gate.selectorLabels" . | fromYaml) (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name | quote }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- range $key := list "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
      {{- with get $gate $key }}
      {{- dict $key . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "numaplace.gate.selectorLabels" . | nindent 14 }}
      securityContext:
        {{- merge (dict "runAsNonRoot" true) $gate.podSecurityContext (dict "seccompProfile" (dict "type" "RuntimeDefault")) | toYaml | nindent 8 }}
      containers:
        - name: gate
          image: {{ include "numaplace.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - gate
            - {{ printf "--namespace=%s" .Release.Namespace | quote }}
            - {{ printf "--daemon-selector=app.kubernetes.io/name=%s,app.kubernetes.io/instance=%s" (include "numaplace.name" .) .Release.Name | quote }}
            - {{ printf "--deny-schedulers=%s" (join "," $gate.denySchedulers) | quote }}
            {{- if $gate.nomination }}
            - --nominate
            {{- end }}
            {{- if $ownCertificate }}
            - {{ printf "--tls-secret=%s-tls" $name | quote }}
            - {{ printf "--service=%s" $name | quote }}
            - {{ printf "--webhook-configuration=%s" (include "numaplace.gate.clusterName" .) | quote }}
            {{- else }}
            - --tls-dir=/etc/numaplace/tls
            {{- end }}
          ports:
            # Private GKE clusters let the API server reach only this port and 443.
            - name: webhook
              containerPort: 10250
            - name: metrics
              containerPort: 9402
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 3
          # A replica that hangs delays each binding by the webhook's timeout, so it leaves the Service soon.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          {{- with $gate.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            privileged: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          {{- if not $ownCertificate }}
          volumeMounts:
            - name: tls
              mountPath: /etc/numaplace/tls
              readOnly: true
      volumes:
        - name: tls
          secret:
            secretName: {{ $gate.tls.existingSecret | default (printf "%s-cert" $name) | quote }}
          {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "numaplace.gate.metadata" (list . "") | nindent 2 }}
spec:
  selector:
    {{- include "numaplace.gate.selectorLabels" . | nindent 4 }}
  ports:
    - name: webhook
      port: 443
      targetPort: webhook
      protocol: TCP
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "numaplace.gate.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "numaplace.gate.selectorLabels" . | nindent 6 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  {{- include "numaplace.gate.clusterMetadata" . | nindent 2 }}
  {{- if $gate.tls.certManager }}
  annotations:
    cert-manager.io/inject-ca-from: {{ printf "%s/%s" .Release.Namespace $name | quote }}
  {{- end }}
webhooks:
  - name: gate.numaplace.io
    admissionReviewVersions: [v1]
    sideEffects: NoneOnDryRun
    failurePolicy: Ignore
    # A waiting binding holds a seat of API priority and fairness that the controller manager needs too.
    timeoutSeconds: 3
    clientConfig:
      service:
        name: {{ $name | quote }}
        namespace: {{ .Release.Namespace | quote }}
        path: /validate
        port: 443
      {{- with $gate.tls.caBundle }}
      caBundle: {{ b64enc . | quote }}
      {{- end }}
    rules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods/binding, bindings]
        scope: Namespaced
    {{- $excluded := dict "key" "kubernetes.io/metadata.name" "operator" "NotIn" "values" (list "kube-system" .Release.Namespace | uniq) }}
    {{- $expressions := prepend ($gate.namespaceSelector.matchExpressions | default list) $excluded }}
    namespaceSelector:
      {{- set $gate.namespaceSelector "matchExpressions" $expressions | toYaml | nindent 6 }}
    {{- with $gate.matchConditions }}
    matchConditions:
      {{- toYaml . | nindent 6 }}
    {{- end }}
{{- end }}
