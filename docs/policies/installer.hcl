# Policy of an installer: registers the plugin, enables, upgrades and moves the engine, and
# writes the other policies. For a mount at apikeys/; change the paths for another.
#
# It allows to run any plugin and to grant any permission: give it only to
# administrators of the server. Roles and keys are managed by operators.

# Vault requires sudo here.
path "sys/plugins/catalog/secret/vault-plugin-secrets-apikeys" {
  capabilities = ["create", "read", "update", "delete", "sudo"]
}
path "sys/plugins/reload/*" {
  capabilities = ["read", "update"]
}
path "sys/mounts/apikeys" {
  capabilities = ["create", "read", "update", "delete"]
}
path "sys/mounts/apikeys/tune" {
  capabilities = ["read", "update"]
}
# "vault secrets move", of this mount only.
path "sys/remount" {
  capabilities       = ["update", "sudo"]
  allowed_parameters = { "from" = ["apikeys", "apikeys/"], "to" = [] }
}
path "sys/remount/status/*" {
  capabilities = ["read"]
}
path "sys/policies/acl/apikeys-*" {
  capabilities = ["create", "read", "update", "delete"]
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
