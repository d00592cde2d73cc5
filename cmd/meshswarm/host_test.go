package main

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/context/store"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// runCommandLine runs a command line in this process, and returns its output with the error's message.
func runCommandLine(t *testing.T, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	p := &command.Program{Out: &out, Err: &out, Commands: commands(nil)}
	if err := p.Run(t.Context(), append([]string{"meshswarm"}, args...)); err != nil {
		out.WriteString(p.DescribeError(err))
	}
	return out.String()
}

func wantOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	if got := runCommandLine(t, args...); !strings.Contains(got, want) {
		t.Errorf("%s:\n%s\nwant %q", strings.Join(args, " "), got, want)
	}
}

// oneConfig is a node with a config of a name, or one that answers everything with a status.
func oneConfig(name string, status int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Api-Version", "1.47")
		w.WriteHeader(status)
		if status == http.StatusOK {
			fmt.Fprintf(w, `[{"ID":"c1","Spec":{"Name":%q}}]`, name)
		} else {
			fmt.Fprintf(w, `{"message":%q}`, name)
		}
	})
}

// accessFileFor serves each handler like a manager, and returns a file for them. nil is a manager that is down.
func accessFileFor(t *testing.T, managers ...http.Handler) string {
	t.Helper()
	return newAccessFile(t, func(secure *tls.Config) (addrs []string) {
		for _, h := range managers {
			addr := "127.0.0.1:0" // no program can listen there
			if h != nil {
				server := httptest.NewUnstartedServer(h)
				server.TLS = secure
				server.StartTLS()
				t.Cleanup(server.Close)
				addr = server.Listener.Addr().String()
			}
			addrs = append(addrs, addr)
		}
		return addrs
	})
}

// newAccessFile returns a file for the managers that serve starts with their configuration for TLS.
func newAccessFile(t *testing.T, serve func(*tls.Config) (addrs []string)) string {
	t.Helper()
	now := time.Now()
	ca, caKey, _ := access.NewAuthority(now)
	authority, err := access.ParseAuthority(ca, caKey)
	if err != nil {
		t.Fatal(err)
	}

	key, csr, _ := access.NewKey()
	cert, _, _ := authority.Sign(csr, "ada", now, now.Add(time.Hour))
	f := access.File{Name: "ada", CA: ca, Cert: cert, Key: key}
	secure, _ := authority.ServerTLS([]string{"127.0.0.1"}, now)
	for i, addr := range serve(secure) {
		f.Managers = append(f.Managers, access.Manager{Name: fmt.Sprint("node", i+1), Addr: addr})
	}

	text, err := f.Encode()
	path := filepath.Join(t.TempDir(), "ada.access")
	if err != nil || os.WriteFile(path, text, 0o600) != nil {
		t.Fatal("no file", err)
	}
	return path
}

// ownContexts gives the test a directory for docker contexts.
func ownContexts(t *testing.T) {
	before := config.Dir()
	config.SetDir(t.TempDir())
	t.Cleanup(func() { config.SetDir(before) })
	t.Setenv(command.HostEnv, "")
}

// TestHostFile: a command goes past managers that are down, hang, or have no leader.
func TestHostFile(t *testing.T) {
	hangs := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	file := accessFileFor(t, nil, hangs, oneConfig("no leader", 503), oneConfig("fourth", 200))
	wantOutput(t, "fourth", "--host", file, "config", "ls")
	if all, err := (&command.Program{Host: file}).Managers(); err != nil || len(all) != 4 {
		t.Errorf("%d managers, %v", len(all), err)
	}
	wantOutput(t, "nothing listens at 127.0.0.1:0: the manager is down, or nobody has access any more\n"+
		"Error response from daemon: removed", "--host", accessFileFor(t, nil, oneConfig("removed", 403)), "ps")
	wantOutput(t, "not a file that `meshswarm access add` has written", "--host", "host_test.go", "config", "ls")
	wantOutput(t, "there is no such file", "--host", "none.access", "config", "ls")
}

// TestContexts: --context takes any context. That of the environment counts only if it is from an access file, and the
// current one never.
func TestContexts(t *testing.T) {
	ownContexts(t)
	file := accessFileFor(t, oneConfig("first", 200), oneConfig("second", 200))
	wantOutput(t, "ada-node1\nada-node2\n", "access", "import", file)
	wantOutput(t, "second", "--context", "ada-node2", "config", "ls")
	wantOutput(t, `there is no docker context "none"`, "-c", "none", "config", "ls")
	wantOutput(t, "use one of them", "-c", "ada-node1", "-H", file, "config", "ls")

	err := command.ContextStore().CreateOrUpdate(store.Metadata{Name: "own-node1", Metadata: map[string]any{},
		Endpoints: map[string]any{"docker": access.ContextEndpoint{Host: "unix:///there/engine.sock"}}})
	current, _ := json.Marshal(map[string]string{"currentContext": "ada-node1"})
	if err != nil || os.WriteFile(filepath.Join(config.Dir(), "config.json"), current, 0o600) != nil {
		t.Fatal("no context", err)
	}
	wantOutput(t, "choose other names with --name", "access", "import", "--name", "own", file)
	if got := (&command.Program{Context: "own-node1"}).Address(); got != "unix:///there/engine.sock" {
		t.Errorf("--context: %s", got)
	}
	for _, name := range []string{"", "own-node1", "none", "default"} {
		t.Setenv(command.ContextEnv, name)
		if got := new(command.Program).Address(); got != "unix://"+command.AccountSocket() {
			t.Errorf("%s=%s: %s", command.ContextEnv, name, got)
		}
	}
	t.Setenv(command.ContextEnv, "ada-node2")
	wantOutput(t, "second", "config", "ls")
	t.Setenv(command.HostEnv, "/there/node.sock")
	if got := new(command.Program).Address(); got != "unix:///there/node.sock" {
		t.Errorf("with %s: %s", command.HostEnv, got)
	}
}

// fakeSSH runs the remote command here, after a greeting like that of a login script.
const fakeSSH = `#!/bin/sh
case "$*" in
*"-- away "*) echo "ssh: connect to host away: No route to host" >&2; exit 255 ;;
*"-- old "*) exit 125 ;;
esac
echo "$*" >"$HOME/arguments"
for command; do :; done
echo welcome
exec sh -c "$command"
`

func TestHostSSH(t *testing.T) {
	dir, err := os.MkdirTemp("", "ms") // a socket's path is short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte(fakeSSH), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("HOME", dir)
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	socket := filepath.Join(dir, "it's $a socket")
	server := httptest.NewUnstartedServer(oneConfig("far", 200))
	server.Listener.Close()
	if server.Listener, err = net.Listen("unix", socket); err != nil {
		t.Fatal(err)
	}
	server.Start()
	defer server.Close()

	wantOutput(t, "far", "--host", "ssh://ada@machine:2222"+socket, "config", "ls")
	if args, _ := os.ReadFile(filepath.Join(dir, "arguments")); !strings.Contains(string(args), "-l ada -p 2222 ") {
		t.Errorf("arguments: %s", args)
	}
	wantOutput(t, "no meshswarm node answers at unix://"+dir+"/none there", "-H", "ssh://machine"+dir+"/none", "ps")
	wantOutput(t, "reach the node at ssh://away: ssh: connect to host away: No route", "-H", "ssh://away", "ps")
	wantOutput(t, "too old for ssh", "-H", "ssh://old", "ps")
	for _, host := range []string{"ada:password@machine", "-oProxyCommand=x", "-F@machine", "$(x)@machine", "a;b"} {
		wantOutput(t, "write the host as ssh://user@machine", "-H", "ssh://"+host, "ps")
	}
}

// TestAccessAddRefused: bad input asks the node nothing, and a refusal leaves no file.
func TestAccessAddRefused(t *testing.T) {
	file := accessFileFor(t, oneConfig("refused", 409))
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{
		"bob":                            "--role viewer or --role admin",
		"bob --role boss":                `invalid role "boss"`,
		"../bob --role admin":            "invalid name",
		"bob --role admin --port 70000":  "from 1 to 65535",
		"bob --role admin --addr a:http": "from 1 to 65535",
		"bob --role admin --expiry 0s":   "from a minute to ten years",
		"bob --role admin -o " + file:    "exists: remove it",
		"bob --role admin":               "refused",
	} {
		wantOutput(t, want, append([]string{"-H", file, "access", "add"}, strings.Fields(args)...)...)
	}
	if left, _ := os.ReadDir("."); len(left) > 0 {
		t.Errorf("files are left: %v", left)
	}
}
