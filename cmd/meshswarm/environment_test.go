package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
	"github.com/meshswarm/meshswarm/cmd/internal/stack"
	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// variables are the environment variables that the program reads. honoured sets one and reports whether that has its
// effect. No connection is made but to a nodetest.Node.
var variables = []struct {
	name, purpose string
	honoured      func(t *testing.T) bool
}{
	{command.HostEnv, "where the node listens", func(t *testing.T) bool {
		t.Setenv("MESHSWARM_HOST", "/there/node.sock")
		return new(command.Program).Address() == "unix:///there/node.sock"
	}},
	{command.ContextEnv, "the node, if the context is from an access file", func(t *testing.T) bool {
		ownContexts(t)
		runCommandLine(t, "access", "import", accessFileFor(t, nil))
		t.Setenv("DOCKER_CONTEXT", "ada-node1")
		return new(command.Program).Address() == "tcp://127.0.0.1:0"
	}},
	{"DOCKER_HOST", "the engine", func(t *testing.T) bool {
		t.Setenv("DOCKER_HOST", "unix:///there/engine.sock")
		engine, err := config.EngineClient("")
		return err == nil && engine.DaemonHost() == "unix:///there/engine.sock"
	}},
	{"DOCKER_API_VERSION", "the version of its API that the engine is asked with", func(t *testing.T) bool {
		t.Setenv("DOCKER_API_VERSION", "1.45")
		engine, err := config.EngineClient("")
		return err == nil && engine.ClientVersion() == "1.45"
	}},
	{"DOCKER_CERT_PATH", "directory with the certificates for nodes and engines over TCP", func(t *testing.T) bool {
		t.Setenv("DOCKER_CERT_PATH", "/there")
		return looksFor("/there/cert.pem")
	}},
	{"DOCKER_TLS_VERIFY", "the other side of TCP needs a certificate of ca.pem, too", func(t *testing.T) bool {
		t.Setenv("DOCKER_CERT_PATH", "/there")
		t.Setenv("DOCKER_TLS_VERIFY", "1")
		return looksFor("/there/ca.pem")
	}},
	{"DOCKER_CONFIG", "directory with Docker's config.json: logins, formats of lists", func(t *testing.T) bool {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(logins), 0o600); err != nil {
			t.Fatal(err)
		}
		return logsIn(t, "DOCKER_CONFIG="+dir)
	}},
	{"DOCKER_AUTH_CONFIG", "logins, before those of config.json", func(t *testing.T) bool {
		return logsIn(t, "DOCKER_AUTH_CONFIG="+logins)
	}},
	{"HOME", "the account's directory, for what no other variable places", func(t *testing.T) bool {
		return strings.Contains(helpOf(t, "HOME=/there", "up"), `"/there/.local/share/meshswarm"`)
	}},
	{"XDG_DATA_HOME", "the node's data, of an account that is not root", func(t *testing.T) bool {
		return strings.Contains(helpOf(t, "XDG_DATA_HOME=/there", "up"), `"/there/meshswarm"`)
	}},
	{"XDG_RUNTIME_DIR", "the node's socket, of an account that is not root", func(t *testing.T) bool {
		return strings.Contains(helpOf(t, "XDG_RUNTIME_DIR=/there", "up"), `"/there/meshswarm/meshswarm.sock"`)
	}},
	{"XDG_STATE_HOME", "the lab's nodes", func(t *testing.T) bool {
		return strings.Contains(helpOf(t, "XDG_STATE_HOME=/there", "lab", "up"), `"/there/meshswarm/lab"`)
	}},
	{"COMPOSE_PROFILES", "profiles of Compose files to enable", func(t *testing.T) bool {
		t.Setenv("COMPOSE_PROFILES", "night")
		return slices.Contains(images(t), "owl:1")
	}},
	{"COMPOSE_PROJECT_NAME", "in Compose files: the stack's name", func(t *testing.T) bool {
		return slices.Contains(images(t), "shop/web:1")
	}},
	{"COMPOSE_FILE", "the Compose files, if none is named", func(t *testing.T) bool {
		t.Setenv("COMPOSE_FILE", "day.yaml:night.yaml")
		return len(imagesHere(t)) == 2
	}},
	{"COMPOSE_PATH_SEPARATOR", "what separates them", func(t *testing.T) bool {
		t.Setenv("COMPOSE_FILE", "day.yaml;night.yaml")
		t.Setenv("COMPOSE_PATH_SEPARATOR", ";")
		return len(imagesHere(t)) == 2
	}},
	{"COMPOSE_DISABLE_ENV_FILE", "the file .env is not read", func(t *testing.T) bool {
		t.Setenv("COMPOSE_FILE", "day.yaml")
		t.Setenv("COMPOSE_DISABLE_ENV_FILE", "1")
		return slices.Contains(imagesHere(t), "web:1")
	}},
	{"*", "in Compose files: its value", func(t *testing.T) bool {
		t.Setenv("TAG", "7")
		return slices.Contains(images(t), "shop/web:7")
	}},
}

// TestReleasedEnvironment: the variables that a released version reads still have their effect.
func TestReleasedEnvironment(t *testing.T) {
	today, tried := map[string]string{}, map[string]bool{}
	for _, v := range variables {
		tried[v.name] = true
		t.Run(v.name, func(t *testing.T) {
			for _, other := range variables { // whoever runs the tests may have set some
				t.Setenv(other.name, "")
			}
			if v.honoured(t) {
				today[v.name] = v.purpose
			}
		})
	}
	releasedtest.Check(t, "environment", today, func(string, string) bool { return true }) // the words may change
	for _, name := range releasedtest.Literals(t, "../..",
		regexp.MustCompile(`^(COMPOSE|DOCKER|MESHSWARM|XDG)_[A-Z_]*[A-Z]$`)) {
		onlyForTests := strings.HasPrefix(name, "MESHSWARM_TEST_") // tools/testrunner is no part of the program
		if !tried[name] && !onlyForTests {
			t.Errorf("the sources name the variable %s: add it to variables, so that the next release records it", name)
		}
	}
}

// looksFor reports whether the clients of nodes and engines fail for want of a file.
func looksFor(file string) bool {
	_, node := command.DialHost("tcp://127.0.0.1:1")
	_, engine := config.EngineClient("")
	return node != nil && strings.Contains(node.Error(), file) && engine != nil &&
		strings.Contains(engine.Error(), file)
}

const logins = `{"auths": {"reg.example": {"auth": "bWU6cGFzc3dvcmQ="}}}` // me:password

// logsIn reports whether a service gets the login for its image's registry.
func logsIn(t *testing.T, env string) bool {
	t.Helper()
	dir, err := os.MkdirTemp("", "ms") // a socket's path is short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	node, err := nodetest.Start(filepath.Join(dir, "s"), dir)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Stop()
	cmd := exec.Command("meshswarm", "--host", filepath.Join(dir, "s"),
		"service", "create", "--detach", "--with-registry-auth", "reg.example/web:1")
	cmd.Env = []string{"HOME=" + dir, env}
	_ = cmd.Run() // the node makes no service
	return strings.Contains(string(node.Take()), "login of me at reg.example")
}

// helpOf returns a command's help, with the defaults of an account that is not root.
func helpOf(t *testing.T, env string, words ...string) string {
	t.Helper()
	cmd := exec.Command("/proc/self/exe", append(words, "--help")...)
	cmd.Args[0], cmd.Env = "meshswarm", []string{env}
	if command.IsRoot() {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", words, err, out)
	}
	return string(out)
}

// images lists the images of a Compose file that is deployed.
func images(t *testing.T) []string {
	t.Helper()
	return imagesOf(t, stack.Options{Files: stack.StringList{"-"}}, `
name: shop
services:
  web: {image: "${COMPOSE_PROJECT_NAME}/web:${TAG:-1}"}
  guard: {image: "owl:1", profiles: [night]}
`)
}

// imagesHere lists the images that are deployed if no file is named, in a directory with two Compose files and a .env.
func imagesHere(t *testing.T) []string {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"day.yaml":   "name: shop\nservices: {web: {image: 'web:${TAG:-1}'}}\n",
		"night.yaml": "services: {guard: {image: 'owl:1'}}\n",
		".env":       "TAG=7\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return imagesOf(t, stack.Options{}, "")
}

func imagesOf(t *testing.T, o stack.Options, stdin string) (list []string) {
	t.Helper()
	stack, err := compose.Load(t.Context(), o.Source(&command.Program{In: strings.NewReader(stdin)}, ""))
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range stack.Services {
		list = append(list, s.Spec.TaskTemplate.ContainerSpec.Image)
	}
	return list
}
