// SPDX-License-Identifier: MPL-2.0

package e2e

import (
	"maps"
	"net/http"
	"slices"
	"testing"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// TestGatewaySpeaksExtAuthz asks the gateway as Envoy's ext_authz does. TestExtAuthz has all kinds of requests.
func TestGatewaySpeaksExtAuthz(t *testing.T) {
	t.Parallel()
	e := gatewayEdge(t)
	conn, err := grpc.NewClient(e.grpc, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	apiKey := e.m.key("acme", "partner", "scopes", "orders:read", "bound_cidrs", "203.0.113.0/24")
	ask := func(from string) *authv3.CheckResponse {
		answer, err := authv3.NewAuthorizationClient(conn).Check(t.Context(), &authv3.CheckRequest{Attributes: &authv3.AttributeContext{
			Source: &authv3.AttributeContext_Peer{Address: &corev3.Address{Address: &corev3.Address_SocketAddress{SocketAddress: &corev3.SocketAddress{
				Address: from, PortSpecifier: &corev3.SocketAddress_PortValue{PortValue: 4711},
			}}}},
			Request: &authv3.AttributeContext_Request{Http: &authv3.AttributeContext_HttpRequest{
				Id: "1", Method: "GET", Path: "/v1/orders?x=1", Host: "api.example.com", Scheme: "https", Protocol: "HTTP/2",
				Headers: map[string]string{"x-api-key": apiKey, "x-forwarded-for": "203.0.113.9"},
			}},
		}})
		must(t, err)
		return answer
	}

	passes, upstream := ask("203.0.113.9").GetOkResponse(), map[string]string{}
	for _, h := range passes.GetHeaders() {
		upstream[h.GetHeader().GetKey()] = h.GetHeader().GetValue()
	}
	want := map[string]string{"x-consumer-id": e.m.info("acme").KeyID, "x-consumer-name": "acme", "x-consumer-scopes": "orders:read", "x-key-version": "1"}
	if !maps.Equal(upstream, want) || !slices.Contains(passes.GetHeadersToRemove(), "x-api-key") {
		t.Errorf("the upstream gets %v without %v, want %v without the key", upstream, passes.GetHeadersToRemove(), want)
	}
	if denied := ask("198.51.100.7").GetDeniedResponse(); denied.GetStatus().GetCode() != http.StatusForbidden {
		t.Errorf("a request from another address is answered %v", denied)
	}
}
