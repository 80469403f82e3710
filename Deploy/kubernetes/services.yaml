# Gives each pod a DNS name. Nodes must resolve each other before they are ready and while they terminate.
apiVersion: v1
kind: Service
metadata: { name: nodes }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: millrace }
  ports: [{ name: millrace, port: 9092, targetPort: millrace }]
---
# The bootstrap address for clients, which routes to any ready broker.
apiVersion: v1
kind: Service
metadata: { name: bootstrap }
spec:
  selector: { app: millrace, role: broker }
  ports: [{ name: millrace, port: 9092 }]
