apiVersion: v1
kind: Pod
metadata: {name: one, labels: {app: web}}
spec:
  nodeName: s1
  containers: [{name: app, image: "app:1"}]
---
apiVersion: v1
kind: Pod
metadata: {name: two, labels: {app: web}}
spec:
  nodeName: s2
  containers: [{name: app, image: "app:1"}]
---
apiVersion: v1
kind: Service
metadata: {name: primary}
spec: {type: NodePort, externalTrafficPolicy: Local, selector: {role: primary}, ports: [{port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: legacy}
spec: {type: NodePort, ports: [{name: http, port: 80, nodePort: 30081}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: quarantine}
spec: {podSelector: {matchLabels: {quarantine: "yes"}}, policyTypes: [Ingress]}
---
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: Pod
metadata: {name: near, namespace: shop, labels: {app: shop}}
spec:
  nodeName: s2
  containers: [{name: app, image: "app:1"}]
---
apiVersion: v1
kind: Pod
metadata: {name: far, namespace: shop}
spec:
  nodeName: s1
  containers: [{name: app, image: "app:1"}]
---
apiVersion: v1
kind: Service
metadata: {name: cart, namespace: shop}
spec: {selector: {app: shop}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Namespace
metadata: {name: bank}
---
apiVersion: v1
kind: Pod
metadata: {name: teller, namespace: bank}
spec:
  nodeName: s2
  containers: [{name: app, image: "app:1"}]
