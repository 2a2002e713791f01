# Two gateways for the proxies of a cluster. Each pod keeps its name and its volume, so that it can
# restart while Vault is down. The image is that of `make image` or of a release. Replace its registry,
# the addresses and the routes with yours.
apiVersion: v1
kind: ConfigMap
metadata:
  name: apikeys-gateway
data:
  gateway.hcl: |
    vault {
      address = "https://vault.example.com:8200"
      auth "kubernetes" {
        role       = "apikeys-gateway"
        token_file = "/var/run/secrets/vault/token"
      }
    }
    # Its name is that of the pod, which a StatefulSet keeps: apikeys-gateway-0 and -1.
    verifier {
      source     = "eu-west"
      cache_file = "/var/lib/apikeys/gateway.cache"
    }
    listener "http" {
      address = ":9180"
    }
    listener "admin" {
      address = ":9182"
    }
    # Only the addresses of your proxies.
    trusted_proxies = ["10.1.2.0/24"]
    drain_delay     = "5s"

    route "orders-read" {
      path    = "/v1/orders"
      methods = ["GET", "HEAD"]
      scopes  = ["orders:read"]
    }
---
apiVersion: v1
kind: Service
metadata:
  name: apikeys-gateway
spec:
  selector:
    app: apikeys-gateway
  ports:
    - port: 9180
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: apikeys-gateway
spec:
  serviceName: apikeys-gateway
  replicas: 2
  # Start both pods, even if one is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: apikeys-gateway
  template:
    metadata:
      labels:
        app: apikeys-gateway
    spec:
      serviceAccountName: apikeys-gateway
      automountServiceAccountToken: false
      # Longer than drain_delay, drain_timeout and 5 seconds for the last report of uses.
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        # By default, Kubernetes lets the group write all files of the volume at each start. The gateway
        # ignores a cache file that others may write.
        fsGroupChangePolicy: OnRootMismatch
      containers:
        - name: gateway
          image: registry.example.com/apikeys:v0.3.0-dev
          args: ["gateway", "-config=/etc/apikeys/gateway.hcl"]
          readinessProbe:
            httpGet: { path: /-/ready, port: 9182 }
          livenessProbe:
            httpGet: { path: /-/healthy, port: 9182 }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
          volumeMounts:
            - { name: config, mountPath: /etc/apikeys }
            - { name: vault-token, mountPath: /var/run/secrets/vault }
            - { name: state, mountPath: /var/lib/apikeys }
      volumes:
        - name: config
          configMap: { name: apikeys-gateway }
        - name: vault-token
          projected:
            sources:
              - serviceAccountToken: { path: token, audience: vault }
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: 1Gi
