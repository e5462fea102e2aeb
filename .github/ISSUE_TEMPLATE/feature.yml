name: Feature request
description: Propose something that kvfleet cannot do yet.
labels: [enhancement]
body:
  - type: textarea
    id: task
    attributes:
      label: What do you want to do?
      description: Describe the task, rather than the solution.
    validations: {required: true}
  - type: textarea
    id: today
    attributes:
      label: What is your current workaround?
