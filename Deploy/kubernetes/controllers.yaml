apiVersion: apps/v1
kind: StatefulSet
metadata: { name: controller }
spec:
  replicas: 3
  # A pod's ordinal is its node ID.
  ordinals: { start: 1001 }
  serviceName: nodes
  # After an outage, no pod may wait for another to be ready. Updates still roll one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: { app: millrace, role: controller }
  template:
    metadata:
      labels: { app: millrace, role: controller }
    spec:
      # A service called millrace-something would add MILLRACE_ variables, which nodes reject.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 900
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: millrace, role: controller }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: millrace, role: controller }
      initContainers:
        - name: prepare
          image: millrace
          command: [sh, /etc/millrace/prepare-volume.sh]
          env: &environment
            - name: CLUSTER_ID
              valueFrom: { secretKeyRef: { name: cluster, key: id } }
            - name: MILLRACE_NODE_ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            - { name: ADDRESS, value: "controller-$(MILLRACE_NODE_ID).nodes.millrace.svc:9093" }
            - { name: MILLRACE_PROCESS_ROLES, value: controller }
            - { name: MILLRACE_LISTENERS, value: "SASL_SSL://:9093" }
            - { name: MILLRACE_ADVERTISED_LISTENERS, value: "SASL_SSL://$(ADDRESS)" }
            - { name: MILLRACE_MAX_CONNECTIONS, value: "1000" }
            - { name: MILLRACE_QUEUED_MAX_REQUEST_BYTES, value: "67108864" }
            - { name: MILLRACE_QUEUED_MAX_RESPONSE_BYTES, value: "67108864" }
            - { name: MILLRACE_QUEUED_MAX_UNAUTHENTICATED_BYTES, value: "33554432" }
            - { name: MILLRACE_BOOTSTRAP, value: "$(ADDRESS)" }
            - { name: MILLRACE_PROFILE, value: /etc/millrace/operator.properties }
          volumeMounts: &mounts
            - { name: data, mountPath: /var/lib/millrace }
            - { name: files, mountPath: /etc/millrace, readOnly: true }
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
      containers:
        - name: controller
          image: millrace
          args: [controller, --config, /etc/millrace/node.properties]
          env: *environment
          volumeMounts: *mounts
          securityContext: *confined
          ports: [{ name: millrace, containerPort: 9093 }]
          resources:
            # ../memory.md derives the memory from the settings.
            requests: { cpu: 250m, memory: 1Gi }
          startupProbe:
            httpGet: { scheme: HTTPS, port: millrace, path: /healthz }
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: { scheme: HTTPS, port: millrace, path: /healthz }
            timeoutSeconds: 5
            failureThreshold: 6
            # A hung node would not respond to the preStop hook either.
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: { scheme: HTTPS, port: millrace, path: /readyz }
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec: { command: [sh, /etc/millrace/wait-until-safe.sh] }
      volumes:
        - name: files
          projected:
            defaultMode: 0440
            sources:
              - configMap: { name: files }
              - configMap: { name: hold, optional: true }
              - secret: { name: cluster }
              - secret: { name: tls }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: controller }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: millrace, role: controller }
