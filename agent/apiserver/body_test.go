package apiserver

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func emptyMounts(n int) string {
	return `{"Name":"x","TaskTemplate":{"ContainerSpec":{"Image":"x","Mounts":[` + strings.Repeat("{},", n) + `{}]}}}`
}

func TestListOfEmptyObjectsIsCheap(t *testing.T) {
	_, c := startManager(t)
	body := emptyMounts(1_300_000)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	code, _, text := raw(t, socketOf(c), http.MethodPost, "/services/create", body)
	runtime.ReadMemStats(&after)

	if code != http.StatusBadRequest || !strings.Contains(text, "more than 65536 elements") {
		t.Errorf("got %d %.200s, want the limit on elements", code, text)
	}
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 4*maxBody {
		t.Errorf("a request of %d bytes has allocated %d", len(body), allocated)
	}
}

func TestEveryRouteLimitsItsBody(t *testing.T) {
	s, c := start(t, Config{Node: managerNode(newFakeCluster(t))})
	streams := []string{
		api.RouteNodeImport.String(), api.RouteTaskPut.String(),
		api.RouteNodeProgram.String(), api.RouteSendProgram.String(), api.RouteRemovePrograms.String(),
	}
	routes := slices.Clone(s.routes)
	for _, path := range []string{"/auth", "/commit", "/containers/x/exec", "/exec/x/start", "/containers/x/update"} {
		routes = append(routes, newRoute(api.Route{Method: http.MethodPost, Path: path}, nil)) // of the engine
	}

	variable := regexp.MustCompile(`\{.*?\}`)
	tooMany := map[int64]string{maxBody: emptyMounts(1 << 16), api.MaxDeployRequest: emptyMounts(1 << 18)}
	for _, rt := range routes {
		if slices.Contains(streams, rt.Method+" "+rt.Path) {
			continue
		}
		path := "/v1.51" + variable.ReplaceAllString(rt.Path, "x")

		r, w := httptest.NewRequest(rt.Method, path, strings.NewReader("{}")), httptest.NewRecorder()
		r.ContentLength = rt.maxBody() + 1
		s.serveSocket(w, r)
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "larger than") {
			t.Errorf("%s %s with too many bytes: got %d %s", rt.Method, path, w.Code, w.Body)
		}

		if rt.Method == http.MethodPost {
			_, _, text := raw(t, socketOf(c), rt.Method, path, tooMany[rt.maxBody()])
			if isRefused := strings.Contains(text, "elements in its lists"); isRefused == (rt.Body == api.ContentBody) {
				t.Errorf("%s %s with too many elements: got %.200s", rt.Method, path, text)
			}
		}
	}
}

func TestOnlyStreamsReachTheEngineAtAnySize(t *testing.T) {
	engine := startEngine(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		w.Header().Set("Api-Version", MaxVersion)
		fmt.Fprint(w, n)
	}))
	s, _ := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: engine})

	body := strings.Repeat("[", maxBody+1)
	for request, isStream := range map[string]bool{
		"POST /auth": false, "PUT /volumes/archive": false, "POST /build/cancel": false,
		"POST /v1.41/images/load": true, "POST /images/create": true, "POST /plugins/create": true,
		"POST /containers/x/attach": true, "POST /libpod/build": true,
	} {
		method, path, _ := strings.Cut(request, " ")
		r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
		r.ContentLength = -1
		s.serveSocket(w, r)

		want := "larger than"
		if isStream {
			want = fmt.Sprint(len(body))
		}
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: got %d %.200s, want %q", request, w.Code, w.Body, want)
		}
	}
}

func TestHonestLargeRequestsAreAdmitted(t *testing.T) {
	ranges := swarm.ServiceSpec{EndpointSpec: &swarm.EndpointSpec{}}
	for port := range uint32(45_000) {
		ranges.EndpointSpec.Ports = append(ranges.EndpointSpec.Ports, swarm.PortConfig{
			Protocol: "udp", TargetPort: 10_000 + port, PublishedPort: 10_000 + port, PublishMode: "ingress",
		})
	}

	var service state.DeployedService
	service.Spec.Labels = map[string]string{state.LabelWeb: strings.Repeat("a.test:80,http,compress ", 10)}
	service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Env:    slices.Repeat([]string{"A=1"}, 600),
		Mounts: slices.Repeat([]mount.Mount{{Type: "volume", Source: "data", Target: "/data"}}, 30),
	}
	deploy := api.DeployRequest{Services: slices.Repeat([]state.DeployedService{service}, 500)}
	deploy.Services[0].Spec = ranges

	for rt, request := range map[*api.Route]any{
		{Path: "/services/create"}: ranges,
		api.RouteSubmitDeploy:      deploy,
		{Path: "/configs/create"}:  swarm.ConfigSpec{Data: make([]byte, 1000<<10)},
		api.RouteRotateConfig:      make([]int, 500_000),
	} {
		body, _ := json.Marshal(request)
		r, room := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(string(body))), newBodyRoom()
		share := &bodyShare{room: room}
		if err := share.admit(&route{Route: *rt}, r); err != nil {
			t.Errorf("%s with %d bytes: %v", rt.Path, len(body), err)
		}

		share.leave()
		if !room.bytes.TryAcquire(maxBodies) || !room.decoded.TryAcquire(maxDecoded) {
			t.Errorf("%s keeps its room after the answer", rt.Path)
		}
	}
}

// Short bodies that decode into much must not be served all at once.
func TestCostlyRequestsTakeTurns(t *testing.T) {
	room, body := newBodyRoom(), emptyMounts(65_000)
	for range 2 {
		r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
		r.ContentLength = -1
		share := &bodyShare{room: room}
		if err := share.admit(&route{}, r); err != nil {
			t.Fatal(err)
		}
		defer share.leave()
	}

	if room.decoded.TryAcquire(maxDecoded / 4) {
		t.Error("there is room for a third request")
	}
	if !room.bytes.TryAcquire(maxBodies - 2*int64(len(body))) {
		t.Error("a body of unknown length keeps more room than it has bytes")
	}
}

// An exec must neither wait for slow uploads, nor keep a deploy waiting for as long as it runs.
func TestShortBodyTakesNoRoom(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel() // so any wait fails

	share := &bodyShare{room: newBodyRoom()}
	defer share.leave()

	r := httptest.NewRequestWithContext(ended, http.MethodPost, "/exec/x/start", strings.NewReader(`{"Tty":true}`))
	if err := share.admit(&route{}, r); err != nil {
		t.Errorf("it has waited for room: %v", err)
	}
	if !share.room.bytes.TryAcquire(maxBodies) {
		t.Error("two large deploys do not fit beside it")
	}
}

// A viewer's exec must not be able to hold up the requests of others.
func TestStreamGivesBackItsRoom(t *testing.T) {
	s, _ := start(t, Config{Node: managerNode(newFakeCluster(t))})
	isFree := func() bool {
		if !s.bodies.decoded.TryAcquire(maxDecoded) {
			return false
		}
		s.bodies.decoded.Release(maxDecoded)
		return true
	}

	var before, after bool
	stream := func(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
		before = isFree()
		w.WriteHeader(http.StatusOK)
		after = isFree()
		return nil
	}
	r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(emptyMounts(20_000)))
	s.serve(httptest.NewRecorder(), r, "", unlisted("engine", stream), map[string]string{})

	if before || !after {
		t.Errorf("the room is free before the answer: %t, and during it: %t; want false and true", before, after)
	}
}
