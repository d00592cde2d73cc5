package engine_test

import (
	"archive/tar"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	buildtypes "github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/engine/binds"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// What has run with a single user goes on when the account gets a range of IDs.
func TestRangeBreaksNothing(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Program(t, "newuidmap", "uidmap")
	t.Parallel()
	const high, team = "1000680000", 4321
	account := nobody(t)
	account.Groups = []uint32{team}
	e := newEngine(t, testProgram(t), account) // gVisor, which records owners
	words := func(user, line string) container.Config {
		return container.Config{User: user, Cmd: strings.Fields(line)}
	}
	bind := func(all ...string) container.HostConfig { return container.HostConfig{Binds: all} }
	if got := e.once(t, words("", "become "+high+" /v"), bind("high:/v")); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	own, shared, given := e.dir+"/own", e.dir+"/shared", e.dir+"/given" // the last one by a container, to 1:team
	if err := errors.Join(os.Mkdir(own, 0o755), os.Chown(own, int(account.Uid), int(account.Gid)),
		os.Mkdir(given, 0o700), os.Chmod(given, 0o770), os.Chown(given, 900000, 900000+team-1),
		os.Mkdir(shared, 0o700), os.Chmod(shared, 0o770), os.Chown(shared, 0, team)); err != nil {
		t.Fatal(err)
	}
	certs := e.dir + "/certs"
	if err := errors.Join(os.Mkdir(certs, 0o755), os.WriteFile(certs+"/key", nil, 0o600),
		os.Chown(certs, int(account.Uid), int(account.Gid)),
		os.Chown(certs+"/key", int(account.Uid), int(account.Gid))); err != nil {
		t.Fatal(err)
	}
	e.subIDs = true
	e.restart(t, engine.NativeRuntime)

	with := func(c container.Config, label string, env ...string) container.Config {
		c.Env = env
		if label != "" {
			c.Labels = map[string]string{"meshswarm.owner": label}
		}
		return c
	}
	task := func(c container.Config, declared ...string) container.Config {
		c.Labels = map[string]string{binds.Label: binds.Record(declared)}
		return c
	}
	gVisor := func(h container.HostConfig) container.HostConfig { h.Runtime = engine.BuiltinRuntime; return h }
	for name, c := range map[string]struct {
		cfg     container.Config
		host    container.HostConfig
		failure string
	}{
		"a recorded owner":      {cfg: words(high+":"+high, "mkdir /v/a"), host: bind("high:/v")},
		"the same in gVisor":    {cfg: words(high+":"+high, "mkdir /v/b"), host: gVisor(bind("high:/v"))},
		"PUID":                  {cfg: with(words("", "become "+high+" /program"), "", "PUID="+high)},
		"the image's directory": {cfg: words("1000", "mkdir /data/a"), host: bind(own + ":/data")},
		"that in gVisor":        {cfg: words("1000", "mkdir /data/b"), host: gVisor(bind(own + ":/data"))},
		"the account's ID":      {cfg: words("65534", "mkdir /v/c"), host: bind(own + ":/v")},
		"the label":             {cfg: with(words("7", "mkdir /v/d"), "7"), host: bind(own + ":/v")},
		"the account's group":   {cfg: words("7", "mkdir /v/a"), host: bind(shared + ":/v")},
		"a service's mount":     {cfg: task(words("65534", "mkdir /v/g"), "/v"), host: bind(own + ":/v")},
		"a private file in an open directory": {
			cfg: task(words("65534", "read /v/key"), "/v"), host: bind(certs + ":/v:ro"),
		},
		"its own group of that number": {
			cfg:  words("7", "mkdir /v/a"),
			host: container.HostConfig{Binds: []string{given + ":/v"}, GroupAdd: []string{"4321"}},
		},
		"added groups": {
			cfg: words("7", "exit 0"), host: container.HostConfig{GroupAdd: []string{"70000", "80000"}},
		},
		"a tmpfs": {
			cfg: words("", "mkdir /v/a"), host: container.HostConfig{Tmpfs: map[string]string{"/v": "uid=" + high}},
		},
		"another directory": {
			cfg: words("7", "mkdir /v/e"), host: bind(own + ":/v"),
			failure: own + " belongs to the node's account, which is root in the container. If that is the reason, " +
				"set the label meshswarm.owner=7",
		},
		"dropped capabilities": {
			cfg: words("1000", "mkdir /data/f"), failure: own,
			host: container.HostConfig{Binds: []string{own + ":/data"}, CapDrop: []string{"ALL"}},
		},
	} {
		got := e.once(t, c.cfg, c.host)
		if (got.code == 0) != (c.failure == "") || !strings.Contains(got.failure, c.failure) {
			t.Errorf("%s: %+v", name, got)
		}
	}

	// The node's own mounts are no reason for capabilities.
	for _, host := range []container.HostConfig{bind(own+":/v", certs+":/c"), gVisor(bind(own+":/v", certs+":/c"))} {
		got := e.once(t, task(words("65534", "read /proc/self/status")), host)
		if !strings.Contains(got.output, "CapEff:\t0000000000000000") {
			t.Errorf("a task with only the node's mounts, in runtime %q: %+v", host.Runtime, got)
		}
	}

	killed := container.HostConfig{Binds: []string{own + ":/v"}, Init: new(true)}
	if got := e.once(t, words("7", "killed 7"), killed); got.code != 137 || got.failure != "" {
		t.Errorf("a container with a closed directory that is killed: %+v", got)
	}

	id, err := e.startAs(t, "", "fill", "0")
	if err != nil {
		t.Fatal(err)
	}
	defer e.remove(t, id)
	files := layerOf(t, tar.Header{Name: "copied", Uid: 70000, Gid: 80000, Mode: 0o644}, "text")
	if err := e.CopyToContainer(t.Context(), id, "/", strings.NewReader(files),
		container.CopyToContainerOptions{}); err != nil {
		t.Errorf("docker cp: %v", err)
	}
	if out := e.execAs(t, id, high); !strings.Contains(out, "outside of the account's range") {
		t.Errorf("exec as a user that the container lacks: %q", out)
	}

	const steps = "\nCOPY --chown=" + high + " Dockerfile /d/\n" + `RUN ["/program", "mkdir", "/d/e"]`
	out, err := e.build(t, "FROM "+testImage+steps, buildtypes.ImageBuildOptions{Tags: []string{"built"}})
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if layer := e.lastLayer(t, "built"); !slices.Contains(layer, "d/ 755 "+high+":"+high) {
		t.Errorf("a step has changed an owner: %q", layer)
	}
	built := words(high, "mkdir /d/f")
	built.Image = "built"
	if got := e.once(t, built, bind("new:/d")); got.code != 0 {
		t.Errorf("a volume from that image: %+v", got)
	}
}

// execAs returns the output of a process of another user in a container.
func (e *testEngine) execAs(t *testing.T, id, user string) string {
	t.Helper()
	x, err := e.ContainerExecCreate(t.Context(), id,
		container.ExecOptions{User: user, Cmd: []string{"/program", "exit", "0"}, AttachStderr: true})
	if err != nil {
		t.Fatal(err)
	}
	r, err := e.ContainerExecAttach(t.Context(), x.ID, container.ExecAttachOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	out, _ := io.ReadAll(r.Reader)
	return string(out)
}
