package image

import (
	"context"
	"net"
	"testing"

	"github.com/docker/docker/api/types/registry"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// TestSession calls a session with the gRPC client that BuildKit has.
func TestSession(t *testing.T) {
	s := session{map[string][]byte{"key": []byte("sesame")}, map[string]registry.AuthConfig{
		dockerHub: {Username: "anna", Password: "secret"}, "example.org": {Username: "-", IdentityToken: "token"},
	}}
	conn, err := grpc.NewClient("passthrough:///", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			s.serve(theirs)
			return ours, nil
		}))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	health, err := grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
	if health.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVING {
		t.Errorf("health: %v, %v", health, err)
	}
	for _, c := range []struct {
		method, name, want string
		code               codes.Code
	}{
		{secretMethod, "key", message(1, "sesame"), codes.OK},
		{secretMethod, "other", "", codes.NotFound},
		{loginMethod, "registry-1.docker.io", message(1, "anna", 2, "secret"), codes.OK},
		{loginMethod, "example.org", message(2, "token"), codes.OK},
		{loginMethod, "example.com", message(1, "", 2, ""), codes.OK},
		{"/moby.filesync.v1.FileSync/DiffCopy", "", "", codes.Unimplemented},
	} {
		var answer emptypb.Empty // keeps the fields that it does not know
		err := conn.Invoke(t.Context(), c.method, wrapperspb.String(c.name), &answer)
		if got, _ := proto.Marshal(&answer); string(got) != c.want || status.Code(err) != c.code {
			t.Errorf("%s %s: %q, %v", c.method, c.name, got, err)
		}
	}
}
