# Put, get, create and delete of a single record.

- scenario: a put says whether the record is new
  steps:
  - {call: put, with: {key: a, value: one, content_type: text/plain}, gives: {created: true}, keep: {first: revision}}
  - {call: get, with: {key: a}, gives: {value: one, content_type: text/plain, revision: $first, staleness: null}}
  - {call: put, with: {key: a, value: two}, gives: {created: false}, keep: {second: revision}}
  - {call: get, with: {key: a}, gives: {value: two, content_type: application/octet-stream, revision: $second}}

- scenario: a value is what was sent, byte for byte
  steps:
  - {call: put, with: {key: bytes, value: {bytes: [255, 0, 13, 10]}}}
  - {call: get, with: {key: bytes}, gives: {value: {bytes: [255, 0, 13, 10]}}}
  - {call: put, with: {key: empty, value: ""}}
  - {call: get, with: {key: empty}, gives: {value: ""}}
  - {call: put, with: {key: json, value: '{ "n": 1.000000000000000000001 }', content_type: application/json}}
  - {call: get, with: {key: json}, gives: {value: '{ "n": 1.000000000000000000001 }', content_type: application/json}}
  - {call: get_many, with: {keys: [json, bytes]}, gives: {items: [{value: '{ "n": 1.000000000000000000001 }', kind: json}, {value: {bytes: [255, 0, 13, 10]}, kind: bytes}]}}

- scenario: an absent record is no error
  steps:
  - {call: get, with: {key: none}, gives: null}
  - {call: put, with: {key: none/, value: other}}
  - {call: get, with: {key: none}, gives: null}

- scenario: odd keys are whole
  steps:
  - {call: put, with: {key: a/../b, value: dots}, gives: {created: true}}
  - {call: put, with: {key: ./a, value: dot}, gives: {created: true}}
  - {call: put, with: {key: '../x y+z&a=%41', value: both}, gives: {created: true}}
  - {call: get, with: {key: '../x y+z&a=%41'}, gives: {value: both}}
  - {call: delete, with: {key: '../x y+z&a=%41'}, gives: true}
  - {call: put, with: {key: a//b/, value: slashes}, gives: {created: true}}
  - {call: put, with: {key: 'a%2Fb+c d?e#f&g=h;i', value: signs}, gives: {created: true}}
  - {call: put, with: {key: "\xfcber/\u65e5\u672c/\U0001f600", value: letters}, gives: {created: true}}
  - {call: put, with: {key: "line\nbreak\t\x7f", value: control}, gives: {created: true}}
  - {call: put, with: {key: "'\"<>[]{}|\\^`~!$*(),:@", value: marks}, gives: {created: true}}
  - {call: put, with: {key: '%', value: percent}, gives: {created: true}}
  - {call: get, with: {key: a/../b}, gives: {value: dots}}
  - {call: get, with: {key: ./a}, gives: {value: dot}}
  - {call: get, with: {key: a//b/}, gives: {value: slashes}}
  - {call: get, with: {key: 'a%2Fb+c d?e#f&g=h;i'}, gives: {value: signs}}
  - {call: get, with: {key: "\xfcber/\u65e5\u672c/\U0001f600"}, gives: {value: letters}}
  - {call: get, with: {key: "line\nbreak\t\x7f"}, gives: {value: control}}
  - {call: get, with: {key: "'\"<>[]{}|\\^`~!$*(),:@"}, gives: {value: marks}}
  - call: scan
    with: {keys_only: true}
    gives:
      items:
      - {key: '%'}
      - {key: "'\"<>[]{}|\\^`~!$*(),:@"}
      - {key: ./a}
      - {key: 'a%2Fb+c d?e#f&g=h;i'}
      - {key: a/../b}
      - {key: a//b/}
      - {key: "line\nbreak\t\x7f"}
      - {key: "\xfcber/\u65e5\u672c/\U0001f600"}
  - {call: delete, with: {key: a/../b}, gives: true}
  - {call: delete, with: {key: ./a}, gives: true}
  - {call: count, gives: 6}

- scenario: a deletion can be repeated
  steps:
  - {call: put, with: {key: a, value: one}}
  - {call: delete, with: {key: a}, gives: true}
  - {call: delete, with: {key: a}, gives: false}
  - {call: delete, with: {key: a, ack: all}, gives: false}
  - {call: get, with: {key: a}, gives: null}

- scenario: a write can wait for a revision
  steps:
  - {call: put, with: {key: a, value: one, if_revision: 0}, gives: {created: true}, keep: {first: revision}}
  - {call: put, with: {key: a, value: two, if_revision: $first}, gives: {created: false}, keep: {second: revision}}
  - call: put
    with: {key: a, value: three, if_revision: $first}
    fails: {code: precondition-failed, status: 412, current_revision: $second, retryable: false, outcome: not-applied}
  - {call: put, with: {key: a, value: three, if_revision: 0}, fails: {code: precondition-failed, current_revision: $second}}
  - {call: put, with: {key: b, value: three, if_revision: $first}, fails: {code: precondition-failed, current_revision: 0}}
  - {call: get, with: {key: a}, gives: {value: two, revision: $second}}

- scenario: only one client creates a record
  steps:
  - {call: create, with: {key: a, value: one}, gives: {created: true}, keep: {first: revision}}
  - {call: create, with: {key: a, value: two}, fails: {code: key-exists, status: 409, current_revision: $first}}
  - {call: get, with: {key: a}, gives: {value: one, content_type: text/plain; charset=utf-8}}
  - {call: create, with: {key: b, value: {json: {n: 1}}, meta: {owner: ann}, ttl: 60}}
  - {call: create, with: {key: c, value: {bytes: [255, 0]}, content_type: image/png}}
  - {call: create, with: {key: d, value: {json: text}}}
  - call: scan
    with: {start_after: a}
    gives:
      items:
      - {key: b, kind: json, value: '{"n":1}', meta: {owner: ann}}
      - {key: c, kind: bytes, value: {bytes: [255, 0]}, expires_at: null}
      - {key: d, kind: json, value: '"text"'}
  - {call: get, with: {key: c}, gives: {content_type: image/png}}

- scenario: a record lives as long as it was told
  steps:
  - {call: put, with: {key: short, value: one, ttl: 1}}
  - {call: put, with: {key: long, value: one, ttl: 3600}}
  - {call: get, with: {key: short}, gives: null, within: 10}
  - {call: get, with: {key: long}, gives: {value: one}}
  - {call: put, with: {key: bad, value: one, ttl: 0.5}, fails: {code: invalid-ttl, status: 400, pointer: ttl}}
  - {call: put, with: {key: bad, value: one, ttl: 0.0001}, fails: {code: invalid-ttl, status: 400, pointer: ttl}}

- scenario: a read says how fresh it is
  steps:
  - {call: put, with: {key: a, value: one, ack: all}, keep: {first: revision}}
  - {call: get, with: {key: a, consistency: leader}, gives: {value: one, staleness: null}}
  - {call: get, with: {key: a, consistency: any, min_revision: $first}, gives: {value: one, revision: $first}}
  - {call: get, with: {key: a, consistency: bounded, max_staleness: 10}, gives: {value: one, revision: $first}}
  - {call: get_many, with: {keys: [a], consistency: any}, gives: {items: [{key: a}]}}
  - {call: scan, with: {consistency: any}, gives: {items: [{key: a}]}}
