# Load balancers for clients outside the Kubernetes cluster. Clients connect to the leader of each partition, so
# every broker needs its own. See ../kubernetes.md.
apiVersion: v1
kind: Service
metadata: { name: bootstrap-external }
spec:
  type: LoadBalancer
  # This preserves the clients' addresses, for ACLs, connection limits and the audit log.
  externalTrafficPolicy: Local
  selector: { app: millrace, role: broker }
  ports: [{ name: external, port: 9094, targetPort: external }]
---
apiVersion: v1
kind: Service
metadata: { name: broker-1-external }
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  # A broker may lead partitions before it is ready, and while its preStop hook waits.
  publishNotReadyAddresses: true
  selector: { app: millrace, statefulset.kubernetes.io/pod-name: broker-1 }
  ports: [{ name: external, port: 9094, targetPort: external }]
---
apiVersion: v1
kind: Service
metadata: { name: broker-2-external }
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  publishNotReadyAddresses: true
  selector: { app: millrace, statefulset.kubernetes.io/pod-name: broker-2 }
  ports: [{ name: external, port: 9094, targetPort: external }]
---
apiVersion: v1
kind: Service
metadata: { name: broker-3-external }
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  publishNotReadyAddresses: true
  selector: { app: millrace, statefulset.kubernetes.io/pod-name: broker-3 }
  ports: [{ name: external, port: 9094, targetPort: external }]
