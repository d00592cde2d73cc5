package runtimes

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

var applicationsOn = flag.String("applications-on", string(emulated), "the runtime of TestApplications")

// stores are the services of testdata/compose.yaml that keep rows. nginx keeps them through php.
var stores = []string{
	"postgres-volume", "postgres-bind", "mariadb-volume", "mariadb-bind", "redis-volume", "redis-bind", "nginx",
	"puid-volume", "puid-bind", "sqlite-a",
}

// pidFiles are in the bind mounts while their servers run. Only a server that ends in order removes its file.
var pidFiles = []string{"postgres-bind/postmaster.pid", "mariadb-bind/pid", "redis-bind/pid", "puid-bind/pid"}

// stack is testdata/compose.yaml on a node.
type stack struct {
	node
	dir string
	// round counts the deployments; tasks have it in $ROUND.
	round int
	// rows are those that each store has acknowledged.
	rows []string
}

// TestApplications runs servers whose entry scripts begin as root, chown their data, and start again as another user.
// The account has no range of user IDs. Each keeps its data through an update, a kill and a shutdown.
func TestApplications(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Long(t)
	lab.AsRoot(t, "start a node of another account")
	if kind(*applicationsOn) == docker { // to check the scripts themselves; this engine outlives the node
		l := lab.Lab{Engine: lab.DockerHost(t)}
		t.Cleanup(func() {
			l.OnEngine(t, "volume", "prune", "--force", "--filter", "label=com.docker.stack.namespace=kept")
		})
	}
	s := &stack{node: startNode(t, kind(*applicationsOn), 1, applicationImages(t))}
	s.dir = s.MountDir(t)
	for _, path := range pidFiles {
		if err := os.Rename(s.MountDir(t), filepath.Join(s.dir, filepath.Dir(path))); err != nil {
			t.Fatal(err)
		}
	}
	put(t, s.dir, "compose.yaml", contentOf(t, "integration/runtimes/testdata/compose.yaml"))
	t.Cleanup(func() {
		if t.Failed() {
			s.explain(t)
		}
	})
	for _, step := range []struct {
		name string
		do   func(*testing.T)
	}{
		{"start", s.deploy}, {"two writers", s.writeAtOnce}, {"update", s.update}, {"kill", s.kill},
		{"shutdown", s.shutDown},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.do(t); s.checkAndAdd(t) }) {
			return
		}
	}
	s.checkSQLite(t)
}

func (s *stack) deploy(t *testing.T) {
	s.round++
	if out, err := lab.Command(s.Binary, []string{fmt.Sprint("ROUND=", s.round)}, "-H", s.Host, "deploy", "--detach",
		"--compose-file", filepath.Join(s.dir, "compose.yaml"), "kept"); err != nil {
		t.Fatalf("deploy: %v\n%s", err, out)
	}
	s.awaitTasks(t, nil)
}

// containers returns the services of the running containers by their IDs.
func (s *stack) containers(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for line := range strings.Lines(s.docker(t, "ps", "--filter", "label=com.docker.stack.namespace=kept",
		"--format", `{{.ID}} {{.Label "com.docker.swarm.service.name"}}`)) {
		if id, service, _ := strings.Cut(strings.TrimSpace(line), " kept_"); service != "" && service != "client" {
			all[id] = service
		}
	}
	return all
}

// awaitTasks waits until each service has one container, which is none of the old ones.
func (s *stack) awaitTasks(t *testing.T, old map[string]string) {
	t.Helper()
	want := slices.Sorted(slices.Values(append([]string{"php", "sqlite-b"}, stores...)))
	lab.Eventually(t, patience, "a new container for each service", func() error {
		var got []string
		for id, service := range s.containers(t) {
			if old[id] != "" {
				service = "old " + service
			}
			got = append(got, service)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("there are %q", got)
		}
		return nil
	})
}

// ask runs a command in the task of a service, and returns the words of its output.
func (s *stack) ask(service string, command ...string) ([]string, error) {
	out, err := s.Run(append([]string{"-H", s.Host, "service", "exec", "kept_" + service}, command...)...)
	if err != nil {
		return nil, fmt.Errorf("%s: %s: %w: %s", service, strings.Join(command, " "), err, out)
	}
	return strings.Fields(out), nil
}

// await is like ask, and waits until the command succeeds.
func (s *stack) await(t *testing.T, service string, command ...string) (words []string) {
	t.Helper()
	lab.Eventually(t, patience, "an answer", func() (err error) {
		words, err = s.ask(service, command...)
		return err
	})
	return words
}

// checkAndAdd checks that each store has all its rows, and adds one.
func (s *stack) checkAndAdd(t *testing.T) {
	next := fmt.Sprint(len(s.rows) + 1)
	for _, service := range stores {
		if got := s.await(t, service, "/app", "list"); !slices.Equal(got, s.rows) {
			t.Errorf("%s has the rows %v, want %v", service, got, s.rows)
		}
		if _, err := s.ask(service, "/app", "add", next); err != nil {
			t.Error(err)
		}
	}
	s.rows = append(s.rows, next)
}

// writeAtOnce lets two tasks write to one SQLite file.
func (s *stack) writeAtOnce(t *testing.T) {
	s.await(t, "sqlite-b", "/app", "list")
	var writers sync.WaitGroup
	for name, other := range map[string]string{"a": "b", "b": "a"} {
		writers.Go(func() {
			if _, err := s.ask("sqlite-"+name, "/app", "write", name, other); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	s.checkSQLite(t)
}

func (s *stack) checkSQLite(t *testing.T) {
	if got := strings.Join(s.await(t, "sqlite-b", "/app", "check"), " "); got != "wal 600 ok" {
		t.Errorf("the mode, the rows and the integrity of the SQLite file: %s", got)
	}
}

// update replaces all tasks, while a client writes to MariaDB, whose new server starts beside the old one.
func (s *stack) update(t *testing.T) {
	s.await(t, "client", "true")
	client := s.docker(t, "ps", "--quiet", "--filter", "label=com.docker.swarm.service.name=kept_client")
	streams := map[string]*command{}
	for _, service := range []string{"mariadb-volume", "mariadb-bind"} {
		s.await(t, "client", "env", "HOST="+service, "/app", "list")
		streams[service] = s.begin(t, "exec --env HOST="+service+" "+client+" /app stream")
		if !streams[service].next() {
			t.Fatalf("%s acknowledges no row: %s", service, streams[service].result())
		}
	}
	old := s.containers(t)
	s.deploy(t)
	s.awaitTasks(t, old)
	for service := range streams {
		s.await(t, "client", "env", "HOST="+service, "/app", "list")
	}
	s.await(t, "client", "touch", "/tmp/enough")
	for service, stream := range streams {
		acknowledged := strings.Split(stream.result(), "; ")
		kept := s.await(t, service, "/app", "streamed")
		lost := slices.DeleteFunc(acknowledged, func(n string) bool { return slices.Contains(kept, n) })
		if len(lost) > 0 {
			t.Errorf("%s has lost the acknowledged rows %q", service, lost)
		}
	}
}

func (s *stack) kill(t *testing.T) {
	lab.ExpectProblem(t, health.CodeTaskFailed)
	old := s.containers(t)
	s.docker(t, slices.AppendSeq([]string{"kill"}, maps.Keys(old))...)
	s.awaitTasks(t, old)
}

func (s *stack) shutDown(t *testing.T) {
	expect := func(running bool) {
		for _, path := range pidFiles {
			if _, err := os.Stat(filepath.Join(s.dir, path)); (err == nil) != running {
				t.Errorf("%s, when its server runs (%t): %v", path, running, err)
			}
		}
	}
	expect(true)
	s.Do(t, "down")
	expect(false)
	s.Up(t)
	s.awaitTasks(t, nil)
}

// explain logs the tasks and the end of their output.
func (s *stack) explain(t *testing.T) {
	out, _ := s.Run("-H", s.Host, "stack", "ps", "--no-trunc",
		"--format", "{{.Name}} {{.CurrentState}} {{.Error}}", "kept")
	t.Log(out)
	for _, service := range append([]string{"php", "sqlite-b"}, stores...) {
		out, _ := s.Run("-H", s.Host, "service", "logs", "--raw", "--tail", "8", "kept_"+service)
		t.Logf("%s:\n%s", service, out)
	}
}

const pam = `auth sufficient pam_rootok.so
account required pam_unix.so
session optional pam_keyinit.so revoke
session required pam_limits.so
session required pam_unix.so
`

// applicationImages returns an archive with an image for each script in testdata, or only for those with the names.
func applicationImages(t *testing.T, only ...string) string {
	t.Helper()
	path, err := (&images.Builder{Dir: "bin/images"}).File(images.Applications)
	if err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	programs := []byte(contentOf(t, path))
	system := []file{
		{name: "etc/pam.d/su", content: pam, mode: 0o644},
		{name: "etc/pam.d/runuser", content: pam, mode: 0o644},
		{name: "etc/security/limits.conf", content: "* soft nofile 512\n", mode: 0o644},
		{name: "var/run", link: "/run"},
	}
	const applets = "chmod chown dirname env expr find grep id mkdir sed seq stat touch true wget"
	for name := range strings.FieldsSeq(applets) {
		system = append(system, file{name: "bin/" + name, link: "busybox"})
	}
	var all []image
	for _, app := range []struct {
		name, user, volume string
		id, owner          int // of the user, and of the volume's directory
		stop               string
	}{
		{name: "postgres", user: "postgres", id: 999, volume: "data", owner: 999, stop: "SIGINT"},
		{name: "mariadb", user: "mysql", id: 998, volume: "data", owner: 998},
		{name: "redis", user: "redis", id: 997, volume: "data", owner: 997},
		{name: "php", user: "www-data", id: 33, stop: "SIGQUIT"},
		{name: "nginx", user: "www-data", id: 33, stop: "SIGQUIT"},
		{name: "puid", user: "nobody", id: 65534, volume: "config"},
		{name: "sqlite", user: "worker", id: 1000, volume: "data"},
	} {
		if len(only) > 0 && !slices.Contains(only, app.name) {
			continue
		}
		own := []file{
			{name: "app", content: contentOf(t, "integration/runtimes/testdata/"+app.name+".sh"), mode: 0o755},
			{name: "etc/passwd", mode: 0o644,
				content: fmt.Sprintf("root:*:0:0::/:/bin/sh\n%s:*:%d:%[2]d::/:/bin/sh\n", app.user, app.id)},
			{name: "etc/group", content: fmt.Sprintf("root:x:0:\n%s:x:%d:\n", app.user, app.id), mode: 0o644},
		}
		config := container.Config{Entrypoint: []string{"/app", "serve"}, StopSignal: app.stop,
			Env: []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}}
		if app.volume != "" {
			own = append(own, file{name: app.volume + "/", mode: 0o755, owner: app.owner})
			config.Volumes = map[string]struct{}{"/" + app.volume: {}}
		}
		all = append(all, image{app.name, [][]byte{programs, tarOf(t, slices.Concat(system, own)...)}, config})
	}
	return save(t, all...)
}
