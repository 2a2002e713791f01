# Policy of an operator: configures the mount, its roles and its keys, and handles
# incidents. For a mount at apikeys/; change the paths for another.
#
# It cannot read a client's current key (static-creds) or verify keys. It sees the
# keys that it creates and rotates. For what these lead to, see "Permissions" in
# docs/explanation/security.md.

path "apikeys/config" {
  capabilities = ["read", "update", "patch"]
}

path "apikeys/roles" {
  capabilities = ["list"]
}
path "apikeys/roles/+" {
  capabilities = ["create", "read", "update", "patch", "delete"]
}
# Rotate all keys of a role, and read the progress.
path "apikeys/roles/+/rotate" {
  capabilities = ["read", "update"]
}

path "apikeys/keys" {
  capabilities = ["list"]
}
path "apikeys/keys/+" {
  capabilities = ["create", "read", "update", "patch", "delete"]
}
# All keys with their state and age. Export them, and repair a restored snapshot.
path "apikeys/inventory" {
  capabilities = ["read", "update"]
}
path "apikeys/restore" {
  capabilities = ["update"]
}
# Evidence of ended versions, including those of deleted keys.
path "apikeys/evidence" {
  capabilities = ["read"]
}
path "apikeys/import" {
  capabilities = ["update"]
}
path "apikeys/history/+" {
  capabilities = ["read"]
}
# Identify a key, and find out why it is refused.
path "apikeys/identify" {
  capabilities = ["update"]
}
# Refused clients.
path "apikeys/refusals" {
  capabilities = ["read"]
}

# Operations during a rollover, or after a leak.
path "apikeys/rotate/+" {
  capabilities = ["update"]
}
path "apikeys/promote/+" {
  capabilities = ["update"]
}
path "apikeys/rollback/+" {
  capabilities = ["update"]
}
path "apikeys/extend/+" {
  capabilities = ["update"]
}
path "apikeys/retire/+" {
  capabilities = ["update"]
}
path "apikeys/revoke/+" {
  capabilities = ["update"]
}

# Incidents of leaked keys.
path "apikeys/incidents" {
  capabilities = ["list"]
}
path "apikeys/incidents/+" {
  capabilities = ["create", "read", "update", "delete"]
}

# Use of keys, and progress of rollovers.
path "apikeys/usage/+" {
  capabilities = ["read"]
}
path "apikeys/rollovers" {
  capabilities = ["list"]
}
path "apikeys/rollovers/+" {
  capabilities = ["read"]
}
# Verifiers, and the changes that they have received. Their names can have slashes,
# such as eu/1.
path "apikeys/verifiers" {
  capabilities = ["list"]
}
path "apikeys/verifiers/*" {
  capabilities = ["read"]
}

# Webhooks. Those with deliver=claim deliver keys, and also need claim-webhooks.hcl. With
# allow_private, a webhook can send requests into Vault's own network (SSRF): deny this
# parameter if you do not need it.
path "apikeys/webhooks" {
  capabilities = ["list"]
}
path "apikeys/webhooks/+" {
  capabilities       = ["create", "read", "update", "patch", "delete"]
  allowed_parameters = { "deliver" = ["event"], "*" = [] }
}
path "apikeys/webhooks/+/test" {
  capabilities = ["update"]
}

path "apikeys/sweep" {
  capabilities = ["update"]
}
path "apikeys/info" {
  capabilities = ["read"]
}

# Look up and renew its own token.
path "auth/token/lookup-self" {
  capabilities = ["read"]
}
path "auth/token/renew-self" {
  capabilities = ["update"]
}
