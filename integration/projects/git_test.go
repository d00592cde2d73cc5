package projects

import (
	"net"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// gitServer is the directory whose repositories are served at the laptop's address.
type gitServer string

func newGitServer(t *testing.T, machines *lab.Machines) gitServer {
	t.Helper()
	dir := t.TempDir()
	backend := &cgi.Handler{
		Path: skiptest.Program(t, "git", "git"),
		Args: []string{"http-backend"},
		Env:  []string{"GIT_PROJECT_ROOT=" + dir, "GIT_HTTP_EXPORT_ALL=1"},
	}
	listener, err := lab.OpenSocket(machines, 0, func() (net.Listener, error) {
		return net.Listen("tcp", lab.LaptopAddr+":8418")
	})
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: backend}}
	server.Start()
	t.Cleanup(server.Close)
	return gitServer(dir)
}

// commit adds files, if there are any, to the branch main of a repository.
func (g gitServer) commit(t *testing.T, name string, files []txtar.File) {
	t.Helper()
	if len(files) == 0 {
		return
	}
	dir := filepath.Join(string(g), name+".git")
	writeFiles(t, dir, os.Getuid(), files)
	const script = `cd "$1"; git init -q -b main; git add .
		git -c user.name=Ada -c user.email=ada@example.com commit -q -m Release`
	out, err := lab.Command("sh", []string{"GIT_CONFIG_GLOBAL=/dev/null"}, "-ec", script, "sh", dir)
	if err != nil {
		t.Fatalf("commit to %s: %v\n%s", name, err, out)
	}
}
