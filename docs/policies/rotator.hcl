# Policy of a rotator, such as a CI/CD pipeline: rotates keys and monitors their
# rollovers. For a mount at apikeys/; change the paths for another.
#
# It cannot create, change or delete keys or roles. It sees the keys that it rotates, also
# with response wrapping. It can end all older versions of a key, or of a whole role, at
# once (overlap_period=0, retire with force), so that their clients are refused. It can also
# pause, resume and stop a rotation of a role that somebody else has started. To limit all
# this, see "Permissions" in docs/explanation/security.md.

path "apikeys/rotate/+" {
  capabilities = ["update"]
}
path "apikeys/promote/+" {
  capabilities = ["update"]
}
path "apikeys/rollback/+" {
  capabilities      = ["update"]
  denied_parameters = { "revoke_newer" = [] }
}
path "apikeys/extend/+" {
  capabilities = ["update"]
}
path "apikeys/retire/+" {
  capabilities = ["update"]
}
path "apikeys/roles/+/rotate" {
  capabilities = ["read", "update"]
}

path "apikeys/keys" {
  capabilities = ["list"]
}
path "apikeys/keys/+" {
  capabilities = ["read"]
}
path "apikeys/history/+" {
  capabilities = ["read"]
}

# Clients that still use the old version.
path "apikeys/usage/+" {
  capabilities = ["read"]
}
path "apikeys/rollovers" {
  capabilities = ["list"]
}
path "apikeys/rollovers/+" {
  capabilities = ["read"]
}

# Look up and renew its own token.
path "auth/token/lookup-self" {
  capabilities = ["read"]
}
path "auth/token/renew-self" {
  capabilities = ["update"]
}
