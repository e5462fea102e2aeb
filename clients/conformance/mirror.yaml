# A mirror has the records of a prefix, with their values. faults.yaml has more scenarios.

- scenario: a mirror follows the records of its prefix
  steps:
  - {call: put, with: {key: other, value: x}}
  - {call: mirror, with: {prefix: m/}, gives: {items: []}}
  - {call: batch, with: {operations: [{op: put, key: m/b, value: ""}, {op: put, key: n, value: x}, {op: add, key: m/a, amount: 1}]}}
  - {call: mirror, with: {prefix: m/}, gives: {items: [{key: m/a, value: "1"}, {key: m/b, value: ""}]}}
  - {call: delete, with: {key: m/a}}
  - {call: mirror, with: {prefix: m/}, gives: {items: [{key: m/b}]}}

- scenario: a mirror has the value of a long list
  steps:
  - {call: push, with: {key: m/l, values: [{repeat: x, times: 2000}]}}
  - {call: get, with: {key: m/l}, keep: {first: value}}
  - {call: mirror, with: {prefix: m/}, gives: {items: [{key: m/l, value: $first}]}}
  - {call: push, with: {key: m/l, values: [y]}}
  - {call: get, with: {key: m/l}, keep: {second: value}}
  - {call: mirror, with: {prefix: m/}, gives: {items: [{key: m/l, value: $second}]}}

- scenario: a mirror keeps a large value whose TTL is renewed
  steps:
  - {call: put, with: {key: m/a, value: {repeat: x, times: 3000}, ttl: 600}}
  - {call: mirror, with: {prefix: m/}, gives: {items: [{key: m/a}]}}
  - {call: patch, with: {key: m/a, ttl: 900}, keep: {renewed: revision}}
  - {call: mirror, with: {prefix: m/}, gives: {items: [{key: m/a, revision: $renewed, value: {repeat: x, times: 3000}}]}}
