package executor

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/system"

	"github.com/meshswarm/meshswarm/state"
)

// TestLogLimit creates two containers on each kind of engine, and compares the log options of all requests.
func TestLogLimit(t *testing.T) {
	const none, limit = "{ map[]}", "{json-file map[max-file:3 max-size:10m]}"
	const file = "{k8s-file map[]}"
	docker := Engine{LoggingDriver: "json-file"}
	journald := Engine{LoggingDriver: "journald"}
	podman := Engine{Podman: true}
	for name, tt := range map[string]struct {
		info     Engine
		hasLimit bool // by the engine's configuration
		asked    container.LogConfig
		oneOff   bool
		want     []string
	}{
		"Docker":                  {info: docker, want: []string{none, limit, limit}},
		"Docker has a limit":      {info: docker, hasLimit: true, want: []string{none, none}},
		"Docker has another log":  {info: journald, want: []string{none, none}},
		"a command's output":      {info: journald, oneOff: true, want: []string{limit, limit}},
		"Podman has a limit":      {info: podman, hasLimit: true, want: []string{file, file}},
		"the service wants files": {info: journald, asked: logOf("json-file"), want: []string{limit, limit}},
		"Podman": {info: podman,
			want: []string{"{k8s-file map[max-size:10m]}", "{k8s-file map[max-size:10m]}"}},
		"the service wants Podman's journal": {info: podman, asked: logOf("journald"),
			want: []string{"{journald map[]}", "{journald map[]}"}},
		"built-in": {info: Engine{Info: system.Info{ID: BuiltinID, LoggingDriver: "json-file"}},
			want: []string{limit, limit}},
		"the service has a limit": {info: docker, asked: logOf("", "max-size", "1g"),
			want: []string{"{ map[max-size:1g]}", "{ map[max-size:1g]}"}},
		"the service has another log": {info: docker, asked: logOf("none"),
			want: []string{"{none map[]}", "{none map[]}"}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			size := map[bool][2]string{true: {"5m", ""}, false: {"", "#"}}[tt.hasLimit]
			conf := filepath.Join(t.TempDir(), "containers.conf")
			if err := os.WriteFile(conf, []byte("[containers]\n"+size[1]+"log_size_max = 5000\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Setenv("CONTAINERS_CONF", conf)
			api := podmanAPI(t, map[string]http.HandlerFunc{
				"POST containers/create": func(w http.ResponseWriter, r *http.Request) {
					var req container.CreateRequest
					_ = json.NewDecoder(r.Body).Decode(&req)
					got = append(got, fmt.Sprint(req.HostConfig.LogConfig))
					fmt.Fprint(w, `{"Id":"c"}`)
				},
				"GET containers/c/json": func(w http.ResponseWriter, _ *http.Request) {
					fmt.Fprintf(w, `{"HostConfig":{"LogConfig":{"Type":"json-file","Config":{"max-size":%q}}}}`,
						size[0])
				},
			})
			c := assemble(Config{Client: api}).controller(state.AssignedTask{Task: state.Task{OneOff: tt.oneOff}})
			for range 2 {
				host := &container.HostConfig{LogConfig: tt.asked}
				if _, err := c.createWithLogLimit(t.Context(), &container.Config{}, host, tt.info); err != nil {
					t.Fatal(err)
				}
			}
			if fmt.Sprint(got) != fmt.Sprint(tt.want) {
				t.Errorf("got %v, want %v", got, tt.want)
			}
		})
	}
}

func logOf(driver string, option ...string) container.LogConfig {
	c := container.LogConfig{Type: driver}
	if len(option) == 2 {
		c.Config = map[string]string{option[0]: option[1]}
	}
	return c
}
