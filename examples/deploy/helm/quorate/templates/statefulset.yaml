{{- $annotations := deepCopy (.Values.podAnnotations | default dict) }}
{{- $healthPath := (((.Values.config).http).health).path | default "/healthz" | quote }}
{{- $publicUrl := ((.Values.config).http).publicUrl }}
{{- with concat (.Values.extraHosts | default list) (list (include "quorate.ingressHost" .) (include "quorate.routeHost" .) $publicUrl) | compact }}
{{- /* A node reads its host names only when it starts. */}}
{{- $_ := set $annotations "checksum/hosts" (toJson . | sha256sum) }}
{{- end }}
{{- include "quorate.refuseEarlyScaling" . }}
{{- include "quorate.refuseOtherStorageClass" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
spec:
  serviceName: {{ .Release.Name }}-peers
  replicas: {{ .Values.replicas }}
  # The first pod cannot become ready without the others. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ .Release.Name }}
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/name" .Release.Name) (.Values.podLabels | default dict) | toJson }}
      {{- with $annotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      # A pod that leaves waits up to 120 s for its servers to move, drains, and hands over its data. A restart ends sooner.
      terminationGracePeriodSeconds: {{ add 240 (div (dig "node" "drainTimeoutMs" 30000 (.Values.config | default dict)) 500) }}
      serviceAccountName: {{ include "quorate.serviceAccountName" . }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- include "quorate.podFields" . | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ .Release.Name }}
      containers:
        - name: quorate
          {{- include "quorate.image" . | nindent 10 }}
          args: [start, --config, /etc/quorate/config/cluster.yaml]
          env:
            - { name: HOME, value: /tmp }
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            {{- include "quorate.env" . | nindent 12 }}
          {{- with .Values.envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - { name: https, containerPort: 6270 }
            - { name: peer, containerPort: 6271 }
            - { name: raft, containerPort: 6272 }
          startupProbe:
            httpGet: { path: {{ $healthPath }}, port: https, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 150
          # Liveness does not depend on a quorum, so losing one restarts nothing.
          livenessProbe:
            httpGet: { path: {{ $healthPath }}, port: https, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            periodSeconds: 3
            timeoutSeconds: 2
          lifecycle:
            # Lets the Service stop sending new requests before the node drains.
            preStop:
              exec: { command: [sleep, '5'] }
          resources: {{ toJson .Values.resources }}
          securityContext: {{ include "quorate.securityContext" . }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            - { name: config, mountPath: /etc/quorate/config, readOnly: true }
            - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
            - { name: kubernetes, mountPath: /etc/quorate/kubernetes, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - { name: config, configMap: { name: {{ .Release.Name }} } }
        - { name: tls, secret: { secretName: {{ include "quorate.tlsSecretName" . }} } }
        - name: kubernetes
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt, items: [{ key: ca.crt, path: ca.crt }] }
              - downwardAPI: { items: [{ path: namespace, fieldRef: { fieldPath: metadata.namespace } }] }
        - { name: tmp, emptyDir: {} }
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ toJson . }}
        {{- end }}
        resources:
          requests: { storage: {{ include "quorate.storageSize" . }} }
