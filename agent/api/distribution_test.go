package api

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

var (
	theirDigest = "sha256:" + strings.Repeat("a", 64)
	ourDigest   = "sha256:" + strings.Repeat("b", 64)
)

func authHeader(password string) string {
	return base64.URLEncoding.EncodeToString([]byte(fmt.Sprintf(`{"username":"me","password":%q}`, password)))
}

// registryEngine is an engine whose registry has one image, and requires a password.
func registryEngine() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.41") })
	mux.HandleFunc(
		"/v1.41/distribution/reg.example:5000/team/shop:1/json",
		func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get(registry.AuthHeader) != authHeader("right") {
				w.WriteHeader(http.StatusUnauthorized)
				fmt.Fprint(w, `{"message":"unauthorized"}`)
				return
			}
			fmt.Fprintf(w, `{"Descriptor":{"digest":%q},"Platforms":[{"architecture":"amd64","os":"linux"}]}`,
				theirDigest)
		},
	)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"message":"denied: %s"}`, r.URL.Path)
	})
	return mux
}

// The registry decides which image a name means. If it does not know the image, the swarm does; if neither does, the
// client gets the registry's error.
func TestDistribution(t *testing.T) {
	_, c := start(t, Config{
		Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, registryEngine()),
		Member: memberWith(Member{DescribeImage: func(
			_ context.Context, name string,
		) (registry.DistributionInspect, error) {
			if name != "built:1" && !strings.HasSuffix(name, "/team/shop:1") {
				return registry.DistributionInspect{}, errors.New("nowhere")
			}
			return registry.DistributionInspect{Descriptor: ocispec.Descriptor{Digest: digest.Digest(ourDigest)}}, nil
		}}),
	})
	for _, tt := range []struct{ name, auth, want string }{
		{"reg.example:5000/team/shop:1", authHeader("right"), theirDigest},
		{"reg.example:5000/team/shop:1", authHeader("wrong"), ourDigest},
		{"built:1", "", ourDigest},
	} {
		d, err := c.DistributionInspect(t.Context(), tt.name, tt.auth)
		if err != nil || string(d.Descriptor.Digest) != tt.want {
			t.Errorf("%s: %+v, %v, want %s", tt.name, d, err, tt.want)
		}
	}
	_, err := c.DistributionInspect(t.Context(), "other:1", "")
	wantError(t, err, cerrdefs.IsPermissionDenied, "denied: /v1.41/distribution/other:1/json")

	service := spec("pinned")
	service.TaskTemplate.ContainerSpec.Image = "built:1"
	made, err := c.ServiceCreate(t.Context(), service, swarm.ServiceCreateOptions{QueryRegistry: true})
	if err != nil || len(made.Warnings) != 0 {
		t.Fatalf("%v, %v", made.Warnings, err)
	}
	if got := inspect(t, c, made.ID).Spec.TaskTemplate.ContainerSpec.Image; got != "built:1@"+ourDigest {
		t.Errorf("the service has image %s", got)
	}
	old, err := client.NewClientWithOpts(client.WithHost(c.DaemonHost()), client.WithVersion("1.29"))
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	service.Name = "old"
	if made, err = old.ServiceCreate(t.Context(), service, swarm.ServiceCreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if got := inspect(t, c, made.ID).Spec.TaskTemplate.ContainerSpec.Image; got != "built:1@"+ourDigest {
		t.Errorf("an old client's service has image %s", got)
	}
}

// Credentials stay with the service until an update replaces them, are restored by a rollback, and are never in a
// response.
func TestRegistryAuth(t *testing.T) {
	fc, c := startManager(t)
	made, err := c.ServiceCreate(t.Context(), spec("web"),
		swarm.ServiceCreateOptions{EncodedRegistryAuth: authHeader("one")})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		what string
		opts swarm.ServiceUpdateOptions
		want string
	}{
		{"kept", swarm.ServiceUpdateOptions{}, "one"},
		{"replaced", swarm.ServiceUpdateOptions{EncodedRegistryAuth: authHeader("two")}, "two"},
		{"of the previous spec", swarm.ServiceUpdateOptions{RegistryAuthFrom: swarm.RegistryAuthFromPreviousSpec},
			"one"},
		{"rolled back", swarm.ServiceUpdateOptions{Rollback: "previous"}, "two"},
		{"none worth keeping",
			swarm.ServiceUpdateOptions{EncodedRegistryAuth: base64.URLEncoding.EncodeToString([]byte("{}"))}, "two"},
	} {
		s := inspect(t, c, made.ID)
		s.Spec.TaskTemplate.ForceUpdate++
		if _, err := c.ServiceUpdate(t.Context(), made.ID, s.Version, s.Spec, tt.opts); err != nil {
			t.Fatalf("%s: %v", tt.what, err)
		}
		if got := fc.Store().View().Service(made.ID).RegistryAuth; got != authHeader(tt.want) {
			t.Errorf("%s: the service has %s", tt.what, got)
		}
	}
	for _, path := range []string{
		"/services", "/services/" + made.ID, "/tasks", "/meshswarm/services/" + made.ID + "/explain",
	} {
		if _, _, text := raw(t, socketOf(c), "GET", path, ""); strings.Contains(text, authHeader("two")) ||
			strings.Contains(text, "RegistryAuth") {
			t.Errorf("%s tells the credentials", path)
		}
	}
}
