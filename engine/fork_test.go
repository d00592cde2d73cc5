package engine_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// testConfinedChecks: a health check is confined exactly as its container's first process is, although that comes from
// a launcher, and the check from a fork of the shim.
func testConfinedChecks(t *testing.T, e *testEngine) {
	strict := container.HostConfig{
		CapDrop: []string{"ALL"}, CapAdd: []string{"CHOWN"}, SecurityOpt: []string{"no-new-privileges"},
		GroupAdd: []string{"44"}, OomScoreAdj: 700,
		Ulimits: []*container.Ulimit{{Name: "nofile", Soft: 300, Hard: 300}},
	}
	for name, c := range map[string]struct {
		user string
		host container.HostConfig
		has  string
	}{
		"root":             {"", container.HostConfig{}, "Seccomp:\t2\n"},
		"a user":           {"1000:1001", container.HostConfig{}, "user 1000 1001"},
		"root with limits": {"", strict, "CapBnd:\t0000000000000001\n"},
		"a user, too":      {"1000", strict, "NoNewPrivs:\t1\n"},
	} {
		c.host.NetworkMode = "none"
		id := e.launch(t, &container.Config{
			Image: testImage, Cmd: []string{"confinement", "wait"}, User: c.user, WorkingDir: "/work",
			Healthcheck: &container.HealthConfig{Test: []string{"CMD", "/program", "confinement"}, Interval: time.Hour},
		}, &c.host)
		var first, check string
		polltest.Until(t, "the first check", func() bool {
			first, _ = e.logs(t, id)
			health := e.state(t, id).Health
			if health != nil && len(health.Log) > 0 {
				check = health.Log[0].Output
			}
			return check != "" && strings.Contains(first, "inherited")
		})
		if diff := cmp.Diff(first, check); diff != "" || !strings.Contains(check, c.has) {
			t.Errorf("%s: the check (+) beside the first process (-):\n%s\nwant %q in:\n%s", name, diff, c.has, check)
		}
		e.remove(t, id)
	}
}

// testExecPrograms: exec finds programs as a shell does, and a script gets no hold of the shim's.
func testExecPrograms(t *testing.T, e *testEngine) {
	dir := e.dir + "/scripts"
	for name, script := range map[string]struct {
		text string
		mode os.FileMode
	}{
		"first/hello":   {"#!/program exit\n", 0o644},
		"second/hello":  {"#!/program inherited\n", 0o755},
		"first/itself":  {"#!/proc/self/exe touch-self\n", 0o755},
		"first/orphan":  {"#!/missing\n", 0o755},
		"first/garbage": {"no program", 0o755},
	} {
		path := dir + "/" + name
		err := os.MkdirAll(path[:strings.LastIndex(path, "/")], 0o755)
		if err == nil {
			err = os.WriteFile(path, []byte(script.text), script.mode)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	path := []string{"PATH=/s/first:/s/second"}
	id := e.launch(t, &container.Config{Image: testImage, Cmd: []string{"confinement", "wait"}, Env: path},
		&container.HostConfig{NetworkMode: "none", Binds: []string{dir + ":/s:ro"}})
	defer e.remove(t, id)
	for command, want := range map[string]int{
		"hello": 0, "missing": 127, "/missing": 127, "orphan": 127, "garbage": 126, "/s/first/hello": 126, "/s": 126,
	} {
		if out, code := e.exec(t, id, command); code != want {
			t.Errorf("%s: exit code %d, want %d: %s", command, code, want, out)
		}
	}
	if out, _ := e.exec(t, id, "itself"); !strings.HasSuffix(out, "read-only file system\n") {
		t.Errorf("a script that changes its interpreter, the shim's program: %q", out)
	}
}

// testCheckLeavesProcess: the engine waits a second for the output of a process that a check has left behind. That does
// not count against the check's timeout.
func testCheckLeavesProcess(t *testing.T, e *testEngine) {
	check := &container.HealthConfig{
		Test: []string{"CMD", "/program", "leave"}, Interval: time.Millisecond, Timeout: 300 * time.Millisecond,
	}
	id := e.launch(t, &container.Config{Image: testImage, Cmd: []string{"confinement", "wait"}, Healthcheck: check},
		&container.HostConfig{NetworkMode: "none"})
	defer e.remove(t, id)
	polltest.Until(t, "a check that passes", func() bool {
		health := e.state(t, id).Health
		return health != nil && health.Status == container.Healthy
	})
}

// launch creates and starts a container, and returns its ID.
func (e *testEngine) launch(t *testing.T, cfg *container.Config, host *container.HostConfig) string {
	t.Helper()
	c, err := e.ContainerCreate(t.Context(), cfg, host, nil, nil, "")
	if err == nil {
		err = e.ContainerStart(t.Context(), c.ID, container.StartOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return c.ID
}

func (e *testEngine) state(t *testing.T, id string) *container.State {
	t.Helper()
	i, err := e.ContainerInspect(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return i.State
}
