# Policy for those who set up webhooks with deliver=claim. Such a webhook can send a claim
# code for every key of the mount to any URL, so this is not part of the operator's policy.
# A token can have both. For a mount at apikeys/; change the path for another.

path "apikeys/webhooks/+" {
  capabilities       = ["create", "read", "update", "patch", "delete"]
  allowed_parameters = { "deliver" = ["event", "claim"], "*" = [] }
}

# Look up and renew its own token.
path "auth/token/lookup-self" {
  capabilities = ["read"]
}
path "auth/token/renew-self" {
  capabilities = ["update"]
}
