# Three nodes with TLS and authentication: the chart in ../helm with its defaults, for use without Helm.
# Create the two Secrets first; see docs/reference/operate/kubernetes.md.
# To scale, change the StatefulSet's replicas and nothing else.
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate
data:
  cluster.yaml: |
    cluster:
      name: quorate
      join:
        - quorate-0.quorate-peers:6271
        - quorate-1.quorate-peers:6271
        - quorate-2.quorate-peers:6271
      bootstrapExpect: 3
      secret: ${CLUSTER_SECRET}
    node:
      id: ${POD_NAME}
      dataDir: /var/lib/quorate/data
      watchConfig: true
    listen:
      http: 0.0.0.0:6270
      peer: 0.0.0.0:6271
      raft: 0.0.0.0:6272
    advertise:
      http: ${POD_NAME}.quorate-peers:6270
      peer: ${POD_NAME}.quorate-peers:6271
      raft: ${POD_NAME}.quorate-peers:6272
    http:
      allowedHosts:
        - localhost
        - quorate
        - quorate.${POD_NAMESPACE}
        - quorate.${POD_NAMESPACE}.svc
        - quorate.${POD_NAMESPACE}.svc.cluster.local
        - quorate-peers
        - quorate-peers.${POD_NAMESPACE}
        - quorate-peers.${POD_NAMESPACE}.svc
        - quorate-peers.${POD_NAMESPACE}.svc.cluster.local
    tls:
      certFile: /etc/quorate/tls/tls.crt
      keyFile: /etc/quorate/tls/tls.key
    auth:
      apiKeys:
        - name: admin
          key: ${ADMIN_KEY}
          roles: [admin]
    # A command serves only admins until its entry says whether it has a sandbox, and whose data it keeps. For example:
    #   clock: { command: node, args: [/srv/clock.js], sandbox: false, isolation: shared }
    mcpServers: {}
---
apiVersion: v1
kind: Service
metadata:
  name: quorate-peers
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  # A node becomes ready only after it has found its peers.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: quorate
  ports:
    - { name: https, port: 6270 }
    - { name: peer, port: 6271 }
    - { name: raft, port: 6272 }
---
apiVersion: v1
kind: Service
metadata:
  name: quorate
spec:
  selector:
    app.kubernetes.io/name: quorate
  ports:
    - { name: https, port: 6270 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate
automountServiceAccountToken: false
---
# A pod that is told to stop reads the size of its StatefulSet, to tell a scale-down from a restart.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [quorate]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: quorate }
subjects:
  - { kind: ServiceAccount, name: quorate }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
spec:
  serviceName: quorate-peers
  replicas: 3
  # The first pod cannot become ready without the others. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate
    spec:
      # A pod that leaves waits up to 120 s for its servers to move, drains, and hands over its data. A restart ends sooner.
      terminationGracePeriodSeconds: 300
      serviceAccountName: quorate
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
              app.kubernetes.io/name: quorate
      containers:
        - name: quorate
          # Build ../docker/Dockerfile, push it to your registry and name it here.
          image: quorate:local
          args: [start, --config, /etc/quorate/config/cluster.yaml]
          env:
            - { name: HOME, value: /tmp }
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: CLUSTER_SECRET, valueFrom: { secretKeyRef: { name: quorate, key: cluster-secret } } }
            - { name: ADMIN_KEY, valueFrom: { secretKeyRef: { name: quorate, key: admin-key } } }
            - { name: QUORATE_CLUSTER_STATEFUL_SET, value: quorate }
            - { name: QUORATE_CLUSTER_SERVICE_ACCOUNT_DIR, value: /etc/quorate/kubernetes }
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
          # Stdio servers count against these too, and one that exceeds the memory limit takes the node down with it.
          # There is no CPU limit, because throttling delays Raft heartbeats.
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            - { name: config, mountPath: /etc/quorate/config, readOnly: true }
            - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
            - { name: kubernetes, mountPath: /etc/quorate/kubernetes, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: config, configMap: { name: quorate } }
        - { name: tls, secret: { secretName: quorate-tls } }
        - name: kubernetes
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt, items: [{ key: ca.crt, path: ca.crt }] }
              - downwardAPI: { items: [{ path: namespace, fieldRef: { fieldPath: metadata.namespace } }] }
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
