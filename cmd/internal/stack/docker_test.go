package stack

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/projectfiles"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

// TestAsDocker: the unmodified docker command and meshswarm deploy create the same services from all files of the
// corpus that docker accepts. Both talk to a paperSwarm, which records their requests. A first line "# docker: REASON"
// marks files that docker accepts and that have another meaning here, or are refused.
func TestAsDocker(t *testing.T) {
	docker := skiptest.Program(t, "docker", "docker.io")
	files, err := filepath.Glob("../../compose/testdata/corpus/*.yaml")
	if err != nil || len(files) < 40 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	for _, k := range []string{"HOME", "DOCKER_CONFIG"} {
		t.Setenv(k, t.TempDir())
	}
	t.Setenv("FROM_SHELL", "yes")
	both := 0
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".yaml")
		t.Run(name, func(t *testing.T) {
			args, why := corpusArgs(t, file)
			theirs := newPaperSwarm(t)
			cmd := exec.Command(docker, append([]string{"--host", theirs.host, "stack", "deploy"}, args...)...)
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Logf("docker does not take it, so there is nothing to compare: %s", out)
				return
			}
			both++
			ours := newPaperSwarm(t)
			var said bytes.Buffer
			p := &command.Program{In: strings.NewReader(""), Out: &said, Err: &said, Commands: stackCommands}
			t.Setenv(command.HostEnv, ours.host)
			if err := p.Run(t.Context(), append([]string{"meshswarm", "deploy"}, args...)); err != nil {
				if why == "" {
					t.Errorf("docker takes it, and meshswarm does not: %v\n%s", err, said.Bytes())
				}
				return
			}
			for _, s := range ours.services { // docker gives a service no defaults, aliases or devices
				labels, _ := s.(map[string]any)["Labels"].(map[string]any)
				for _, d := range stackdefaults.OfServices {
					key, _, _ := strings.Cut(d.Label(), "=")
					delete(labels, key)
				}
				delete(labels, state.LabelAliases)
				delete(labels, state.LabelMayFinish)
				delete(labels, devices.Label)
				delete(labels, devices.ProblemsLabel)
			}
			diff := cmp.Diff(theirs.services, ours.services) + cmp.Diff(theirs.networks, ours.networks)
			switch {
			case diff != "" && why == "":
				t.Errorf("the services or networks differ (-docker +meshswarm):\n%s", diff)
			case diff == "" && why != "":
				t.Errorf("the services and networks are the same, although %s", why)
			}
			if why == "" {
				checkPrinted(t, docker, args, ours.services)
			}
		})
	}
	if both < 6 { // older docker commands need a version in the file
		t.Errorf("docker takes only %d files of %d: is the paper swarm wrong?", both, len(files))
	}
}

// corpusArgs are the arguments for a file of the corpus, from its first lines, and the reason why docker handles it
// differently. It sets the file's variables for the test.
func corpusArgs(t *testing.T, file string) (args []string, other string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	args = []string{"-c", file}
	for line := range strings.Lines(string(text)) {
		key, value, ok := strings.Cut(strings.TrimPrefix(line, "# "), ":")
		if !strings.HasPrefix(line, "# ") || !ok {
			break
		}
		if key == "docker" {
			other = strings.TrimSpace(value)
		}
		for word := range strings.FieldsSeq(value) {
			switch key {
			case "files":
				args = append(args, "-c", filepath.Join(filepath.Dir(file), word))
			case "env":
				k, v, _ := strings.Cut(word, "=")
				t.Setenv(k, v)
			}
		}
	}
	return append(args, "shop"), other
}

// paperSwarm accepts the requests of a stack deploy, and records them as plain values. The external objects of the
// corpus exist in it.
type paperSwarm struct {
	host string

	mu                 sync.Mutex
	services, networks map[string]any
	secrets, configs   []string
	created            []swarm.Service
}

func newPaperSwarm(t *testing.T) *paperSwarm {
	t.Helper()
	dir, err := os.MkdirTemp("", "ms") // short, because a socket's path must be
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", filepath.Join(dir, "s"))
	if err != nil {
		t.Fatal(err)
	}
	s := &paperSwarm{host: "unix://" + filepath.Join(dir, "s"), services: map[string]any{}, networks: map[string]any{},
		secrets: []string{"theirs"}}
	server := &http.Server{Handler: s}
	go server.Serve(l)
	t.Cleanup(func() {
		server.Close()
		os.RemoveAll(dir)
	})
	return s
}

// ServeHTTP implements http.Handler.
func (s *paperSwarm) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.Header().Set("Api-Version", "1.51")
	w.Header().Set("Content-Type", "application/json")
	answer := func(v any) { json.NewEncoder(w).Encode(v) }
	created := func(id string) {
		w.WriteHeader(http.StatusCreated)
		answer(map[string]string{"ID": id, "Id": id})
	}
	path := nodetest.VersionPrefix.ReplaceAllString(r.URL.Path, "")
	f, _ := filters.FromJSON(r.URL.Query().Get("filters"))
	var body struct{ Name string }
	text, _ := io.ReadAll(r.Body)
	json.Unmarshal(text, &body)
	switch r.Method + path {
	case "HEAD/_ping", "GET/_ping":
	case "GET/info":
		answer(map[string]any{"Swarm": map[string]any{"ControlAvailable": true}})
	case "GET/networks":
		list := []network.Summary{}
		if f.Contains("scope") {
			list = append(list, network.Summary{Name: "legacy", ID: "n1", Scope: "swarm"},
				network.Summary{Name: "company", ID: "n2", Scope: "swarm"})
		}
		answer(list)
	case "GET/networks/legacy", "GET/networks/company":
		answer(network.Summary{Name: path, Scope: "swarm"})
	case "POST/networks/create":
		s.networks[body.Name] = plainJSON(text)
		created("n")
	case "GET/secrets":
		list := []swarm.Secret{}
		for _, name := range s.secrets {
			list = append(list, swarm.Secret{ID: "id-" + name,
				Spec: swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}}})
		}
		answer(list)
	case "GET/configs":
		list := []swarm.Config{}
		for _, name := range s.configs {
			list = append(list, swarm.Config{ID: "id-" + name,
				Spec: swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}}})
		}
		answer(list)
	case "POST/secrets/create":
		s.secrets = append(s.secrets, body.Name)
		created("id-" + body.Name)
	case "POST/configs/create":
		s.configs = append(s.configs, body.Name)
		created("id-" + body.Name)
	case "GET/volumes":
		list := volume.ListResponse{}
		for _, name := range []string{"theirs", "shop_byhand"} {
			list.Volumes = append(list.Volumes,
				&volume.Volume{Name: name, ClusterVolume: &volume.ClusterVolume{ID: "id-" + name}})
		}
		answer(list)
	case "POST/volumes/create":
		created("id-" + body.Name)
	case "GET/services":
		answer(append([]swarm.Service{}, s.created...))
	case "POST/services/create":
		s.services[body.Name] = plainJSON(text)
		made := swarm.Service{ID: "id-" + body.Name}
		json.Unmarshal(text, &made.Spec)
		made.Spec.Mode = swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(0))}}
		s.created = append(s.created, made) // without replicas, it keeps no other service waiting
		created("id-" + body.Name)
	case "GET" + api.RouteIndex.Path:
		w.Header().Set(api.LevelHeader, strconv.Itoa(state.Level))
	case "GET/meshswarm/stacks/shop/history":
		answer([]state.Deploy{})
	case "GET/meshswarm/volumes":
		var list api.VolumeList
		for _, name := range []string{"theirs", "their-data", "films"} {
			var v api.SwarmVolume
			v.Name = name
			list.Volumes = append(list.Volumes, v)
		}
		answer(list)
	case "POST/meshswarm/dry-run":
		answer(api.DryRunResponse{Seen: "1"})
	case "GET/meshswarm/stats", "POST/meshswarm/stacks/shop/rotated":
		answer(struct{}{})
	case "POST/meshswarm/stacks/shop/submit":
		var request api.DeployRequest
		json.Unmarshal(text, &request)
		for _, one := range request.Services {
			s.services[one.Spec.Name] = plainJSON([]byte(jsonOf(one.Spec)))
		}
		answer(api.DeployProgress{Number: 1, Phase: state.PhaseEnded, Applied: true, Outcome: state.DeploySucceeded})
	case "GET/tasks":
		answer([]swarm.Task{})
	case "GET/nodes":
		answer([]swarm.Node{})
	default:
		if name, ok := strings.CutPrefix(path, "/services/"); ok && r.Method == http.MethodGet &&
			s.services[name] != nil {
			answer(map[string]any{"ID": name, "Spec": s.services[name]})
			return
		}
		w.WriteHeader(http.StatusNotFound)
		answer(map[string]string{"message": "no such thing: " + path})
	}
}

// plainJSON is a document without empty values, because docker commands of different versions send those differently,
// and without what docker does not support: addresses of published ports, and the digests and the creation of bind
// mounts' sources.
func plainJSON(text []byte) any {
	var v any
	json.Unmarshal(text, &v)
	return prune(v)
}

func prune(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for k, one := range v {
			v[k] = prune(one)
			isOurs := strings.HasPrefix(k, state.LabelPublish) || k == projectfiles.LabelBoundFiles ||
				k == state.LabelProjectBinds || k == "CreateMountpoint"
			if empty(v[k]) || isOurs {
				delete(v, k)
			}
		}
	case []any:
		for i := range v {
			v[i] = prune(v[i])
		}
	}
	return v
}

// empty reports whether a value that has been pruned means the same as a missing one.
func empty(v any) bool {
	return slices.Contains([]string{"null", `""`, "false", "[]", "{}", ""}, jsonOf(v))
}
