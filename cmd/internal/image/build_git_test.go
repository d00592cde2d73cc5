package image

import (
	"archive/tar"
	"fmt"
	"io"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestGitURLs(t *testing.T) {
	skiptest.Program(t, "git", "git")
	for from, want := range map[string]string{
		"https://git.invalid/a.git":              "{https://git.invalid/a.git HEAD . }",
		"https://git.invalid/a.git#v1:/b/c/":     "{https://git.invalid/a.git v1 b/c }",
		"https://me:p%2F@git.invalid/a.git#:b":   "{https://git.invalid/a.git HEAD b https://me:p%2F@git.invalid}",
		"git@git.invalid:a/b#feature/c":          "{git@git.invalid:a/b feature/c . }",
		"ssh://me@git.invalid:2222/a":            "{ssh://me@git.invalid:2222/a HEAD . }",
		"git://git.invalid/a":                    "{git://git.invalid/a HEAD . }",
		"github.com/a/b#main":                    "{https://github.com/a/b.git main . }",
		"https://sesame@git.invalid/a.tgz":       "https://git.invalid/a.tgz is not a Git repository",
		"https://me:sesame/x@git.invalid/a.git":  "https://git.invalid/a.git is not a valid URL",
		"https://me:sesame#x@git.invalid/a.git":  "https://git.invalid/a.git is not a valid URL",
		"https://git.invalid:8443/a.git#-a@1":    "https://git.invalid:8443/a.git#-a@1: write a branch",
		"https://git.invalid/a.git#main:b/../..": "write a directory inside",
		"ssh://-v/a.git":                         "is not a Git repository",
		"file:///a.git":                          "is not a Git repository",
		"--option=://a.git":                      "is not a valid URL",
	} {
		g, err := newGitContext(from)
		got := fmt.Sprint(g)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || strings.Contains(got, "sesame") {
			t.Errorf("%s: %s, want %s", from, got, want)
		}
	}
}

func TestGitIsMissing(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	_, err := NewBuild(&compose.Build{Context: "git@git.invalid:a"}, builtin)
	if err == nil || !strings.Contains(err.Error(), "needs git on this machine") {
		t.Errorf("got %v", err)
	}
}

// gitServer serves app.git and its submodule to the login me:sesame. It returns its address and the first commit.
func gitServer(t *testing.T) (addr, first string) {
	program, root := skiptest.Program(t, "git", "git"), t.TempDir()
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	t.Setenv("GIT_CONFIG_GLOBAL", filepath.Join(directory(t, "config=[user]\nname=a\nemail=a@b.invalid"), "config"))
	git := func(dir, line string) string {
		out, err := exec.Command(program, append([]string{"-C", dir}, strings.Fields(line)...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("git %s: %v: %s", line, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	outside := directory(t, "Dockerfile=FROM outside")
	lib, app := directory(t, "code=1"), directory(t, "Dockerfile=FROM a", "web/Dockerfile=FROM web", "web/page=old",
		"out>"+outside, "linked/Dockerfile>"+outside+"/Dockerfile")
	for _, dir := range []string{lib, app} {
		git(dir, "init -b main")
		git(dir, "add .")
		git(dir, "commit -m first")
	}
	first = git(app, "rev-parse HEAD")
	git(app, "tag -a -m v1 v1")
	git(root, "clone --bare "+lib+" lib.git")
	git(app, "mv web/page web/new")
	git(app, "remote add origin "+root+"/app.git")
	git(app, "-c protocol.file.allow=always submodule add ../lib.git web/lib")
	git(app, "commit -m second")
	git(root, "clone --bare "+app+" app.git")
	backend := &cgi.Handler{
		Path: program, Args: []string{"http-backend"},
		Env: []string{"GIT_PROJECT_ROOT=" + root, "GIT_HTTP_EXPORT_ALL=1"},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "me" || password != "sesame" {
			w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		backend.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), first
}

// listingNode answers a build with the names in its context.
func listingNode(t *testing.T) *client.Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var names []string
		archive := tar.NewReader(r.Body)
		for h, err := archive.Next(); err == nil; h, err = archive.Next() {
			names = append(names, h.Name)
		}
		_, _ = io.Copy(io.Discard, r.Body)
		fmt.Fprintf(w, `{"stream": "%s"} {"aux": {"ID": "sha256:1"}}`, names)
	}))
	t.Cleanup(server.Close)
	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	return node
}

func TestGitContexts(t *testing.T) {
	addr, first := gitServer(t)
	node, app, temp := listingNode(t), "http://me:sesame@"+addr+"/app.git", t.TempDir()
	const old = "[Dockerfile Dockerfile page]"
	for _, c := range []struct {
		name  string
		build compose.Build
		want  string
	}{
		{"the default branch", compose.Build{Context: app},
			"[Dockerfile .gitmodules Dockerfile linked/ linked/Dockerfile out web/ web/Dockerfile web/lib/"},
		{"a branch with a submodule", compose.Build{Context: app + "#main:web"}, "Dockerfile lib/ lib/code new]"},
		{"a tag", compose.Build{Context: app + "#v1:web"}, old},
		{"a commit", compose.Build{Context: app + "#" + first + ":web"}, old},
		{"a Dockerfile above", compose.Build{Context: app + "#v1:web", Dockerfile: "../Dockerfile"}, old},
		{"an additional context", compose.Build{Inline: "FROM a", Contexts: map[string]string{"a": app + "#v1:web"}},
			"[Dockerfile ./ Dockerfile page]"},
		{"no such branch", compose.Build{Context: app + "#none"}, "/app.git#none: git fetch: "},
		{"a wrong token", compose.Build{Context: "http://sesame@" + addr + "/app.git"}, "git fetch: "},
		{"a directory outside", compose.Build{Context: app + "#v1:out"}, "out is not a directory inside"},
		{"a Dockerfile outside", compose.Build{Context: app + "#v1:linked"}, "Dockerfile is not a file inside"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("TMPDIR", temp)
			t.Setenv("DOCKER_CONFIG", temp)
			t.Setenv("GIT_DIR", filepath.Join(temp, "repository-of-a-hook"))
			b, err := NewBuild(&c.build, builtin)
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			_, err = b.Run(t.Context(), &command.Program{Out: &out, Err: &out}, node, false)
			if got := fmt.Sprint(&out, err); !strings.Contains(got, c.want) || strings.Contains(got, "sesame") {
				t.Errorf("got %s, want %s", got, c.want)
			}
			if left, _ := os.ReadDir(temp); len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}
