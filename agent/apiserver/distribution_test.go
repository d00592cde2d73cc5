package apiserver

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/agent/api"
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
				w.WriteHeader(http.StatusForbidden)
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
		{"reg.example:5000/team/shop:1", "", ourDigest},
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

// TestTagWithStoredLogin: a client without a login gets the answer for the login of a service of that repository.
func TestTagWithStoredLogin(t *testing.T) {
	const tag = "reg.example:5000/team/shop:1"
	_, c := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, registryEngine()),
		Member: memberWith(Member{AskRegistry: func(
			_ context.Context, _, auth string,
		) (none registry.DistributionInspect, _ error) {
			if auth == "" {
				return none, cerrdefs.ErrPermissionDenied
			}
			return none, cerrdefs.ErrUnauthenticated
		}}),
	})
	for i, tt := range []struct {
		image, password string
		want            func(error) bool
	}{
		{"other.example/team/shop:1", "right", cerrdefs.IsPermissionDenied},
		{tag + "@" + ourDigest, "expired", cerrdefs.IsConflict},
		{"reg.example:5000/team/shop:0", "right", func(err error) bool { return err == nil }},
	} {
		service := spec(fmt.Sprint("app", i))
		service.TaskTemplate.ContainerSpec.Image = tt.image
		_, err := c.ServiceCreate(t.Context(), service,
			swarm.ServiceCreateOptions{EncodedRegistryAuth: authHeader(tt.password)})
		if err != nil {
			t.Fatal(err)
		}
		d, err := c.DistributionInspect(t.Context(), tag, "")
		if !tt.want(err) || (err == nil && d.Descriptor.Digest.String() != theirDigest) {
			t.Errorf("beside %s with the password %q: %+v, %v", tt.image, tt.password, d, err)
		}
	}
	if _, err := c.DistributionInspect(t.Context(), tag, authHeader("expired")); !cerrdefs.IsConflict(err) {
		t.Errorf("the client's own login is refused: %v", err)
	}
}

// TestTagWithoutAnswer: what a tag means when the registry does not say it. The image "ours" is a manager's, and
// "theirs" is one that a service runs.
func TestTagWithoutAnswer(t *testing.T) {
	at := func(year int) string { return time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC).Format(time.RFC3339) }
	pulled := func(d string, created, tagged int) *ocispec.Descriptor {
		return &ocispec.Descriptor{Digest: digest.Digest(d), Annotations: map[string]string{
			ocispec.AnnotationCreated: at(created), "meshswarm.tagged": at(tagged),
		}}
	}
	built := func(d string, created int) *ocispec.Descriptor {
		i := pulled(d, created, created)
		i.MediaType = "application/vnd.docker.container.image.v1+json"
		return i
	}
	old, running := pulled(ourDigest, 2001, 2001), pulled(theirDigest, 2002, 2002)
	const refused, newest = "", "sha256:new"
	for name, tt := range map[string]struct {
		image        string
		engine       int   // its status
		direct       error // nil with the built-in engine
		ours, theirs *ocispec.Descriptor
		runs         bool
		want         string
	}{
		"rate limit":               {engine: 429, runs: true},
		"rate limit, an old pull":  {engine: 429, ours: old},
		"rate limit, an old build": {engine: 429, ours: built(ourDigest, 2001), runs: true},
		"rate limit, a second copy": {
			engine: 429, ours: built(ourDigest, 2001), theirs: built(ourDigest, 2001), runs: true,
		},
		"rate limit, only builds": {
			engine: 429, ours: built(ourDigest, 2001), theirs: built(theirDigest, 2002), runs: true, want: ourDigest,
		},
		"rate limit, an official image": {image: "redis:7", engine: 429, ours: old, want: ourDigest},
		"outage":                        {engine: 503, ours: old},
		"expired login":                 {engine: 401, ours: old},
		"Docker, outage":                {engine: 500, direct: cerrdefs.ErrUnavailable, ours: old},
		"Docker, expired login":         {engine: 403, direct: cerrdefs.ErrUnauthenticated, ours: old},
		"Docker, denied": {
			engine: 401, direct: cerrdefs.ErrPermissionDenied, ours: old, want: ourDigest,
		},
		"Docker, behind its own proxy": {engine: 429, direct: io.EOF, ours: old},
		"Docker, behind a firewall":    {engine: 429, direct: errHangs, ours: old},
		"Podman, behind a firewall":    {engine: 404, direct: errHangs, ours: old, want: ourDigest},
		"Podman":                       {engine: 404, direct: errAnswers, ours: old, want: newest},
		"air gap":                      {engine: 500, ours: old, want: ourDigest},
		"air gap, a newer image": {
			engine: 500, ours: pulled(ourDigest, 2003, 2003), theirs: running, runs: true, want: ourDigest,
		},
		"air gap, tagged again": {
			engine: 500, ours: pulled(ourDigest, 2001, 2999), theirs: running, runs: true, want: ourDigest,
		},
		"no answer, an older image":          {engine: 500, ours: old, theirs: running, runs: true},
		"no answer, a worker has pulled one": {engine: 500, ours: old, runs: true},
		"no answer, a second copy": {
			engine: 500, ours: built(ourDigest, 2001), theirs: built(ourDigest, 2001), runs: true, want: theirDigest,
		},
	} {
		t.Run(name, func(t *testing.T) {
			tag, words := cmp.Or(tt.image, "reg.example/app:latest"), "its own words"
			if was := registryShortTimeout; tt.direct == errHangs {
				t.Cleanup(func() { registryShortTimeout = was })
				registryShortTimeout, words = time.Second, "has not answered"
			}
			m := Member{DescribeImage: func(_ context.Context, name string) (d registry.DistributionInspect, _ error) {
				found := map[string]*ocispec.Descriptor{tag: tt.ours, tag + "@" + theirDigest: tt.theirs}[name]
				if found == nil {
					return d, errors.New("nowhere")
				}
				d.Descriptor = *found
				d.Descriptor.Annotations = maps.Clone(found.Annotations)
				return d, nil
			}}
			if tt.direct != nil {
				m.AskRegistry = func(ctx context.Context, _, _ string) (d registry.DistributionInspect, _ error) {
					if tt.direct == errHangs {
						<-ctx.Done()
					}
					d.Descriptor.Digest = newest
					if tt.direct == errAnswers {
						return d, nil
					}
					return d, fmt.Errorf("its own words: %w", tt.direct)
				}
			}
			_, c := start(t, Config{Node: managerNode(newFakeCluster(t)), Member: memberWith(m),
				Engine: startEngine(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					w.Header().Set("Api-Version", "1.41")
					if r.URL.Path != "/_ping" {
						w.WriteHeader(tt.engine)
						fmt.Fprint(w, `{"message":"its own words"}`)
					}
				}))})
			if tt.runs {
				service := spec("app")
				service.TaskTemplate.ContainerSpec.Image = tag + "@" + theirDigest
				made, err := c.ServiceCreate(t.Context(), service, swarm.ServiceCreateOptions{})
				if err != nil {
					t.Fatal(err)
				}
				service.TaskTemplate.ContainerSpec.Image = tag // as `docker service update --image` does
				done, err := c.ServiceUpdate(t.Context(), made.ID, inspect(t, c, made.ID).Version, service,
					swarm.ServiceUpdateOptions{QueryRegistry: true})
				got := inspect(t, c, made.ID).Spec.TaskTemplate.ContainerSpec.Image
				if err != nil || got != tag+"@"+cmp.Or(tt.want, theirDigest) {
					t.Errorf("the service has %s: %v", got, err)
				}
				warned := strings.Contains(strings.Join(done.Warnings, "\n"), "keeps its image")
				if warned != (tt.want == refused) {
					t.Errorf("the warnings are %q", done.Warnings)
				}
			}
			d, err := c.DistributionInspect(t.Context(), tag, "")
			why := d.Descriptor.Annotations[api.AnnotationUnchecked]
			if tt.want == refused {
				wantError(t, err, cerrdefs.IsConflict, "its own words")
			} else if d.Descriptor.Digest.String() != tt.want ||
				strings.Contains(why, words) == (tt.want == newest) {
				t.Errorf("%+v, %v", d.Descriptor, err)
			}
		})
	}
}

// TestSilentRegistry: the reason is the same if the direct request is the first to run out of time.
func TestSilentRegistry(t *testing.T) {
	was := registryShortTimeout
	t.Cleanup(func() { registryShortTimeout = was })
	registryShortTimeout = time.Millisecond
	hangs := func(ctx context.Context, _, _ string) (none registry.DistributionInspect, _ error) {
		<-ctx.Done()
		return none, errHangs
	}
	podman := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		if r.URL.Path != "/_ping" {
			w.WriteHeader(http.StatusNotFound)
		}
	})
	_, c := start(t, Config{
		Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, podman),
		Member: memberWith(Member{AskRegistry: hangs}),
	})
	_, err := c.DistributionInspect(t.Context(), "reg.example/app:1", "")
	wantError(t, err, cerrdefs.IsInternal, "has not answered")
}

// errAnswers stands for a registry that answers, and errHangs for one whose packets are dropped.
var errAnswers, errHangs = errors.New("no error"), errors.New("no answer")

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
