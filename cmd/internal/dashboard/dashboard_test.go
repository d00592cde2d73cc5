package dashboard

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"time"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/dashboard/server"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
)

// TestBrowserGetsNoToken: the link is in a private file, and in no argument.
func TestBrowserGetsNoToken(t *testing.T) {
	bin, dir := t.TempDir(), t.TempDir()
	script := "#!/bin/sh\necho \"$@\" >" + bin + "/args\n"
	if err := os.WriteFile(filepath.Join(bin, "xdg-open"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)
	const link = "http://127.0.0.1:1234/#token=SECRET"
	if err := openBrowser(dir, link); err != nil {
		t.Fatal(err)
	}
	var args []byte
	for deadline := time.Now().Add(time.Minute); len(args) == 0 && time.Now().Before(deadline); {
		time.Sleep(5 * time.Millisecond)
		args, _ = os.ReadFile(filepath.Join(bin, "args"))
	}
	path := strings.TrimSpace(string(args))
	info, err := os.Stat(path)
	if err != nil || strings.Contains(path, "SECRET") {
		t.Fatalf("the arguments are %q: %v", args, err)
	}
	if page, _ := os.ReadFile(path); info.Mode().Perm() != 0o600 || !bytes.Contains(page, []byte(link)) {
		t.Errorf("mode %v, content %s", info.Mode(), page)
	}
}

// emptyManager returns the client of a manager whose stacks have no history.
func emptyManager(t *testing.T) *client.Client {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"GET/info.json":                          {Data: []byte(`{"Swarm": {"ControlAvailable": true}}`)},
		"GET/meshswarm/stacks/shop/history.json": {Data: []byte("[]")},
		"GET/meshswarm/stacks/blog/history.json": {Data: []byte("[]")},
	})
	if err != nil {
		t.Fatal(err)
	}

	node, err := nodetest.Start(filepath.Join(dir, "s"), dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(node.Stop)

	manager, err := client.NewClientWithOpts(client.WithHost("unix://" + filepath.Join(dir, "s")))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { manager.Close() })
	return manager
}

func TestPageDeployIsSealed(t *testing.T) {
	t.Setenv("PRIVATE", "value")
	for file, want := range map[string]string{
		"services: {web: {image: '${PRIVATE:?not given}'}}":           "not given",
		"services: {web: {image: '${TYPED:?}', env_file: /dev/null}}": "local files cannot be read",
	} {
		var out bytes.Buffer
		err := new(pageCommands).Deploy(t.Context(), emptyManager(t),
			server.Deployment{Stack: "shop", Variables: "# a comment\nexport TYPED = \"x\""},
			server.Streams{In: strings.NewReader(file), Out: &out, Err: &out})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want one with %q", file, err, want)
		}
	}
}

func TestPageDeployNamesItsStack(t *testing.T) {
	manager := emptyManager(t)
	for typed, want := range map[string]string{"": "shop", "blog": "blog"} {
		var got string
		var out bytes.Buffer
		d := server.Deployment{Stack: typed, DryRun: true, OnLoaded: func(stack string) { got = stack }}
		file := strings.NewReader("{name: shop, services: {web: {image: web}}}")
		err := new(pageCommands).Deploy(t.Context(), manager, d, server.Streams{In: file, Out: &out, Err: &out})
		if got != want {
			t.Errorf("with the name %q: stack %q, want %q (%v)", typed, got, want, err)
		}
	}
}

// TestPageCommandsRunTogether: commands use the manager that they are given, whatever --host says, and several can
// run at once.
func TestPageCommandsRunTogether(t *testing.T) {
	dir := t.TempDir()
	node, err := nodetest.Start(filepath.Join(dir, "s"), dir)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Stop()
	manager, err := client.NewClientWithOpts(client.WithHost("unix://" + filepath.Join(dir, "s")))
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	p := &command.Program{Host: filepath.Join(dir, "nothing")}
	p.Commands = func(p *command.Program) []*cli.Command { return []*cli.Command{service.Command(p)} }
	commands := newPageCommands(p, []*client.Client{manager})
	var all sync.WaitGroup
	for _, name := range []string{"a", "b", "c", "--help"} {
		all.Go(func() {
			var out bytes.Buffer
			err := commands.Run(t.Context(), manager, []string{"service", "restart", "--", name},
				server.Streams{Out: &out, Err: &out})
			if err == nil || !strings.Contains(err.Error(), "no answer for GET /services/"+name) {
				t.Errorf("%s: %v\n%s", name, err, &out)
			}
		})
	}
	all.Wait()
}
