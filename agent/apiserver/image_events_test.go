package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/build"
	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// recordingSwarm is a manager whose engine has one image under every name, and answers each change with the request's
// body. Its registry has only redis.
type recordingSwarm struct {
	*client.Client
	cluster *fakeCluster
	server  *Server

	mu    sync.Mutex
	asked []string // the requests to the registry
}

func (s *recordingSwarm) ask(how, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = append(s.asked, how+" "+name)
}

// requests returns the requests to the registry since the last call.
func (s *recordingSwarm) requests() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := strings.Join(s.asked, ", ")
	s.asked = nil
	return all
}

func (s *recordingSwarm) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Api-Version", "1.47")
	switch _, path := splitVersion(r.URL.Path); {
	case strings.HasPrefix(path, "/distribution/"):
		s.ask("GET", strings.TrimSuffix(strings.TrimPrefix(path, "/distribution/"), "/json"))
		http.Error(w, `{"message":"denied"}`, http.StatusForbidden)
	case r.URL.Query().Has("buildid"):
		http.Error(w, `{"message":"the engine has got a build ID"}`, http.StatusBadRequest)
	case strings.HasSuffix(path, "/tag"):
		w.WriteHeader(http.StatusCreated)
	case r.Method == http.MethodDelete:
		fmt.Fprint(w, "[]")
	case r.Method == http.MethodPost:
		body, _ := io.ReadAll(r.Body)
		_, _ = w.Write(body)
	case path != "/_ping":
		_ = json.NewEncoder(w).Encode(dockerimage.InspectResponse{ID: idOf("1"), Os: "linux", Architecture: "arm64"})
	}
}

func newRecordingSwarm(t *testing.T) *recordingSwarm {
	s := &recordingSwarm{cluster: newFakeCluster(t)}
	n := managerNode(s.cluster)
	n.status.NodeID = s.cluster.self
	started := time.Now()
	stopped := func() time.Time { return started } // so the server's own rounds ask no registry
	s.server, s.Client = start(t, Config{Node: n, Now: stopped, Engine: startEngine(t, s), Member: memberWith(Member{
		AskRegistry: func(_ context.Context, name, _ string) (d registry.DistributionInspect, _ error) {
			s.ask("HEAD", name)
			if !strings.HasPrefix(name, "redis") {
				return d, cerrdefs.ErrPermissionDenied
			}
			d.Descriptor.Digest = digest.Digest(idOf("7"))
			return d, nil
		},
		DescribeImage: func(_ context.Context, name string) (d registry.DistributionInspect, _ error) {
			name = imagecopy.Name(name)
			record := s.record(name)
			if record == nil {
				return d, errors.New("nowhere")
			}
			d.Descriptor = ocispec.Descriptor{
				MediaType: "application/vnd.docker.container.image.v1+json", Digest: digest.Digest(record.ID),
				Annotations: map[string]string{
					"meshswarm.unpushed": "true", "meshswarm.tagged": record.Tags[name].Format(time.RFC3339Nano),
				},
			}
			return d, nil
		},
	})})
	return s
}

func (s *recordingSwarm) record(name string) *state.Image { return s.cluster.store.View().Image(name) }

// build runs a build whose output is answer.
func (s *recordingSwarm) build(t *testing.T, answer, buildID string, tags ...string) {
	t.Helper()
	options := build.ImageBuildOptions{Tags: tags, BuildID: buildID}
	got, err := s.ImageBuild(t.Context(), strings.NewReader(answer), options)
	if err != nil {
		t.Fatal(err)
	}
	defer got.Body.Close()
	if out, err := io.ReadAll(got.Body); err != nil || string(out) != answer {
		t.Fatalf("the build's output is %q, %v", out, err)
	}
}

// The record is there when the client's request has ended, and only if the engine has succeeded.
func TestImageEventsAreRecorded(t *testing.T) {
	s := newRecordingSwarm(t)
	s.build(t, `{"stream":"one"}`+"\r\n"+`{"errorDetail":{"message":"`+strings.Repeat("long", 1<<15)+`"}}`, "", "app")
	if got := s.record(idOf("1")); got != nil {
		t.Fatalf("a failed build is recorded: %+v", got)
	}
	s.build(t, `{"stream":"the word \"error\""}`+"\n", api.BuildOfDeploy, "app")
	if got := s.record("app:latest"); got == nil || got.Origin != state.ImageDeployBuilt ||
		got.Platform.Architecture != "arm64" || got.NodeID != s.cluster.self {
		t.Fatalf("after a deploy's build: %+v", got)
	}
	if err := s.ImageTag(t.Context(), "app", "docker.io/library/mine:1"); err != nil {
		t.Fatal(err)
	}
	if got := s.record("mine:1"); got == nil || got.Origin != state.ImageBuilt {
		t.Fatalf("after a user's tag: %+v", got)
	}
	drain := func(body io.ReadCloser, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		defer body.Close()
		_, _ = io.Copy(io.Discard, body)
	}
	loaded, err := s.ImageLoad(t.Context(), strings.NewReader(`{"stream":"Loaded image: r.example/a:2\n"}`))
	drain(loaded.Body, err)
	drain(s.ImagePush(t.Context(), "r.example/a:2", dockerimage.PushOptions{}))
	if got := s.record("r.example/a:2"); !got.InRegistry("r.example/a:2") || !got.Unpushed("mine:1") {
		t.Errorf("after a load and a push: %+v", got)
	}
	drain(s.ImagePull(t.Context(), "app", dockerimage.PullOptions{}))
	if _, err := s.ImageRemove(t.Context(), "mine:1", dockerimage.RemoveOptions{}); err != nil {
		t.Fatal(err)
	}
	if got := s.record(idOf("1")); len(got.Tags) != 1 {
		t.Errorf("after a pull and a removal: %v", got.Tags)
	}
}

func TestWhatRegistriesAreAsked(t *testing.T) {
	s := newRecordingSwarm(t)
	s.build(t, "{}", "", "app", "team/app")
	for _, tt := range []struct{ name, digest, requests string }{
		{"app", idOf("1"), ""},
		{"team/app@" + idOf("1"), idOf("1"), ""},
		{"team/app:latest", idOf("1"), "HEAD team/app:latest, GET team/app:latest"}, // CI may have pushed it since
		{"redis:7", idOf("7"), "HEAD redis:7"},
	} {
		d, err := s.DistributionInspect(t.Context(), tt.name, "")
		if got := s.requests(); err != nil || d.Descriptor.Digest.String() != tt.digest || got != tt.requests {
			t.Errorf("%s: %s, %v after %q", tt.name, d.Descriptor.Digest, err, got)
		}
	}
	if got := s.record(idOf("7")); got != nil {
		t.Errorf("a question alone has stored %+v", got)
	}
	service := spec("cache")
	service.TaskTemplate.ContainerSpec.Image = "redis:7@" + idOf("7")
	if _, err := s.ServiceCreate(t.Context(), service, swarm.ServiceCreateOptions{}); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the image is recorded", func() bool { return s.record(idOf("7")).InRegistry("redis") })
	if got := s.requests(); got != "" {
		t.Errorf("the record has cost %q", got)
	}
}

// An image from before an upgrade costs one request, however long the swarm is idle.
func TestOlderImageIsAskedForOnce(t *testing.T) {
	s := newRecordingSwarm(t)
	for i, name := range []string{"redis:6@" + idOf("6"), "typo:1"} {
		service := spec(fmt.Sprint("old", i))
		service.TaskTemplate.ContainerSpec.Image = name
		if _, err := s.ServiceCreate(t.Context(), service, swarm.ServiceCreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	origins := &imageOrigins{Server: s.server, resolved: map[string]state.Image{}}
	for hour := range 5 {
		origins.round(t.Context(), s.cluster.store.View(), time.Now().Add(time.Duration(hour)*time.Hour))
	}
	want := "HEAD redis:6@" + idOf("6") + ", HEAD typo:1, GET typo:1"
	if got := s.requests(); got != want || !s.record(idOf("6")).InRegistry("redis") {
		t.Errorf("the requests are %q, and the record is %+v", got, s.record(idOf("6")))
	}
}

// Nodes keep a build for its deploy until a service has got it.
func TestDeployedBuildIsRecorded(t *testing.T) {
	s := newRecordingSwarm(t)
	s.build(t, "{}", api.BuildOfDeploy, "app")
	if s.record("app:latest").Deployed {
		t.Error("a build counts as deployed")
	}
	service := spec("web")
	service.TaskTemplate.ContainerSpec.Image = "app"
	if _, err := s.ServiceCreate(t.Context(), service, swarm.ServiceCreateOptions{}); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the build is deployed", func() bool { return s.record("app:latest").Deployed })
}

// A deploy leaves out the build that another manager has run, unless anything has changed.
func TestPlanBuild(t *testing.T) {
	s := newRecordingSwarm(t)
	name := "app:latest-222222222222"
	s.cluster.apply(t, state.Op{Action: state.Create, Object: &state.Image{
		ID: idOf("2"), Origin: state.ImageDeployBuilt, Names: []string{name}, Tags: map[string]time.Time{name: {}},
		Builds: map[string]state.ImageBuild{name: {Stack: "shop", NodeID: "other", Inputs: "files"}},
	}})
	same := api.Build{Stack: "shop", Tags: []string{"app"}, Inputs: "files", Bases: []string{"base:1"}}
	check := func(when string, b api.Build, want string) {
		t.Helper()
		if plan, err := api.New(s.Client).PlanBuild(t.Context(), b); err != nil || plan.Same != want {
			t.Errorf("%s: %+v, %v", when, plan, err)
		}
	}
	check("nothing has changed", same, idOf("2"))
	check("other files", api.Build{Stack: "shop", Tags: same.Tags, Inputs: "others"}, "")
	check("another tag", api.Build{Stack: "shop", Tags: []string{"worker"}, Inputs: "files"}, "")
	tagged, err := api.New(s.Client).TagBuild(t.Context(), idOf("2"), same)
	if err != nil || tagged.Name != name || s.record("app:latest").ID != idOf("2") {
		t.Errorf("the other manager's build: %+v, %v", tagged, err)
	}
	s.build(t, "{}", "", "base:1")
	check("a new base", same, "")
}

// An unchanged build needs no cache, even on the manager that has run it.
func TestPlanOwnBuild(t *testing.T) {
	s := newRecordingSwarm(t)
	own, b := api.New(s.Client), api.Build{Stack: "shop", Tags: []string{"app"}, Inputs: "files"}
	if _, err := own.TagBuild(t.Context(), idOf("1"), b); err != nil {
		t.Fatal(err)
	}
	if plan, err := own.PlanBuild(t.Context(), b); err != nil || plan.Same != idOf("1") {
		t.Errorf("the plan for the same files is %+v, %v, want the same image", plan, err)
	}
}

func TestKnownTag(t *testing.T) {
	s := newRecordingSwarm(t)
	s.build(t, "{}", "", "acme/web:1")
	for name, login := range map[string]string{"private": "login", "public": ""} {
		service := &state.Service{ID: name, RegistryAuth: login}
		service.Spec.Name = name
		service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "acme/web:0"}
		s.cluster.apply(t, state.Op{Action: state.Create, Object: service})
	}

	own := api.New(s.Client)
	known, err := own.KnownTag(t.Context(), "acme/web:1")
	if err != nil || known.Image == nil || fmt.Sprint(known.WithLogin) != "[private]" {
		t.Errorf("a build: %+v, %v, want its image and the service private", known, err)
	}
	known, err = own.KnownTag(t.Context(), "redis:7")
	if err != nil || known.Image != nil || len(known.WithLogin) > 0 {
		t.Errorf("a registry's image: %+v, %v, want nothing", known, err)
	}
	if got := s.requests(); got != "" {
		t.Errorf("the registry got the requests %s, want none", got)
	}
}

// A deployer cannot name, take or look for images outside its stacks.
func TestDeployerBuildsStayInStack(t *testing.T) {
	s := newImageSwarm(t)
	const own = "meshswarm.alt/shop/web.alt:1"
	for _, tt := range []struct {
		id, stack, tag string
		want           int
	}{
		{idOf("1"), "shop", "web:1", http.StatusForbidden},
		{idOf("1"), "shop", "shared.meshswarm.alt/web.alt:1", http.StatusForbidden},
		{idOf("2"), "shop_eu", "meshswarm.alt/shop_eu/web.alt:1", http.StatusForbidden},
		{idOf("1"), "preview-1", own, http.StatusForbidden},
		{idOf("2"), "shop", own, http.StatusNotFound},
		{idOf("3"), "shop", own, http.StatusNotFound},
		{idOf("1"), "shop", own, http.StatusOK},
	} {
		body := fmt.Sprintf(`{"Stack":%q,"Tags":[%q],"Inputs":"files"}`, tt.stack, tt.tag)
		code, answer := s.ci.do(t, "POST /meshswarm/images/"+tt.id+"/tag", body)
		isRecorded := len(s.cluster.store.View().Images()) > 0
		if code != tt.want || isRecorded != (code == http.StatusOK) {
			t.Errorf("%+v: %d %s", tt, code, answer)
		}
	}
	for name, isVisible := range map[string]bool{own: true, "web:1": false, "meshswarm.alt/shop_eu/web.alt:1": false} {
		code, answer := s.ci.do(t, "GET "+api.RouteKnownTag.Path+"?image="+name, "")
		if code != http.StatusOK || strings.Contains(answer, "Descriptor") != isVisible {
			t.Errorf("a deployer asks about %s: %d %s, want an image: %t", name, code, answer, isVisible)
		}
	}
	s.ci.want(t, "POST "+api.RouteRecordImage.Path, http.StatusForbidden, "for admins")
}
