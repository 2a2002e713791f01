# Policy for Terraform with main.tf. It deletes no mount, role or key, and moves no mount.
#
# It can read API keys and write policies: give it only to the pipeline of administrators.

path "sys/mounts/apikeys" {
  capabilities = ["create", "read", "update"]
}
path "sys/mounts/apikeys/tune" {
  capabilities = ["read", "update"]
}
path "apikeys/config" {
  capabilities = ["read", "update"]
}
path "apikeys/roles/+" {
  capabilities = ["create", "read", "update"]
}
path "apikeys/keys/+" {
  capabilities = ["create", "read", "update"]
}
path "sys/policies/acl/apikeys-*" {
  capabilities = ["create", "read", "update", "delete"]
}

# Only to pass the current key on.
path "apikeys/static-creds/terraform-acme" {
  capabilities = ["read"]
}

# The provider works with a child token.
path "auth/token/lookup-self" {
  capabilities = ["read"]
}
path "auth/token/create" {
  capabilities = ["update"]
}
