# Requests and responses that a proxy may rewrite. The runners also send every scenario through nginx.conf.

- scenario: a compressed record keeps its revision
  steps:
  - {call: put, with: {key: page, value: {repeat: "<p>", times: 50}, content_type: text/html}, keep: {first: revision}}
  - {call: put, with: {key: other, value: x}}
  - {call: get, with: {key: page}, gives: {revision: $first}}
  - {call: get, with: {key: page, consistency: any}, gives: {revision: $first}}

- scenario: metadata names keep their underscores and dots
  steps:
  - {call: put, with: {key: a, value: one, meta: {owner_id: "7", a.b: "ü", team: x}}}
  - {call: patch, with: {key: a, meta: {owner_id: "", Next_Step: pay}}}
  - {call: scan, gives: {items: [{meta: {a.b: "ü", team: x, next_step: pay}}]}}
  - {call: patch, with: {key: a, meta: {a.b: "", team: "", next_step: ""}}}
  - {call: usage, gives: {storage: {used: 4}}}

- scenario: keys keep their slashes and dots
  steps:
  - {call: put, with: {key: a/b, value: "1"}, gives: {created: true}}
  - {call: put, with: {key: a//b, value: "2"}, gives: {created: true}}
  - {call: put, with: {key: /a/b, value: "3"}, gives: {created: true}}
  - {call: put, with: {key: a/b/, value: "4"}, gives: {created: true}}
  - {call: put, with: {key: a/./b, value: "5"}, gives: {created: true}}
  - {call: put, with: {key: "a%2Fb?#; +", value: "6"}, gives: {created: true}}
  - {call: add, with: {key: n//1, amount: 1}}
  - {call: get, with: {key: a//b}, gives: {value: "2"}}
  - {call: delete, with: {key: /a/b}, gives: true}
  - {call: scan, gives: {items: [{key: "a%2Fb?#; +"}, {key: a/./b}, {key: a//b}, {key: a/b}, {key: a/b/}, {key: n//1}]}}
