include: [shared.yaml]
