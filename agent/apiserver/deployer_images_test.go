package apiserver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

func idOf(letter string) string { return "sha256:" + strings.Repeat(letter, 64) }

// imageEngine is an engine with the images of several owners, and a registry. It is also the builder for deployers.
type imageEngine struct {
	addr string

	mu      sync.Mutex
	changes []string
}

// engineImages has the names of the engine's images, by ID.
var engineImages = map[string][]string{
	idOf("1"): {"meshswarm.alt/shop/web.alt:1", "copy-of/admin:1"},
	idOf("2"): {"meshswarm.alt/shop_eu/web.alt:1"},
	idOf("3"): {"shop/web:1"},
	idOf("4"): {"base:1", "shared.meshswarm.alt/base.alt:1"},
	idOf("5"): {"reg.example/private:1"},
}

func engineImage(name string) (id string, found bool) {
	for id, tags := range engineImages {
		if slices.Contains(tags, name) || strings.HasPrefix(id, name) || strings.HasPrefix(id, "sha256:"+name) {
			return id, true
		}
	}
	return "", false
}

func (e *imageEngine) Open() (string, error) { return e.addr, nil }
func (e *imageEngine) HasOwnCache() bool     { return false }

func (e *imageEngine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, path := splitVersion(r.URL.Path)
	name := strings.TrimSuffix(path, "/json")
	switch {
	case path == "/_ping":
		w.Header().Set("Api-Version", "1.47")
	case path == "/auth":
		var login registry.AuthConfig
		if json.NewDecoder(r.Body).Decode(&login) != nil || login.Password != "right" {
			http.Error(w, `{"message":"denied"}`, http.StatusForbidden)
			return
		}
		fmt.Fprint(w, `{"Status":"Login Succeeded"}`)
	case r.Method != http.MethodGet:
		body, err := io.ReadAll(r.Body)
		if err == nil {
			e.mu.Lock()
			defer e.mu.Unlock()
			headers := slices.Sorted(maps.Keys(r.Header))
			e.changes = append(e.changes, fmt.Sprint(path, "?", r.URL.RawQuery, " ", headers, " ", string(body)))
		}
	case path == "/images/json":
		var list []dockerimage.Summary
		for _, id := range slices.Sorted(maps.Keys(engineImages)) {
			list = append(list, dockerimage.Summary{ID: id, RepoTags: engineImages[id]})
		}
		_ = json.NewEncoder(w).Encode(list)
	case strings.HasPrefix(path, "/images/"):
		id, found := engineImage(strings.TrimPrefix(name, "/images/"))
		if !found {
			http.Error(w, "no such image", http.StatusNotFound)
			return
		}
		_ = json.NewEncoder(w).Encode(dockerimage.InspectResponse{ID: id, RepoTags: engineImages[id]})
	case strings.HasPrefix(name, "/distribution/other.example/"):
		if login := r.Header.Get(registry.AuthHeader); login != "" {
			e.mu.Lock()
			defer e.mu.Unlock()
			e.changes = append(e.changes, "login "+login)
		}
		fmt.Fprintf(w, `{"Descriptor":{"digest":%q}}`, idOf("7"))
	case strings.HasPrefix(name, "/distribution/reg.example/public"):
		fmt.Fprintf(w, `{"Descriptor":{"digest":%q}}`, idOf("6"))
	case strings.HasPrefix(name, "/distribution/reg.example/private") &&
		r.Header.Get(registry.AuthHeader) == authHeader("right"):
		fmt.Fprintf(w, `{"Descriptor":{"digest":%q}}`, idOf("5"))
	default:
		http.Error(w, `{"message":"denied"}`, http.StatusForbidden)
	}
}

// changed returns the requests since the last call that could change something.
func (e *imageEngine) changed() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := strings.Join(e.changes, "\n")
	e.changes = nil
	return all
}

// imageSwarm is a manager with an imageEngine, and a deployer of the stack shop.
type imageSwarm struct {
	*imageEngine
	cluster *fakeCluster
	socket  string
	ci      userClient
}

func newImageSwarm(t *testing.T) imageSwarm {
	s := imageSwarm{imageEngine: &imageEngine{}, cluster: newFakeCluster(t)}
	engine, n := startEngine(t, s.imageEngine), usersNode(t, s.cluster)
	s.addr = engine.DaemonHost()
	describe := func(_ context.Context, name string) (none registry.DistributionInspect, _ error) {
		_, pinned, _ := strings.Cut(name, "@")
		id, found := engineImage(name)
		if pinned != "" {
			id, found = engineImage(pinned)
		}
		if !found {
			return none, errors.New("nowhere")
		}
		return registry.DistributionInspect{Descriptor: ocispec.Descriptor{Digest: digest.Digest(id)}}, nil
	}
	_, c := start(t, Config{
		Node: n, Engine: engine, StackBuilder: s.imageEngine, Member: memberWith(Member{DescribeImage: describe}),
	})
	s.socket = socketOf(c)
	s.ci = addUser(t, s.socket, n, deployerOf("shop", "preview-*"))
	return s
}

func TestDeployerBuildOptions(t *testing.T) {
	t.Parallel()
	s := newImageSwarm(t)
	const own = "POST /v1.47/build?t=meshswarm.alt/shop/web.alt:1"
	for _, option := range []string{
		"t=meshswarm.alt/shop/b.alt", "dockerfile=D", "target=a", "buildargs={}", "labels={}", "nocache=1", "pull=1",
		"platform=linux/amd64", "networkmode=none", "extrahosts=a:10.0.0.1", "shmsize=1", "memory=1", "q=1",
		`ulimits=[{"Name":"nofile"}]`, `cachefrom=["x"]`, "version=2", "rm=0", "forcerm=1",
	} {
		s.ci.want(t, own+"&"+option, 200, "", "X-Registry-Auth: x", "X-Docker-Expose-Session-Uuid: x")
		got := s.changed()
		if !strings.Contains(got, "stack=shop&") || !strings.Contains(got, "Content-Type X-Registry-Config]") {
			t.Errorf("%s: the builder has got %s", option, got)
		}
	}
	for _, option := range []string{
		"t=postgres:15", "t=meshswarm.alt/shop_eu/web.alt", "t=meshswarm.alt/preview-1/web.alt",
		"t=shared.meshswarm.alt/web.alt",
		"stack=shop_eu", "cache=shop_eu", "egress=any", "networkmode=host",
		"extrahosts=a:host-gateway", "approvedhosts=host-gateway",
		"networkmode=container:x", "networkmode=none&networkmode=host",
		`ulimits=[{"Name":"rtprio"}]`, "ulimits=x", "remote=http://127.0.0.1/", "session=x", "buildid=x", "outputs=[]",
		"cgroupparent=/", "securityopt=x", "isolation=x", "squash=1", "memswap=-1", "cpushares=1", "cpusetcpus=0",
		"cpusetmems=0", "cpuquota=1", "cpuperiod=1", "future=1",
	} {
		if code, answer := s.ci.do(t, own+"&"+option, ""); code/100 != 4 {
			t.Errorf("%s: %d %s", option, code, answer)
		}
	}
	for _, request := range []string{
		"POST /build", "POST /build?t=shop/web:1", "POST /build?t=meshswarm.alt/shop_eu/web.alt", "POST /build/prune",
		"POST /build/cancel", "POST /session", "POST /grpc", "POST /images/create?fromImage=postgres", "POST /commit",
		"POST /images/prune", "GET /images/search?term=x", "GET /images/get?names=meshswarm.alt/shop/web.alt:1",
		"GET /images/meshswarm.alt/shop/web.alt:1/get", "GET /images/meshswarm.alt/shop/web.alt:1/history",
		"POST /images/meshswarm.alt/shop/web.alt/push", "DELETE /images/meshswarm.alt/shop/web.alt:1",
		`GET /images/json?filters={"since":{"shop/web:1":true}}`, "POST /images/load",
	} {
		s.ci.want(t, request, 403, "")
	}
	if got := s.changed(); got != "" {
		t.Errorf("a refused request has reached the engine: %s", got)
	}
	s.ci.want(t, "POST /build?t=meshswarm.alt/preview-1/web.alt", 200, "")
}

func TestDeployerSeesOnlyItsImages(t *testing.T) {
	t.Parallel()
	s := newImageSwarm(t)
	for _, c := range []struct{ name, inspects, resolves, tags string }{
		{name: "meshswarm.alt/shop/web.alt:1", inspects: "1", resolves: "1", tags: "1"},
		{name: "meshswarm.alt/shop/web.alt:1@" + idOf("1"), inspects: "1", resolves: "1", tags: "1"},
		{name: idOf("1"), inspects: "1", tags: "1"},
		{name: "base:1", inspects: "4", resolves: "4"},
		{name: "base:1@" + idOf("4"), resolves: "4"},
		{name: "shared.meshswarm.alt/base.alt:1", inspects: "4", resolves: "4"},
		{name: "reg.example/public:1", resolves: "6"},
		{name: "meshswarm.alt/shop/web.alt:1@" + idOf("2")},
		{name: "meshswarm.alt/shop_eu/web.alt:1"},
		{name: "meshswarm.alt/shop/../shop_eu/web.alt:1"},
		{name: "shop/web:1"},
		{name: "copy-of/admin:1"},
		{name: "base:1@" + idOf("3")},
		{name: "reg.example/private:1"},
		{name: "reg.example/public:1@" + idOf("5")},
		{name: idOf("2")},
		{name: idOf("3")},
		{name: "2222"},
		{name: "sha256:22"},
	} {
		for request, want := range map[string]string{
			"GET /images/" + c.name + "/json": c.inspects, "GET /distribution/" + c.name + "/json": c.resolves,
		} {
			code, answer := s.ci.do(t, request, "")
			if (code == 200) != (want != "") || !strings.Contains(answer, strings.Repeat(want, 64)) {
				t.Errorf("%s: %d %s", request, code, answer)
			}
			if code == 200 && strings.Contains(answer, "admin") {
				t.Errorf("%s shows another name: %s", request, answer)
			}
		}
		code, answer := s.ci.do(t, "POST /images/"+c.name+"/tag?repo=meshswarm.alt/shop/new.alt&tag=1", "")
		if got := s.changed(); (got != "") != (c.tags != "") || !strings.Contains(got, strings.Repeat(c.tags, 64)) {
			t.Errorf("tag %s: %d %s; the engine has got %q", c.name, code, answer, got)
		}
	}
	for _, target := range []string{
		"postgres", "meshswarm.alt/shop/postgres", "meshswarm.alt/shop_eu/web.alt", "shared.meshswarm.alt/web.alt",
	} {
		s.ci.want(t, "POST /images/meshswarm.alt/shop/web.alt:1/tag?tag=1&repo="+target, 403, "cannot name an image")
	}
	s.ci.want(t, "POST /images/meshswarm.alt/shop/web.alt:1/tag?repo=meshswarm.alt/preview-1/web.alt", 404, "")
	login := "X-Registry-Auth: " + authHeader("right")
	s.ci.want(t, "GET /distribution/reg.example/private:1/json", 200, idOf("5"), login)

	var list []dockerimage.Summary
	_, answer := s.ci.do(t, "GET /images/json", "")
	if err := json.Unmarshal([]byte(answer), &list); err != nil || len(list) != 2 {
		t.Fatalf("%v: %s", err, answer)
	}
	const want = "[meshswarm.alt/shop/web.alt:1] [shared.meshswarm.alt/base.alt:1]"
	if got := fmt.Sprint(list[0].RepoTags, list[1].RepoTags); got != want {
		t.Errorf("the list has %s", got)
	}
}

func TestDeployerLoadsOnlyFiles(t *testing.T) {
	t.Parallel()
	s := newImageSwarm(t)
	for name, code := range map[string]int{
		"meshswarm.alt/shop/meshswarm/files.alt:1": 200, "meshswarm.alt/shop_eu/meshswarm/files.alt:1": 403,
		"meshswarm/files:1": 403, "postgres:15": 403, "meshswarm.alt/shop/files.alt@" + idOf("3"): 403,
	} {
		var saved bytes.Buffer
		files := projectfiles.Image{Name: name, SwarmID: "made-up", Size: 1024, Write: func(w io.Writer) error {
			_, err := w.Write(make([]byte, 1024))
			return err
		}}
		if err := files.Save(&saved); err != nil {
			t.Fatal(err)
		}
		got, answer := s.ci.do(t, "POST /images/load?quiet=1", saved.String())
		loaded := s.changed()
		if got != code || strings.Contains(loaded, name) != (code == 200) || strings.Contains(loaded, "made-up") {
			t.Errorf("%s: %d %s; the engine has got %d bytes", name, got, answer, len(loaded))
		}
	}
}
