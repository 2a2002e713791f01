listener "http" {
  address = "127.0.0.1:9180"
}

# The first matching route decides. Requests without one are refused.
route "read-orders" {
  path    = "/orders"
  methods = ["GET", "HEAD"]
  scopes  = ["orders:read"]
}
route "write-orders" {
  path   = "/orders"
  scopes = ["orders:write"]
}

# FastAPI's documentation needs no key.
route "docs" {
  path   = "/docs"
  public = true
}
route "openapi" {
  path   = "/openapi.json"
  public = true
}

# Values of a key's custom_metadata for your server.
identity {
  metadata = { tariff = "X-Consumer-Tariff" }
}
