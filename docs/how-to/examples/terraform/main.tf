terraform {
  required_providers {
    vault = {
      source  = "hashicorp/vault"
      version = ">= 5.8"
    }
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.100"
    }
  }
}

resource "vault_mount" "apikeys" {
  path           = "apikeys"
  type           = "vault-plugin-secrets-apikeys"
  plugin_version = "v0.3.0-dev"
  description    = "API keys of our partners"

  lifecycle {
    prevent_destroy = true
  }
}

variable "mount_exists" {
  description = "Adopt an engine that was enabled without Terraform."
  default     = false
}

import {
  for_each = var.mount_exists ? ["apikeys"] : []
  to       = vault_mount.apikeys
  id       = each.value
}

resource "vault_generic_endpoint" "config" {
  path                 = "${vault_mount.apikeys.path}/config"
  ignore_absent_fields = true
  disable_delete       = true

  data_json = jsonencode({
    usage_retention = 1209600
  })
}

resource "vault_generic_endpoint" "partner" {
  path                 = "${vault_mount.apikeys.path}/roles/terraform-demo"
  ignore_absent_fields = true
  disable_delete       = true

  data_json = jsonencode({
    enabled         = true
    prefix          = "tm_live"
    scopes          = ["orders:write", "orders:read", "reports:*"]
    rotation_period = 2592000
    rotation_jitter = 10
    overlap_period  = 86400
    bound_cidrs     = ["192.0.2.0/24", "2001:db8::/32"]
    reminders       = [50, 80, 95]
    custom_metadata = {
      team = "partners"
      tier = "gold"
    }
  })
}

locals {
  customers = {
    terraform-acme = { number = "4711", enabled = true }
  }
}

resource "vault_generic_endpoint" "customer" {
  for_each = local.customers

  path                 = "${vault_mount.apikeys.path}/keys/${each.key}"
  ignore_absent_fields = true
  disable_delete       = true
  depends_on           = [vault_generic_endpoint.partner]

  data_json = jsonencode({
    role        = "terraform-demo"
    scopes      = ["orders:read"]
    enabled     = each.value.enabled
    ended       = false
    expire_time = "2099-12-31T00:00:00Z"
    custom_metadata = {
      customer = each.value.number
    }
  })
}

moved {
  from = vault_generic_endpoint.acme
  to   = vault_generic_endpoint.customer["terraform-acme"]
}

removed {
  from = vault_generic_endpoint.former_customer

  lifecycle {
    destroy = false
  }
}

resource "vault_policy" "acme" {
  name   = "apikeys-terraform-acme"
  policy = <<-EOT
    path "${vault_mount.apikeys.path}/static-creds/terraform-acme" {
      capabilities = ["read"]
    }
  EOT
}

data "vault_generic_secret" "acme" {
  path = vault_generic_endpoint.customer["terraform-acme"].id
}

ephemeral "vault_generic_secret" "acme" {
  # A revoked key has no current version, and static-creds responds with 404.
  path = join("/", [
    vault_mount.apikeys.path,
    contains(keys(data.vault_generic_secret.acme.data), "current_version") ? "static-creds" : "keys",
    basename(vault_generic_endpoint.customer["terraform-acme"].id),
  ])
}

resource "aws_secretsmanager_secret" "acme" {
  name = "acme-api-key"
}

resource "aws_secretsmanager_secret_version" "acme" {
  secret_id                = aws_secretsmanager_secret.acme.id
  secret_string_wo         = lookup(ephemeral.vault_generic_secret.acme.data, "api_key", "revoked")
  secret_string_wo_version = tonumber(lookup(data.vault_generic_secret.acme.data, "current_version", "0"))
}
