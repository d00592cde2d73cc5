// Package nodetest is a node for tests of commands: it answers from files, and records the requests.
package nodetest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/docker/docker/api/types/registry"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// Node serves a node's socket. It answers "GET /services/web" with the file GET/services/web.json of its directory, and
// exactly the third such request with GET/services/web.3.json if there is one. A file may start with a line "HTTP 404".
// It records all requests but pings, and stops when it is told to go down. Its swarm is at state.Level, unless a file
// answers for api.RouteIndex: that answer has no level, like that of a swarm that is too old.
type Node struct {
	Dir    string
	server *http.Server

	mu       sync.Mutex
	times    map[string]int
	recorded bytes.Buffer
}

// New returns a node that does not listen. The caller serves it as an http.Handler.
func New(dir string) *Node { return &Node{Dir: dir, times: map[string]int{}} }

// Start returns a node that listens at a socket.
func Start(socket, dir string) (*Node, error) {
	l, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	n := New(dir)
	n.server = &http.Server{Handler: n}
	go n.server.Serve(l)
	return n, nil
}

// Stop closes the socket of a node from Start.
func (n *Node) Stop() { n.server.Close() }

// Take returns the recorded requests and clears them.
func (n *Node) Take() []byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	out := bytes.Clone(n.recorded.Bytes())
	n.recorded.Reset()
	return out
}

// VersionPrefix matches the API version at the start of a path.
var VersionPrefix = regexp.MustCompile(`^/v1\.\d+`)

func (n *Node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Api-Version", "1.51")
	path := VersionPrefix.ReplaceAllString(r.URL.Path, "")
	if path == "/_ping" {
		return
	}
	body, _ := io.ReadAll(r.Body)
	key := r.Method + path
	n.mu.Lock()
	n.times[key]++
	times := n.times[key]
	n.record(r, path, body)
	n.mu.Unlock()

	if key == "POST/meshswarm/down" {
		w.WriteHeader(http.StatusNoContent)
		go n.server.Shutdown(context.Background())
		return
	}
	base := filepath.Join(n.Dir, r.Method, filepath.FromSlash(path))
	answer, err := os.ReadFile(fmt.Sprintf("%s.%d.json", base, times))
	if err != nil {
		answer, err = os.ReadFile(base + ".json")
	}
	if err != nil && path == api.RouteIndex.Path {
		w.Header().Set(api.LevelHeader, strconv.Itoa(state.Level))
		w.WriteHeader(http.StatusNoContent)
		return
	}
	if err != nil {
		w.WriteHeader(http.StatusNotFound)
		json.NewEncoder(w).Encode(map[string]string{"message": "the script has no answer for " + r.Method + " " + path})
		return
	}
	text := string(answer)
	status := http.StatusOK
	if first, rest, ok := strings.Cut(text, "\n"); ok && strings.HasPrefix(first, "HTTP ") {
		fmt.Sscanf(first, "HTTP %d", &status)
		text = rest
	}
	w.Header().Set("Content-Type", "application/json")
	if strings.HasSuffix(r.URL.Path, "/export") {
		w.Header().Set(http.TrailerPrefix+api.ResultTrailer, api.ResultOK)
	}
	w.WriteHeader(status)
	io.WriteString(w, text)
}

// record formats a request as readable text: method, path, query, indented JSON.
func (n *Node) record(r *http.Request, path string, body []byte) {
	fmt.Fprintf(&n.recorded, "%s %s", r.Method, path)
	if r.URL.RawQuery != "" {
		query, _ := url.QueryUnescape(r.URL.RawQuery)
		fmt.Fprintf(&n.recorded, "?%s", query)
	}
	fmt.Fprintln(&n.recorded)
	if login, err := registry.DecodeAuthConfig(r.Header.Get(registry.AuthHeader)); err == nil && login.Username != "" {
		fmt.Fprintf(&n.recorded, "login of %s at %s\n", login.Username, login.ServerAddress)
	}
	if len(bytes.TrimSpace(body)) > 0 {
		json.Indent(&n.recorded, bytes.TrimSpace(body), "", "  ")
		fmt.Fprintln(&n.recorded)
	}
}
