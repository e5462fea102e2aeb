# Deletes of all keys with a prefix.

- scenario: a range delete leaves the others alone
  steps:
  - call: batch
    with:
      operations: [{op: put, key: a, value: "1"}, {op: put, key: b/1, value: "2"}, {op: put, key: b/2, value: "3"}, {op: put, key: b0, value: "4"}]
  - {call: delete_range, with: {prefix: b/, dry_run: true}, gives: {would_delete: 2}}
  - {call: count, gives: 4}
  - {call: delete_range, with: {prefix: b/}, gives: {deleted: 2}, keep: {deletion: revision}}
  - {call: left_to_delete, with: {revision: $deletion}, gives: {left: 0, more: false}}
  - {call: delete_range, with: {prefix: b/}, gives: {deleted: 0, revision: null}}
  - {call: put, with: {key: b/1, value: again}, gives: {created: true}}
  - {call: scan, gives: {items: [{key: a}, {key: b/1, value: again}, {key: b0}]}}

- scenario: a tenant is emptied only by who says so
  steps:
  - {call: put, with: {key: a, value: one}}
  - {call: delete_range, with: {prefix: ""}, fails: {code: invalid-parameter, status: 400, pointer: all}}
  - {call: count, gives: 1}
  - {call: delete_range, with: {prefix: "", all: true}, gives: {deleted: 1}}
  - {call: count, gives: 0}
  - {call: usage, gives: {storage: {used: 0}, keys: {used: 0}}}
