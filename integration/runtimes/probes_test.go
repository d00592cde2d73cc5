package runtimes

import (
	"flag"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// probe is a row of the table.
type probe struct {
	name string
	run  func(t *testing.T, n node) string
	// want is the result on Docker, and everywhere else unless differs has another. gVisor's differences are those
	// of plain, too, unless that has an empty one.
	want    string
	differs map[kind]difference
	// recorded: Docker is not asked again, because its result depends on its load and on nothing of ours.
	recorded bool
	// only is the runtime that the probe is for; empty: all but except.
	only, except kind
	// early: run begins before all other probes, and calls t.Parallel itself.
	early bool
}

// difference is a result that a runtime cannot avoid. Of a result that ends with "…", only the start is compared.
type difference struct{ result, reason string }

func (d difference) is(got string) bool {
	start, open := strings.CutSuffix(d.result, "…")
	return got == d.result || (open && strings.HasPrefix(got, start))
}

var kinds = flag.String("kinds", "docker,native,emulated,ranged,gvisor,plain", "the runtimes of TestProbes")

// TestProbes runs each probe on each runtime. A difference that has gone fails, too, so that the table stays true.
func TestProbes(t *testing.T) {
	lab.AsRoot(t, "compare nodes of several accounts")
	probes := slices.Concat(sharingProbes, mountProbes, userProbes, processProbes, limitProbes, plainProbes,
		imageProbes())
	for i := range probes {
		probes[i].except = ranged // a range makes no difference to these
	}
	compare(t, probeImages(t), strings.Split(*kinds, ","), slices.Concat(rangeProbes, probes))
}

// compare runs probes on a node of each kind, which has the images of an archive.
func compare(t *testing.T, archive string, kinds []string, probes []probe) {
	nodes := map[kind]node{}
	for i, k := range kinds {
		if kind(k) == docker && skiptest.Once() { // it only confirms the table
			continue
		}
		nodes[kind(k)] = startNode(t, kind(k), i+1, archive)
	}
	for _, p := range probes {
		for k, n := range nodes {
			isRecorded := k == docker && p.recorded
			isForOtherKind := p.only != "" && k != p.only
			if isRecorded || isForOtherKind || k == p.except {
				continue
			}
			if k == plain && skiptest.Once() && !p.isAboutPlain() { // it would repeat gvisor
				continue
			}
			t.Run(p.name+"/"+string(k), func(t *testing.T) {
				if !p.early {
					t.Parallel()
				}
				got := p.run(t, n)
				d, differs := p.differs[k]
				if k == plain && !differs {
					d = p.differs[gvisor]
				}
				differs = d.reason != ""
				if differs && !d.is(got) {
					t.Errorf("got  %q\nwant %q, because %s\nDocker has %q", got, d.result, d.reason, p.want)
				} else if !differs && got != p.want {
					t.Errorf("got  %q\nwant %q", got, p.want)
				}
			})
		}
	}
}

// isAboutPlain reports whether a probe has something to say about gVisor without namespaces in particular.
func (p probe) isAboutPlain() bool {
	_, differs := p.differs[plain]
	isListed := slices.ContainsFunc(plainProbes, func(other probe) bool { return other.name == p.name })
	return differs || isListed || p.only == plain
}

// bindService is the attribute that `setcap cap_net_bind_service=ep` writes.
const bindService = "\x01\x00\x00\x02" + "\x00\x04\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

// probeProgram returns the binary of the probe.
func probeProgram(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "probe")
	if out, err := lab.Command("go", []string{"CGO_ENABLED=0"}, "build", "-trimpath", "-ldflags=-s -w", "-o", path,
		"./integration/runtimes/probe"); err != nil {
		t.Fatalf("build the probe: %v\n%s", err, out)
	}
	return contentOf(t, path)
}

// probeImages returns an archive with the images of the probes.
func probeImages(t *testing.T) string {
	t.Helper()
	program := probeProgram(t)
	base := tarOf(t,
		file{name: "probe", content: program, mode: 0o755},
		file{name: "setuid", content: program, mode: 0o4755},
		file{name: "setcap", content: program, mode: 0o755,
			xattrs: map[string]string{"security.capability": bindService}},
		file{name: "tmp/", mode: 0o1777},
		file{name: "data/", mode: 0o755},
	)
	images := []image{
		{name: "probe"},
		{name: "volume", config: container.Config{Volumes: map[string]struct{}{"/data": {}}}},
		{name: "workdir", config: container.Config{WorkingDir: "/missing"}},
		{name: "quit", config: container.Config{StopSignal: "SIGQUIT"}},
		{name: "hanging", config: container.Config{Healthcheck: &container.HealthConfig{
			Test: []string{"CMD", "/probe", "hang:/tmp"}, Interval: time.Second, Timeout: 2 * time.Second,
		}}},
		{name: "high", layers: [][]byte{tarOf(t,
			file{name: "stray", content: "content", mode: 0o644, owner: 1516583083},
			file{name: "home/", mode: 0o700, owner: high},
			file{name: "home/a", content: "content", mode: 0o600, owner: high},
		)}},
		{name: "nobody", config: container.Config{User: "99:99"},
			layers: [][]byte{tarOf(t, file{name: "store/", mode: 0o755, owner: 99})}},
		{name: "private", layers: [][]byte{tarOf(t, file{name: "./", mode: 0o700})}},
	}
	images = append(images, acceptedImages(t)...)
	for i := range images {
		images[i].layers = append([][]byte{base}, images[i].layers...)
		images[i].config.Entrypoint = []string{"/probe"}
	}
	return save(t, images...)
}

// run returns a probe that is one container; see node.start. HOSTDIR stands for a directory with the file a.conf, and
// VOLUME for a new volume.
func run(line string) func(*testing.T, node) string {
	return func(t *testing.T, n node) string { return n.start(t, n.fill(t, line)).result() }
}

// service returns a probe that is one task; see node.task. SECRET and CONFIG stand for new ones, too.
func service(line string) func(*testing.T, node) string {
	return func(t *testing.T, n node) string { return n.task(t, n.fill(t, line)) }
}

// fill makes what the words in capitals stand for.
func (n node) fill(t *testing.T, line string) string {
	t.Helper()
	for word, create := range map[string]func() string{
		"HOSTDIR": func() string { return filepath.Dir(put(t, n.MountDir(t), "a.conf", "content")) },
		"VOLUME":  func() string { return n.volume(t) },
		"SECRET":  func() string { return n.store(t, "secret") },
		"CONFIG":  func() string { return n.store(t, "config") },
	} {
		if strings.Contains(line, word) {
			line = strings.ReplaceAll(line, word, create())
		}
	}
	return line
}
