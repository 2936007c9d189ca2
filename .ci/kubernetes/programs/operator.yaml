# The kopf operator, and two copies of kube-controller-manager that run only its leader election.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: sites.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Site, plural: sites}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec: {type: object, properties: {replicas: {type: integer, default: 1}}}
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: operator}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: operator}
rules:
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [list, watch]}
  - {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], verbs: [create, patch, delete]}
  - {apiGroups: [apps], resources: [deployments], verbs: [create, patch]}
  - {apiGroups: [example.com], resources: [sites, sites/status], verbs: [list, watch, patch]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: operator}
subjects: [{kind: ServiceAccount, name: operator, namespace: operators}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: operator}
spec:
  selector: {matchLabels: {app: operator}}
  template:
    metadata: {labels: {app: operator}}
    spec:
      serviceAccountName: operator
      securityContext: {runAsUser: 1000}
      containers:
        - name: operator
          image: operator
          imagePullPolicy: Never
          command: [python3, -m, kopf, run, --standalone, --all-namespaces, /app/site_operator.py]
          env: [{name: PYTHONPATH, value: /app}, {name: USER, value: operator}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: candidate}
spec:
  replicas: 2
  selector: {matchLabels: {app: candidate}}
  template:
    metadata: {labels: {app: candidate}}
    spec:
      serviceAccountName: operator
      containers:
        - name: candidate
          image: candidate
          imagePullPolicy: Never
          command: [kube-controller-manager, --controllers=, --secure-port=0]
          args: [--leader-elect-resource-namespace=operators, --leader-elect-resource-name=election]
