# The policy that `conclave dev` loads: an application with its secrets, the hosts that read them,
# and the people who look after them.

- !user alice
- !user bob

- !group developers

# Alice is a developer; Bob is not, so he cannot even see the application's secrets.
- !grant
  role: !group developers
  member: !user alice

- !policy
  id: app
  body:
    - &secrets
      - !variable
        id: db/password
        annotations:
          description: Password of the application's database
      - !variable db/url
      - !variable
        id: tls/certificate
        mime_type: application/x-pem-file

    # Every host of this layer may read the secrets.
    - !layer
    - !host web-01
    - !host web-02
    - !grant
      role: !layer
      members:
        - !host web-01
        - !host web-02

    - !group secrets-managers

    - !permit
      role: !layer
      privileges: [ read, execute ]
      resources: *secrets

    - !permit
      role: !group secrets-managers
      privileges: [ read, execute, update ]
      resources: *secrets

# Developers see which secrets there are, and may not read their values.
- !permit
  role: !group developers
  privileges: [ read ]
  resources:
    - !variable app/db/password
    - !variable app/db/url

# Who has read on these sees the audit trail and the cluster, also in the web console. Admin owns them.
- !webservice conjur/audit
- !webservice conjur/cluster
