// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

func TestHealthOverGRPC(t *testing.T) {
	t.Parallel()
	g := start(t, testConfig+"drain_delay = \"1500ms\"\n")
	g.away.Store(true)
	client := healthpb.NewHealthClient(g.conn)
	const authorization = "envoy.service.auth.v3.Authorization"
	expect := func(want map[string]healthpb.HealthCheckResponse_ServingStatus) {
		t.Helper()
		all, err := client.List(t.Context(), &healthpb.HealthListRequest{})
		if err != nil || len(all.GetStatuses()) != len(want) {
			t.Errorf("the list is %v, %v", all, err)
		}
		for service, state := range want {
			answer, err := client.Check(t.Context(), &healthpb.HealthCheckRequest{Service: service})
			if listed := all.GetStatuses()[service].GetStatus(); err != nil || answer.GetStatus() != state || listed != state {
				t.Errorf("%q is %v, %v, and listed as %v; want %v", service, answer.GetStatus(), err, listed, state)
			}
		}
	}
	const serving, not = healthpb.HealthCheckResponse_SERVING, healthpb.HealthCheckResponse_NOT_SERVING
	expect(map[string]healthpb.HealthCheckResponse_ServingStatus{"": not, authorization: not, LivenessService: serving})
	if _, err := client.Check(t.Context(), &healthpb.HealthCheckRequest{Service: "x"}); status.Code(err) != codes.NotFound {
		t.Errorf("a service that there is not: %v", err)
	}
	watch, err := client.Watch(t.Context(), &healthpb.HealthCheckRequest{})
	must(t, err)
	next := func(want healthpb.HealthCheckResponse_ServingStatus) {
		t.Helper()
		if answer, err := watch.Recv(); err != nil || answer.GetStatus() != want {
			t.Fatalf("watched %v, %v; want %v", answer.GetStatus(), err, want)
		}
	}
	next(not)
	g.away.Store(false)
	next(serving)
	expect(map[string]healthpb.HealthCheckResponse_ServingStatus{"": serving, authorization: serving, LivenessService: serving})

	// A client of Watch is told that the gateway ends, and does not delay that.
	began := time.Now()
	g.stop()
	next(not)
	if _, err := watch.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("after the drain whoever watches is told %v", err)
	}
	if err := <-g.ended; err != nil {
		t.Error(err)
	}
	g.ended = nil
	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("with somebody who watches, the drain takes %s", took)
	}
}
