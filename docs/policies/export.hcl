# Policy of apikeys export -follow: reads the encrypted state of all keys, and the settings.
# For a mount at apikeys/; change the paths for another.

path "apikeys/inventory" {
  capabilities = ["update"]
}
path "apikeys/evidence" {
  capabilities = ["read"]
}
# Find out whether its file is newer than the mount.
path "apikeys/restore" {
  capabilities        = ["update"]
  required_parameters = ["dry_run"]
  allowed_parameters  = { "dry_run" = [true], "give_back" = [], "batch_input" = [] }
}
path "apikeys/config" {
  capabilities = ["read"]
}
path "apikeys/info" {
  capabilities = ["read"]
}
path "apikeys/roles" {
  capabilities = ["list"]
}
path "apikeys/roles/+" {
  capabilities = ["read"]
}
path "apikeys/webhooks" {
  capabilities = ["list"]
}
path "apikeys/webhooks/+" {
  capabilities = ["read"]
}
path "apikeys/incidents" {
  capabilities = ["list"]
}

# Look up and renew its own token.
path "auth/token/lookup-self" {
  capabilities = ["read"]
}
path "auth/token/renew-self" {
  capabilities = ["update"]
}
