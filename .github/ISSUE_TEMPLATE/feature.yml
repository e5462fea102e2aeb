name: Something is missing
description: A thing that you want to do and cannot.
labels: [enhancement]
body:
  - type: textarea
    id: task
    attributes:
      label: What do you want to do?
      description: The task, rather than the solution. tests/features.md lists what is planned; name its row if there is one.
    validations: {required: true}
  - type: textarea
    id: today
    attributes:
      label: How do you manage today?
