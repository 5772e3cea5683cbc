{{- $secret := .Values.secretName | default .Release.Name | quote }}
{{- $tlsSecret := .Values.tlsSecretName | default (printf "%s-tls" .Release.Name) | quote }}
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
      labels:
        app.kubernetes.io/name: {{ .Release.Name }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      # The drain, and time to hand over leadership and stop.
      terminationGracePeriodSeconds: {{ add 20 (div (dig "node" "drainTimeoutMs" 30000 .Values.config) 1000) }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      automountServiceAccountToken: false
      # Service links would set QUORATE_* variables, a prefix that Quorate uses for its own settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ .Release.Name }}
      containers:
        - name: quorate
          image: {{ quote .Values.image }}
          args: [start, --config, /etc/quorate/config/cluster.yaml]
          env:
            - { name: HOME, value: /tmp }
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: CLUSTER_SECRET, valueFrom: { secretKeyRef: { name: {{ $secret }}, key: cluster-secret } } }
            - { name: ADMIN_KEY, valueFrom: { secretKeyRef: { name: {{ $secret }}, key: admin-key } } }
          {{- with .Values.envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - { name: https, containerPort: 6270 }
            - { name: peer, containerPort: 6271 }
            - { name: raft, containerPort: 6272 }
          startupProbe:
            httpGet: { path: /healthz, port: https, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 150
          # Liveness does not depend on a quorum, so losing one restarts nothing.
          livenessProbe:
            httpGet: { path: /healthz, port: https, scheme: HTTPS }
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
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            - { name: config, mountPath: /etc/quorate/config, readOnly: true }
            - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: config, configMap: { name: {{ .Release.Name }} } }
        - { name: tls, secret: { secretName: {{ $tlsSecret }} } }
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ toJson . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size }} }
