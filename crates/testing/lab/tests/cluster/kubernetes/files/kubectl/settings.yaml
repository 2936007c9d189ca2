apiVersion: v1
kind: ConfigMap
metadata:
  name: settings
  labels: {set: managed}
data:
  colour: red
  size: large
