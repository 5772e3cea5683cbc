{{- if dig "enabled" true (.Values.configCheck | default dict) }}
{{- $name := printf "%s-check" .Release.Name }}
# Helm changes nothing else until this Job has succeeded. A failed Job stays, so that its log can be read.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      {{- /* The Services must not select this pod, and a sidecar would keep it from ending. */}}
      labels: {{ merge (dict "app.kubernetes.io/name" $name "sidecar.istio.io/inject" "false") (.Values.podLabels | default dict) | toJson }}
      annotations: { linkerd.io/inject: disabled }
    spec:
      restartPolicy: Never
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity: { nodeAffinity: {{ toJson . }} }
      {{- end }}
      {{- include "quorate.podFields" . | nindent 6 }}
      containers:
        - name: check
          {{- include "quorate.image" . | nindent 10 }}
          args: [config, validate, --config, /etc/quorate/config/cluster.yaml]
          env:
            - { name: HOME, value: /tmp }
            - { name: POD_NAME, value: {{ .Release.Name }}-0 }
            {{- include "quorate.env" . | nindent 12 }}
          {{- with .Values.envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { cpu: '1', memory: 512Mi }
          securityContext: {{ include "quorate.securityContext" . }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: config, mountPath: /etc/quorate/config, readOnly: true }
            - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }} } }
        - { name: tls, secret: { secretName: {{ include "quorate.tlsSecretName" . }} } }
        - { name: tmp, emptyDir: {} }
        {{- /* extraVolumeMounts may name the nodes' volume. */}}
        - { name: data, emptyDir: {} }
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: '-1'
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  cluster.yaml: |
    {{- include "quorate.clusterYaml" . | nindent 4 }}
{{- end }}
