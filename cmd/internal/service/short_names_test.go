package service

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

func TestShortNames(t *testing.T) {
	for name, c := range map[string]struct {
		dir, file string
		// below is the working directory inside the project.
		below        string
		deployedHere []string
		typed, want  string
	}{
		"named after the directory": {dir: "shop", file: "services: {}", typed: "db", want: "shop_db"},
		"named in the file":         {dir: "shop", file: "name: prod", typed: "db", want: "prod_db"},
		"with a slot":               {dir: "shop", file: "services: {}", typed: "web.2", want: "shop_web.2"},
		"from a subdirectory":       {dir: "app", below: "src", file: "name: prod", typed: "db", want: "prod_db"},
		"a full name wins":          {dir: "shop", file: "services: {}", typed: "cache", want: "cache"},
		"named by the deploy": {
			dir: "app", file: "services: {}", deployedHere: []string{"prod"}, typed: "db", want: "prod_db",
		},
		"a file with another name": {dir: "app", deployedHere: []string{"prod"}, typed: "db", want: "prod_db"},
		"deployed twice": {
			dir: "app", file: "services: {}", deployedHere: []string{"prod", "shop"}, typed: "db",
			want: "this project has several stacks with a service db: write prod_db or shop_db",
		},
		"not deployed": {
			dir: "blog", file: "services: {}", typed: "web",
			want: "this project has no deployed service web: for another stack's, write shop_web",
		},
		"a broken file": {
			dir: "blog", file: "services: [", typed: "web",
			want: "this project has no deployed service web: for another stack's, write shop_web",
		},
		"no project": {
			dir: "home", typed: "web", want: "note: there is no service web: this is shop_web\nshop_web",
		},
		"no project, and several stacks": {dir: "home", typed: "db", want: "db"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), c.dir)
			if err := os.MkdirAll(filepath.Join(dir, c.below), 0o700); err != nil {
				t.Fatal(err)
			}
			if c.file != "" {
				if err := os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(c.file), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			t.Chdir(filepath.Join(dir, c.below))

			var got strings.Builder
			names := Names{p: &command.Program{Err: &got}, node: nodeWithStacks(t, dir, c.deployedHere)}
			full, err := names.guessing().Full(t.Context(), c.typed)
			if err != nil {
				full = err.Error()
			}

			got.WriteString(full)
			if got.String() != c.want {
				t.Errorf("%s: got %q, want %q", c.typed, got.String(), c.want)
			}
		})
	}
}

func TestStackOfProject(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)

	for deployedHere, want := range map[string]string{"": "", "prod": "prod", "prod shop": ""} {
		names := Names{p: &command.Program{Err: io.Discard}, node: nodeWithStacks(t, dir, strings.Fields(deployedHere))}
		if got, err := names.Stack(t.Context()); got != want || err != nil {
			t.Errorf("with %q deployed from here: got %q and %v, want %q", deployedHere, got, err, want)
		}
	}
}

// nodeWithStacks returns a node with the stacks shop and prod, of which some were deployed from dir, and the service
// cache.
func nodeWithStacks(t *testing.T, dir string, deployed []string) *client.Client {
	t.Helper()
	prodDB := serviceOfShop("4", "db")
	prodDB.Spec.Name, prodDB.Spec.Labels[state.LabelStack] = "prod_db", "prod"
	services := []swarm.Service{
		serviceOfShop("1", "web"), serviceOfShop("2", "db"), serviceOfShop("3", "cache"), prodDB,
	}

	answers := map[string]any{
		"services":       services,
		"services/cache": swarm.Service{Spec: swarm.ServiceSpec{Name: "cache"}},
		"_ping":          nil,
		"prod/history":   nil,
		"shop/history":   []state.Deploy{{Origin: "elsewhere"}},
	}
	host, _ := os.Hostname()
	for _, stack := range deployed {
		answers[stack+"/history"] = []state.Deploy{{Origin: state.DeployOrigin(host, dir)}}
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for end, answer := range answers {
			if strings.HasSuffix(path.Clean(r.URL.Path), "/"+end) {
				_ = json.NewEncoder(w).Encode(answer) // then the client fails
				return
			}
		}
		http.NotFound(w, r)
	}))
	t.Cleanup(server.Close)

	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	return node
}
