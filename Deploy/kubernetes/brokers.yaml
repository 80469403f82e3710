apiVersion: apps/v1
kind: StatefulSet
metadata: { name: broker }
spec:
  replicas: 3
  # A pod's ordinal is its node ID.
  ordinals: { start: 1 }
  serviceName: nodes
  # After an outage, no pod may wait for another to be ready. Updates still roll one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: { app: millrace, role: broker }
  template:
    metadata:
      labels: { app: millrace, role: broker }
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
                matchLabels: { app: millrace, role: broker }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: millrace, role: broker }
      initContainers:
        - name: prepare
          image: millrace
          command: [sh, /etc/millrace/prepare-volume.sh]
          env: &environment
            - name: CLUSTER_ID
              valueFrom: { secretKeyRef: { name: cluster, key: id } }
            - name: MILLRACE_NODE_ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            - { name: ADDRESS, value: "broker-$(MILLRACE_NODE_ID).nodes.millrace.svc:9092" }
            # Clients outside Kubernetes reach this address through external.yaml.
            - { name: EXTERNAL_ADDRESS, value: "broker-$(MILLRACE_NODE_ID).millrace.example.com:9094" }
            # Kubernetes 1.35 and later copy this label from the pod's machine. Without it, the broker has no rack.
            - name: MILLRACE_BROKER_RACK
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - { name: MILLRACE_PROCESS_ROLES, value: broker }
            - { name: MILLRACE_LISTENERS, value: "SASL_SSL://:9092,EXTERNAL://:9094" }
            - { name: MILLRACE_ADVERTISED_LISTENERS, value: "SASL_SSL://$(ADDRESS),EXTERNAL://$(EXTERNAL_ADDRESS)" }
            - { name: MILLRACE_LISTENER_SECURITY_PROTOCOL_MAP, value: "EXTERNAL:SASL_SSL" }
            - { name: MILLRACE_MAX_CONNECTIONS, value: "4000" }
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
        - name: broker
          image: millrace
          args: [broker, --config, /etc/millrace/node.properties]
          env: *environment
          volumeMounts: *mounts
          securityContext: *confined
          ports: [{ name: millrace, containerPort: 9092 }, { name: external, containerPort: 9094 }]
          resources:
            # ../memory.md derives the memory from the settings.
            requests: { cpu: "1", memory: 4Gi }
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
          requests: { storage: 100Gi }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: broker }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: millrace, role: broker }
