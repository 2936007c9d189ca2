apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: policy}
webhooks:
- name: validate.example.com
  sideEffects: None
  admissionReviewVersions: [v1]
  timeoutSeconds: 30
  clientConfig: {service: {namespace: default, name: hook, path: /validate}, caBundle: BUNDLE}
  namespaceSelector: {matchExpressions: [{key: exempt, operator: DoesNotExist}]}
  rules:
  - {apiGroups: ["", apps], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [configmaps, services, services/status, deployments/scale]}
  - {apiGroups: [example.com], apiVersions: [v2], operations: [CREATE, UPDATE, DELETE], resources: ["*/*"]}
