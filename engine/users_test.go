package engine_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// restart starts the engine again with another runtime; without one, with gVisor.
func (e *testEngine) restart(t *testing.T, runtime ...string) {
	t.Helper()
	e.stop(syscall.SIGTERM)
	e.runtime = runtime
	e.start(t)
}

// withSubIDs returns a command that runs as an account, and finds a range of user IDs for it.
func withSubIDs(t *testing.T, account *syscall.Credential, args []string) *exec.Cmd {
	t.Helper()
	file := filepath.Join(t.TempDir(), "subid")
	if err := os.WriteFile(file, fmt.Appendf(nil, "%d:900000:65536\n", account.Uid), 0o644); err != nil {
		t.Fatal(err)
	}
	const script = `mount --bind "$0" /etc/subuid && mount --bind "$0" /etc/subgid && exec setpriv "$@"`
	ids := []string{fmt.Sprint("--reuid=", account.Uid), fmt.Sprint("--regid=", account.Gid), "--clear-groups"}
	if len(account.Groups) > 0 {
		ids[2] = fmt.Sprint("--groups=", account.Groups[0])
	}
	return exec.Command("unshare", append(append([]string{"--mount", "sh", "-c", script, file}, ids...), args...)...)
}

// nobody is an account that has a name, as newuidmap demands, and no range of user IDs.
func nobody(t *testing.T) *syscall.Credential {
	t.Helper()
	if os.Getuid() != 0 {
		skiptest.Lacks(t, "needs root, to be another account")
	}
	return &syscall.Credential{Uid: 65534, Gid: 65534}
}

// Where users are emulated, the files belong to the one who most likely needs them.
func TestOwnerOfFiles(t *testing.T) {
	t.Parallel()
	e := newEngine(t, testProgram(t), nobody(t), engine.NativeRuntime)
	become := func(uid string) []string { return []string{"become", uid, "/program"} }
	label := func(owner string) map[string]string { return map[string]string{"meshswarm.owner": owner} }
	withBind := container.HostConfig{Binds: []string{e.dir + "/directory:/data"}}
	for name, c := range map[string]struct {
		cfg     container.Config
		host    container.HostConfig
		failure string
	}{
		"no hint":           {cfg: container.Config{Cmd: become("0")}},
		"the image's owner": {cfg: container.Config{Cmd: become("1000")}, host: withBind},
		"PUID":              {cfg: container.Config{Cmd: become("911"), Env: []string{"PUID=911"}}, host: withBind},
		"user":              {cfg: container.Config{Cmd: become("70"), User: "70:70", Env: []string{"PUID=911"}}},
		"label":             {cfg: container.Config{Cmd: become("5"), Labels: label("5"), Env: []string{"PUID=911"}}},
		"wrong label": {
			cfg: container.Config{Cmd: become("6"), Labels: label("5")}, failure: "set the label meshswarm.owner=6:6",
		},
		"bad label": {cfg: container.Config{Cmd: become("5"), Labels: label("www")}, failure: "UID or UID:GID"},
	} {
		got := e.once(t, c.cfg, c.host)
		if (got.code == 0) != (c.failure == "") || !strings.Contains(got.failure, c.failure) {
			t.Errorf("%s: %+v", name, got)
		}
	}
	t.Run("guesses", func(t *testing.T) { testGuesses(t, e) })
}

// Each step is a task of a service, whose user may need the files.
func testGuesses(t *testing.T, e *testEngine) {
	const tries, works, hook = "the next task tries that user by itself", "", "exit 0"
	type step struct{ command, failure string }
	for service, steps := range map[string][]step{
		"a guess that works stays": {
			{"become 77 /program", tries}, {"become 77 /program", works}, {"become 78 /program", "set the label"},
			{"become 77 /program", works},
		},
		"a guess that fails is dropped": {
			{"become 77 /missing", tries}, {"become 77 /missing", "their former owner"}, {"become 0 /program", works},
		},
		"a hook proves nothing": {
			{hook, works}, {"become 77 /program", tries}, {hook, works}, {"become 77 /program", works},
		},
		"no guess after it has worked": {
			{"become 0 /program", works}, {"become 77 /program", "meshswarm.runtime=gvisor"},
			{"become 0 /program", works},
		},
	} {
		for i, s := range steps {
			labels := map[string]string{"com.docker.swarm.service.id": service}
			if s.command == hook {
				labels["meshswarm.hook"] = "pre_start"
			}
			got := e.once(t, container.Config{Cmd: strings.Fields(s.command), Labels: labels}, container.HostConfig{})
			if (got.code == 0) != (s.failure == works) || !strings.Contains(got.failure, s.failure) {
				t.Errorf("%s, task %d: %+v", service, i+1, got)
			}
		}
	}
	// As sshd after a login: it has given up root, and is killed.
	labels := map[string]string{"com.docker.swarm.service.id": "killed"}
	got := e.once(t, container.Config{Cmd: []string{"killed", "77"}, Labels: labels},
		container.HostConfig{Init: new(true)})
	if got.code != 137 || got.failure != "" {
		t.Errorf("a task that is killed: %+v", got)
	}
	if got := e.once(t, container.Config{Cmd: []string{"become", "0", "/program"}, Labels: labels},
		container.HostConfig{}); got.code != 0 {
		t.Errorf("the task after it: %+v", got)
	}
}

// When an account gets a range of IDs, users become real, and volumes keep the owner that their files seemed to have.
func TestFromOneUserToRange(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Program(t, "newuidmap", "uidmap")
	t.Parallel()
	e := newEngine(t, testProgram(t), nobody(t)) // gVisor
	data := container.HostConfig{Binds: []string{"data:/data"}}
	mkdir := func(user, name string) outcome {
		return e.once(t, container.Config{Cmd: []string{"mkdir", name}, User: user}, data)
	}
	if got := mkdir("1000", "/data/a"); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	other := container.HostConfig{Binds: []string{"other:/v"}}
	if got := e.once(t, container.Config{Cmd: []string{"become", "7", "/v"}}, other); got.code != 0 {
		t.Errorf("a container that needs a volume as another user: %+v", got)
	}
	e.subIDs = true
	e.restart(t, engine.NativeRuntime)
	testFilling(t, e)
	reader := container.Config{Cmd: []string{"exit", "0"}, User: "2000"} // it does not take the volume from its writer
	e.once(t, reader, container.HostConfig{Binds: []string{"data:/data:ro"}})
	if got := mkdir("1000", "/data/a/b"); got.code != 0 {
		t.Errorf("the volume's user, with real users: %+v", got)
	}
	if got := mkdir("1001", "/data/a/c"); !strings.Contains(got.output, "permission denied") {
		t.Errorf("another user: %+v", got)
	}
	for _, user := range []string{"0", "7"} { // the first one must not leave the volume to root
		if got := e.once(t, container.Config{Cmd: []string{"mkdir", "/v/" + user}, User: user}, other); got.code != 0 {
			t.Errorf("user %s in a volume that was given to 7: %+v", user, got)
		}
	}
	// The account itself cannot look into the volume any more.
	id := e.run(t, "write", "/data/file", "12345")
	polltest.Until(t, "the container's output", func() bool { out, _ := e.logs(t, id); return out == "written\n" })
	e.remove(t, id)
	usage, err := e.DiskUsage(t.Context(), types.DiskUsageOptions{})
	counted := func(v *volume.Volume) bool { return v.Name == "data" && v.UsageData.Size == 5 }
	if err != nil || !slices.ContainsFunc(usage.Volumes, counted) {
		t.Errorf("the size of the volume is wrong: %v", err)
	}
	if err := e.VolumeRemove(t.Context(), "memory", false); err != nil {
		t.Error(err)
	}
	testBuild(t, e)
	e.restart(t)
	if got := mkdir("1000", "/data/a/b/c"); got.code != 0 {
		t.Errorf("in gVisor again: %+v", got)
	}
}
