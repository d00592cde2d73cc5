package apiserver

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/versions"
)

// docker29 is an engine that refuses versions before oldest, and answers with the request unless it knows the path.
// It counts its networks, of which those of the driver "far" have global scope.
func docker29(oldest string, networks *atomic.Int32) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.56")
		w.Header().Set("Content-Type", "application/json")
		version, path := splitVersion(r.URL.Path)
		if version != "" && versions.LessThan(version, oldest) {
			http.Error(w, `{"message":"client version `+version+` is too old"}`, http.StatusBadRequest)
			return
		}
		const images = `[{"RepoTags":[],"RepoDigests":[],"Size":7},{"RepoTags":["a:1"],"Size":8}]`
		body, _ := io.ReadAll(r.Body)
		query, _ := url.QueryUnescape(r.URL.RawQuery)
		answer := map[string]string{
			"/version":         `{"Version":"29.0.0","MinAPIVersion":"` + oldest + `"}`,
			"/info":            `{"ServerVersion":"29.0.0"}`,
			"/containers/json": `[{"Id":"c1"}]`,
			"/events":          `{"Action":"start"}`,
			"/images/json":     images,
			"/images/a/b/json": `{"Size":7}`,
			"/system/df":       `{"Images":` + images + `}`,
			"/networks/far":    `{"Id":"far","Scope":"global"}`,
			"/networks/near":   `{"Id":"near","Scope":"local"}`,
		}[path]
		switch {
		case path == "/networks/create":
			networks.Add(1)
			w.WriteHeader(http.StatusCreated)
			answer = `{"Id":"near"}`
			if strings.Contains(string(body), "far") {
				answer = `{"Id":"far"}`
			}
		case r.Method == http.MethodDelete:
			networks.Add(-1)
		case strings.HasSuffix(path, "/logs"):
			w.Header().Set("Content-Type", types.MediaTypeMultiplexedStream)
		case answer == "" || query != "":
			answer = fmt.Sprintf(`[{"asked":%q}]`, strings.ReplaceAll(version+" "+query+string(body), `"`, ""))
		}
		_, _ = io.WriteString(w, answer)
	}
}

func TestOldClients(t *testing.T) {
	const unnamed = `"RepoTags":["\u003cnone\u003e:\u003cnone\u003e"],"Size":7,"VirtualSize":7}`
	for _, tt := range []struct{ oldest, request, body, want string }{
		{"1.44", "GET /v1.24/containers/json", "", `"Id":"c1"`},
		{"1.44", "GET /v1.30/events", "", `"Action":"start"`},
		{"1.44", "GET /v1.43/info", "", `"ServerVersion":"29.0.0"`},
		{"1.44", "GET /v1.24/version", "", `"Version":"29.0.0"`},
		{"1.44", "POST /v1.24/containers/c1/stop", "", `"1.44 "`},
		{"1.40", "POST /v1.24/containers/c1/stop", "", `"1.40 "`},
		{"1.40", "POST /v1.41/containers/c1/stop", "", `"1.41 "`},
		{"1.44", "POST /v1.51/containers/c1/stop", "", `"1.51 "`},
		{"1.44", "GET /v1.41/images/json", "", unnamed},
		{"1.44", "GET /v1.41/images/json", "", `{"RepoTags":["a:1"],"Size":8,"VirtualSize":8}`},
		{"1.44", "GET /v1.43/images/json", "", `"RepoTags":[],"Size":7,"VirtualSize":7}`},
		{"1.44", "GET /v1.44/images/json", "", `"Size":7}`},
		{"1.44", "GET /v1.41/system/df", "", unnamed},
		{"1.44", "GET /v1.41/images/a/b/json", "", `"VirtualSize":7`},
		{"1.44", "GET /v1.24/images/json?filter=a", "", "filters={reference:{a:true}}"},
		{"1.44", "GET /v1.41/containers/c1/logs", "", types.MediaTypeRawStream},
		{"1.44", "GET /v1.42/containers/c1/logs", "", types.MediaTypeMultiplexedStream},
		{"1.44", "POST /v1.41/volumes/prune", "", `"1.44 filters={all:{true:true}}"`},
		{"1.44", "POST /v1.42/volumes/prune", "", `"1.44 "`},
		{"1.44", "POST /volumes/prune", "", `" "`},
		{"1.40", "POST /v1.39/containers/create", `{"HostConfig":{"DiskQuota":0}}`, "DiskQuota:0,IpcMode:shareable"},
		{"1.40", "POST /v1.39/containers/create", `{"HostConfig":{"IpcMode":"host"}}`, "{IpcMode:host}"},
		{"1.44", "POST /containers/create", `{"HostConfig":{"Umask":18}}`, " {HostConfig:{Umask:18}}"},
		{"1.44", "POST /v1.51/containers/create", `{"HostConfig":{"Umask":18}}`, `Umask\" is not supported`},
	} {
		t.Run(tt.oldest+" "+tt.request, func(t *testing.T) {
			engine := startEngine(t, docker29(tt.oldest, nil))
			s, _ := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: engine})
			method, path, _ := strings.Cut(tt.request, " ")
			code, h, text := raw(t, s.cfg.Socket, method, path, tt.body)
			text += h.Get("Content-Type")
			if !strings.Contains(text, tt.want) {
				t.Errorf("%d %s, want %s", code, text, tt.want)
			}
		})
	}
}

func TestGlobalDriverOfDocker29(t *testing.T) {
	var networks atomic.Int32
	_, c := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, docker29("1.44", &networks))})
	_, err := c.NetworkCreate(t.Context(), "a", network.CreateOptions{Driver: "far"})
	wantError(t, err, cerrdefs.IsNotImplemented, `"far" is not supported in swarm mode`)
	_, err = c.NetworkCreate(t.Context(), "b", network.CreateOptions{Driver: "near"})
	if err != nil || networks.Load() != 1 {
		t.Errorf("%d networks, want only the local one; %v", networks.Load(), err)
	}
}
