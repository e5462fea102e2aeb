# Rules, tokens, users and sessions. Each scenario removes the tokens and users that it creates.

- scenario: the tenant's own token is not an admin
  tenant: team
  steps:
  - {call: caller, gives: {tenant: team, subject: tenant, scope: [read, write]}}
  - {call: list_tokens, fails: {code: scope-missing, status: 403}}
  - {call: create_token, with: {name: more, admin: true}, fails: {code: scope-missing}}
  - {call: register_user, with: {username: eve, password: correct horse battery, admin: true}, fails: {code: scope-missing}}
  - {call: audit, fails: {code: scope-missing}}
  - {call: caller, as: {grant: admin}, gives: {subject: "grant:admin", admin: true}}

- scenario: rules allow by scope and prefix, and a request that exceeds them changes nothing
  tenant: team
  as: {token: $token}
  steps:
  - {call: put, as: {grant: admin}, with: {key: prices/1, value: "9"}, keep: {start: revision}}
  - {call: put, as: {grant: admin}, with: {key: secret, value: x}}
  - call: create_token
    as: {grant: admin}
    with:
      name: shop
      rules: [{scopes: [read, write], prefix: orders/}, {scopes: [read], prefix: prices/}, {scopes: [write], prefix: log/}]
    keep: {token: token, id: id}
  - {call: caller, gives: {scope: [], rules: [{prefix: orders/}, {scopes: [read]}, {scopes: [write]}]}}
  - {call: put, with: {key: orders/1, value: new}, gives: {created: true}}
  - {call: get, with: {key: prices/1}, gives: {value: "9"}}
  - {call: put, with: {key: prices/1, value: "0"}, fails: {code: scope-missing, status: 403, outcome: not-applied}}
  - {call: put, with: {key: orders, value: x}, fails: {code: scope-missing}}
  - {call: get, with: {key: secret}, fails: {code: scope-missing}}
  - {call: get, with: {key: absent}, fails: {code: scope-missing}}
  - {call: get_many, with: {keys: [orders/1, secret]}, fails: {code: scope-missing}}
  - {call: put, with: {key: log/1, value: x}}
  - {call: get, with: {key: log/1}, fails: {code: scope-missing}}
  - {call: add, with: {key: log/count, amount: 1}, fails: {code: scope-missing}}
  - {call: scan, fails: {code: scope-missing}}
  - {call: scan, with: {prefix: orders/}, gives: {items: [{key: orders/1}]}}
  - {call: export_records, fails: {code: scope-missing}}
  - {call: changes, with: {since: $start, take: 1}, fails: {code: scope-missing}}
  - {call: changes, with: {since: $start, prefix: orders/, take: 1}, gives: [{key: orders/1}]}
  - {call: delete_range, with: {prefix: order}, fails: {code: scope-missing}}
  - call: batch_of_each
    with: {operations: [{op: put, key: orders/2, value: x}, {op: delete, key: secret}]}
    fails: {code: scope-missing}
  - call: transaction
    with: {checks: [], then: [{op: put, key: orders/2, value: x}], otherwise: [{op: delete, key: secret}]}
    fails: {code: scope-missing}
  - {call: count, as: {grant: admin}, gives: 4}
  - {call: revoke_token, as: {grant: admin}, with: {id: $id}}

- scenario: tokens are listed in pages, and stop working when they are revoked or expire
  tenant: team
  as: {grant: admin}
  steps:
  - call: create_token
    with: {name: ci, rules: [{scopes: [read]}], ttl: 3600}
    gives: {name: ci, created_by: "grant:admin", rules: [{scopes: [read], prefix: ""}]}
    keep: {first: token, id: id}
  - {call: create_token, with: {name: ci, admin: true}, gives: {admin: true}, keep: {second: token}}
  - {call: list_tokens, with: {limit: 1}, gives: {items: [{name: ci}]}, keep: {cursor: cursor}}
  - {call: list_tokens, with: {cursor: $cursor}, gives: {items: [{name: ci}], cursor: null}}
  - {call: whoami, as: {token: $first}, gives: {scope: [read]}}
  - {call: revoke_token, with: {id: $id, ack: all}}
  - {call: audit, with: {limit: 1}, gives: {items: [{actor: "grant:admin", action: token.revoke}]}}
  - {call: revoke_token, with: {id: $id}}
  - {call: get, as: {token: $first}, with: {key: a}, fails: {code: token-invalid, status: 401}}
  - {call: get, as: {token: $second}, with: {key: a}, gives: null}
  - {call: create_token, with: {name: brief, admin: true, ttl: 1}, keep: {brief: token}}
  - {call: get, as: {token: $brief}, with: {key: a}, within: 60, fails: {code: token-expired, status: 401}}
  - {call: revoke_all_tokens}
  - {call: get, as: {token: $second}, with: {key: a}, fails: {code: token-invalid}}
  - {call: list_tokens, gives: {items: []}}

- scenario: an invalid token or user is rejected with the field
  tenant: team
  as: {grant: admin}
  steps:
  - {call: create_token, with: {name: ci}, fails: {code: invalid-body, status: 400, pointer: /rules}}
  - {call: create_token, with: {name: Not Valid, admin: true}, fails: {code: invalid-body, pointer: /name}}
  - {call: register_user, with: {username: ada, password: short, admin: true}, fails: {code: invalid-body, pointer: /password}}
  - {call: update_user, with: {username: nobody, admin: true}, fails: {code: user-not-found, status: 404}}

- scenario: a user logs in, refreshes and logs out
  tenant: team
  as: {grant: admin}
  steps:
  - call: register_user
    with: {username: ada@example.org, password: correct horse battery, rules: [{scopes: [read, write], prefix: ada/}]}
    gives: {username: ada@example.org}
  - call: register_user
    with: {username: ada@example.org, password: another password, admin: true}
    fails: {code: user-exists, status: 409}
  - {call: list_users, gives: {items: [{username: ada@example.org, rules: [{prefix: ada/}]}]}}
  - {call: login, with: {username: ada@example.org, password: another password}, fails: {code: login-failed, status: 401}}
  - {call: login, with: {username: nobody, password: correct horse battery}, fails: {code: login-failed, status: 401}}
  - {call: login, with: {username: ada@example.org, password: correct horse battery}}
  - {call: caller, as: {session: ada@example.org}, gives: {subject: "user:ada@example.org"}}
  - {call: renew_token, as: {session: ada@example.org}, gives: true}
  - {call: put, as: {session: ada@example.org}, with: {key: ada/1, value: x}}
  - {call: put, as: {session: ada@example.org}, with: {key: bob/1, value: x}, fails: {code: scope-missing}}
  - {call: logout, as: {session: ada@example.org}}
  - {call: get, as: {session: ada@example.org}, with: {key: ada/1}, fails: {code: token-invalid, status: 401}}
  - {call: logout, as: {session: ada@example.org}}
  - {call: delete_user, with: {username: ada@example.org}}
  - {call: list_users, gives: {items: []}}

- scenario: a change of a user ends the user's sessions
  tenant: team
  as: {grant: admin}
  steps:
  - {call: register_user, with: {username: bob, password: first password, rules: [{scopes: [read]}]}}
  - {call: login, with: {username: bob, password: first password}}
  - {call: update_user, as: {session: bob}, with: {username: bob, admin: true}, fails: {code: scope-missing}}
  - {call: update_user, as: {session: bob}, with: {username: bob, password: second password, current_password: first password}}
  - {call: usage, as: {session: bob}, fails: {status: 401}}
  - {call: login, with: {username: bob, password: first password}, fails: {code: login-failed}}
  - {call: login, with: {username: bob, password: second password}}
  - {call: update_user, with: {username: bob, admin: true}, gives: {admin: true}}
  - {call: usage, as: {session: bob}, fails: {status: 401}}
  - {call: login, with: {username: bob, password: second password}}
  - {call: list_users, as: {session: bob}, gives: {items: [{username: bob}]}}
  - {call: delete_user, with: {username: bob, ack: all}}
  - {call: usage, as: {session: bob}, fails: {status: 401}}
