namePrefix: custom-
resources: [settings.yaml]
