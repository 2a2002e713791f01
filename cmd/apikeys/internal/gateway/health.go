// SPDX-License-Identifier: MPL-2.0

package gateway

import (
	"context"
	"sync"
	"time"

	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// LivenessService is the name of the service that is healthy as long as the program
// runs, in grpc.health.v1. The empty name, and that of ext_authz, stand for readiness.
const LivenessService = "liveness"

// healthInterval is how often a watched state is checked.
const healthInterval = time.Second

// healthService implements grpc.health.v1 for a listener. It answers everybody, because
// it shows no more than whether the gateway is ready.
type healthService struct {
	healthpb.UnimplementedHealthServer
	gateway *Gateway
	// closed ends the streams of Watch, which would delay the drain.
	closed chan struct{}
	once   sync.Once
}

func (s *healthService) close() { s.once.Do(func() { close(s.closed) }) }

// state returns the state of a service, and false if it does not exist.
func (s *healthService) state(service string) (healthpb.HealthCheckResponse_ServingStatus, bool) {
	switch service {
	case LivenessService:
		return healthpb.HealthCheckResponse_SERVING, true
	case "", authv3.Authorization_ServiceDesc.ServiceName:
		if s.gateway.ready() {
			return healthpb.HealthCheckResponse_SERVING, true
		}
		return healthpb.HealthCheckResponse_NOT_SERVING, true
	}
	return healthpb.HealthCheckResponse_SERVICE_UNKNOWN, false
}

// Check implements the health service.
func (s *healthService) Check(_ context.Context, r *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	state, known := s.state(r.GetService())
	if !known {
		return nil, status.Error(codes.NotFound, "unknown service")
	}
	return &healthpb.HealthCheckResponse{Status: state}, nil
}

// List implements the health service.
func (s *healthService) List(context.Context, *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	all := map[string]*healthpb.HealthCheckResponse{}
	for _, service := range []string{"", authv3.Authorization_ServiceDesc.ServiceName, LivenessService} {
		state, _ := s.state(service)
		all[service] = &healthpb.HealthCheckResponse{Status: state}
	}
	return &healthpb.HealthListResponse{Statuses: all}, nil
}

// Watch implements the health service. It sends the state, and then each change of it.
func (s *healthService) Watch(r *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	ticker := time.NewTicker(healthInterval)
	defer ticker.Stop()
	sent := healthpb.HealthCheckResponse_UNKNOWN
	for {
		if state, _ := s.state(r.GetService()); state != sent {
			if err := stream.Send(&healthpb.HealthCheckResponse{Status: state}); err != nil {
				return err
			}
			sent = state
		}
		select {
		case <-stream.Context().Done():
			return status.FromContextError(stream.Context().Err()).Err()
		case <-s.closed:
			return status.Error(codes.Unavailable, "the gateway ends")
		case <-ticker.C:
		}
	}
}
