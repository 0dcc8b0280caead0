# The internal certificates of an API platform as one policy: three CAs, fourteen certificates, and the pods that use
# them. `conclave policy load -b root -f api-platform.yml` declares them; seconds later each of the fourteen policies has
# its tls.crt, tls.key and ca.crt. `conclave cert list --issued` is the table that people used to keep by hand.
#
# A second site needs only its pods: its followers have each version as soon as it is written, and the old
# certificate stays valid until its own end.

# Each subsystem has a CA with its own root, so the certificates of one are not accepted in another. The profile
# `internal` says what may be declared.
- !policy
  id: conjur/analytics/ca
  body:
  - !webservice
    annotations: {ca/root: own}
  - !webservice
    id: internal
    annotations: {ca/dns: .analytics.svc, ca/usage: both, ca/max_ttl: P90D}
- !policy
  id: conjur/management/ca
  body:
  - !webservice
    annotations: {ca/root: own}
  - !webservice
    id: internal
    annotations: {ca/dns: .management.svc apicuser pgbouncer postgres replicator, ca/usage: both, ca/max_ttl: P90D}
- !policy
  id: conjur/portal/ca
  body:
  - !webservice
    annotations: {ca/root: own}
  - !webservice
    id: internal
    annotations: {ca/dns: .portal.svc, ca/usage: both, ca/max_ttl: P90D}

# The pods. They log in as any host does, and read what their groups may.
- !policy
  id: pods
  body:
  - !host analytics
  - !host apim
  - !host gateway
  - !host nats
  - !host pgbouncer
  - !host portal
  - !host postgres
  - !host postgres-operator

# The pods of the second site, which ask the followers there.
- !policy
  id: site-2
  body:
  - !host gateway
  - !host postgres

# The certificates, each with its usage, its names and who uses it.
- !policy
  id: apic
  body:
  - !policy
    id: analytics-client
    annotations: {certificate/profile: analytics/internal, certificate/usage: client, certificate/names: client.analytics.svc}
    body:
    - &analytics_client [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *analytics_client}
  - !policy
    id: analytics-server
    annotations: {certificate/profile: analytics/internal, certificate/usage: server, certificate/names: server.analytics.svc}
    body:
    - &analytics_server [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *analytics_server}
  - !policy
    id: management-client
    annotations: {certificate/profile: management/internal, certificate/usage: client, certificate/names: client.management.svc}
    body:
    - &management_client [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *management_client}
  - !policy
    id: management-server
    annotations: {certificate/profile: management/internal, certificate/usage: server, certificate/names: server.management.svc api.management.svc}
    body:
    - &management_server [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *management_server}
  - !policy
    id: db-client
    annotations: {certificate/profile: management/internal, certificate/usage: client, certificate/names: apicuser}
    body:
    - &db_client [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *db_client}
  - !policy
    id: db-server
    annotations: {certificate/profile: management/internal, certificate/usage: server, certificate/names: postgres.management.svc}
    body:
    - &db_server [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *db_server}
  - !policy
    id: db-pooler-server
    annotations: {certificate/profile: management/internal, certificate/usage: server, certificate/names: pgbouncer.management.svc}
    body:
    - &db_pooler_server [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *db_pooler_server}
  - !policy
    id: db-pooler-client
    annotations: {certificate/profile: management/internal, certificate/usage: client, certificate/names: pgbouncer}
    body:
    - &db_pooler_client [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *db_pooler_client}
  - !policy
    id: db-superuser
    annotations: {certificate/profile: management/internal, certificate/usage: client, certificate/names: postgres}
    body:
    - &db_superuser [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *db_superuser}
  - !policy
    id: db-operator
    annotations: {certificate/profile: management/internal, certificate/usage: server, certificate/names: operator.management.svc}
    body:
    - &db_operator [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *db_operator}
  - !policy
    id: db-replicator
    annotations: {certificate/profile: management/internal, certificate/usage: client, certificate/names: replicator}
    body:
    - &db_replicator [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *db_replicator}
  - !policy
    id: messaging
    annotations: {certificate/profile: management/internal, certificate/usage: both, certificate/names: nats.management.svc}
    body:
    - &messaging [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *messaging}
  - !policy
    id: portal-client
    annotations: {certificate/profile: portal/internal, certificate/usage: client, certificate/names: client.portal.svc}
    body:
    - &portal_client [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *portal_client}
  - !policy
    id: portal-server
    annotations: {certificate/profile: portal/internal, certificate/usage: server, certificate/names: server.portal.svc}
    body:
    - &portal_server [!variable tls.crt, !variable tls.key, !variable ca.crt]
    - !group consumers
    - !permit {role: !group consumers, privileges: [read, execute], resources: *portal_server}

# `apic` may declare certificates of all three.
- !permit
  role: !policy apic
  privileges: [issue]
  resources:
  - !webservice conjur/analytics/ca/internal
  - !webservice conjur/management/ca/internal
  - !webservice conjur/portal/ca/internal

- !grant {role: !group apic/analytics-client/consumers, members: [!host pods/apim, !host pods/portal]}
- !grant {role: !group apic/analytics-server/consumers, members: [!host pods/analytics]}
- !grant {role: !group apic/management-client/consumers, members: [!host pods/analytics, !host pods/gateway, !host pods/portal]}
- !grant {role: !group apic/management-server/consumers, members: [!host pods/apim]}
- !grant {role: !group apic/db-client/consumers, members: [!host pods/apim]}
- !grant {role: !group apic/db-server/consumers, members: [!host pods/postgres]}
- !grant {role: !group apic/db-pooler-server/consumers, members: [!host pods/pgbouncer]}
- !grant {role: !group apic/db-pooler-client/consumers, members: [!host pods/pgbouncer]}
- !grant {role: !group apic/db-superuser/consumers, members: [!host pods/postgres]}
- !grant {role: !group apic/db-operator/consumers, members: [!host pods/postgres-operator]}
- !grant {role: !group apic/db-replicator/consumers, members: [!host pods/postgres]}
- !grant {role: !group apic/messaging/consumers, members: [!host pods/apim, !host pods/nats]}
- !grant {role: !group apic/portal-client/consumers, members: [!host pods/apim]}
- !grant {role: !group apic/portal-server/consumers, members: [!host pods/portal]}

- !grant {role: !group apic/management-client/consumers, members: [!host site-2/gateway]}
- !grant {role: !group apic/db-server/consumers, members: [!host site-2/postgres]}
- !grant {role: !group apic/db-replicator/consumers, members: [!host site-2/postgres]}
