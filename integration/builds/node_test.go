package builds

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/procfs"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// node is a builder whose steps the test can hold: a request for /hold waits until the test answers it.
type node struct {
	*builder
	held chan chan<- struct{}
}

func startNode(t *testing.T, b *builder) node {
	n := node{b, make(chan chan<- struct{})}
	n.up(t)
	n.load(t, images.Shell)
	n.serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/hold" {
			return
		}
		release := make(chan struct{})
		select {
		case n.held <- release:
		case <-r.Context().Done():
		}
		select {
		case <-release:
		case <-r.Context().Done():
		}
	}))
	// From here on the node has all that it makes only once.
	n.build(t, project(t, "RUN true"), n.newTag(t))
	return n
}

// TestNode runs the scenarios on each kind of node, in turn.
func TestNode(t *testing.T) {
	for i, kind := range kinds() {
		if kind == docker {
			continue
		}
		// Only root can run all scenarios on an account's node. The report knows a test by its name.
		name := map[string]string{native: "root", gvisor: "account", own: "account"}[kind]
		t.Run(name, func(t *testing.T) {
			if kind == gvisor {
				skiptest.NotInCI(t)
			}
			t.Parallel()
			n := startNode(t, newBuilder(t, kind, i+1))
			t.Run("cache", n.testCache)
			t.Run("refusals", n.testRefusals)
			t.Run("failure", n.testFailure)
			t.Run("secret", n.testSecret)
			t.Run("two builds", n.testTwoBuilds)
			t.Run("interrupt", n.testInterrupt)
			t.Run("kill", n.testKill)
			t.Run("neighbours", n.testNeighbours)
		})
	}
}

// project returns a context whose Dockerfile has these lines after its FROM.
func project(t testing.TB, lines ...string) string {
	dir := t.TempDir()
	put(t, dir, "Dockerfile", "FROM "+images.Shell+"\n"+strings.Join(lines, "\n")+"\n")
	return dir
}

// hold is a command that waits for the test.
func (n node) hold() string { return "wget -qO- " + n.server + "/hold" }

// running is a build that runs beside the test.
type running struct {
	cmd  *exec.Cmd
	tag  string
	done chan struct{}
	err  error

	mu  sync.Mutex
	out bytes.Buffer
}

func (r *running) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.out.Write(p)
}

func (r *running) output() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.out.String()
}

func (b *builder) begin(t testing.TB, dir string, flags ...string) *running {
	t.Helper()
	r := &running{tag: b.newTag(t)}
	r.cmd = b.cmd(t, dir, r.tag, flags...)
	r.start(t)
	return r
}

func (r *running) start(t testing.TB) {
	t.Helper()
	r.done = make(chan struct{})
	r.cmd.Stdout, r.cmd.Stderr = r, r
	check(t, r.cmd.Start())
	go func() { r.err = r.cmd.Wait(); close(r.done) }()
	t.Cleanup(func() { <-r.done })
}

// holding waits until a step of a build waits for the test. Closing the result lets it go on.
func (n node) holding(t *testing.T, r *running) chan<- struct{} {
	t.Helper()
	select {
	case release := <-n.held:
		return release
	case <-r.done:
		t.Fatalf("the build has ended: %v\n%s", r.err, r.output())
		return nil
	}
}

func (r *running) succeeds(t testing.TB) string {
	t.Helper()
	<-r.done
	if r.err != nil {
		t.Fatalf("build: %v\n%s", r.err, r.output())
	}
	return r.output()
}

// fails waits for a build that must fail with these texts in its output, and make no image.
func (n node) fails(t *testing.T, r *running, texts ...string) string {
	t.Helper()
	<-r.done
	if r.err == nil {
		t.Fatalf("the build has succeeded:\n%s", r.output())
	}
	for _, text := range texts {
		if !strings.Contains(r.output(), text) {
			t.Errorf("no %q in:\n%s", text, r.output())
		}
	}
	if _, err := n.engine.ImageInspect(t.Context(), r.tag); err == nil {
		t.Errorf("the failed build has made %s", r.tag)
	}
	return r.output()
}

func (b *builder) data() string { return filepath.Join(b.node.Dir, "d") }

// processes returns those that name the node's data directory or work in it, with all their descendants.
func (b *builder) processes(t testing.TB) (found []procfs.Proc) {
	all, err := procfs.AllProcs()
	check(t, err)
	children := map[int][]procfs.Proc{}
	for _, p := range all {
		args, _ := p.CmdLine() // it may have ended
		cwd, _ := p.Cwd()
		if strings.Contains(strings.Join(append(args, cwd), " "), b.data()) {
			found = append(found, p)
		} else if stat, err := p.Stat(); err == nil {
			children[stat.PPID] = append(children[stat.PPID], p)
		}
	}
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].PID]...)
	}
	return found
}

// traces lists what a build could leave: the engine's files, the node's processes, and its open files without a name.
func (n node) traces(t *testing.T) (list []string) {
	engine := filepath.Join(n.data(), "engine")
	_ = filepath.WalkDir(engine, func(path string, _ fs.DirEntry, _ error) error {
		list = append(list, path)
		return nil
	})
	for _, p := range n.processes(t) {
		args, _ := p.CmdLine()
		list = append(list, strings.Join(args, " "))
		open, _ := p.FileDescriptorTargets()
		list = append(list, slices.DeleteFunc(open, func(path string) bool {
			return !strings.HasPrefix(path, engine) || !strings.HasSuffix(path, "(deleted)")
		})...)
	}
	slices.Sort(list)
	return list
}

// leavesNothing waits until the node has no more than it had.
func (n node) leavesNothing(t *testing.T, before []string) {
	t.Helper()
	lab.Eventually(t, patience, "the end of the build's traces", func() error {
		left := slices.DeleteFunc(n.traces(t), func(s string) bool { return slices.Contains(before, s) })
		if len(left) > 0 {
			return fmt.Errorf("left: %s", strings.Join(left[:min(20, len(left))], "\n"))
		}
		return nil
	})
}

func (n node) testTwoBuilds(t *testing.T) {
	first := n.begin(t, project(t, "RUN "+n.hold()+" && echo first >/who"))
	release := n.holding(t, first)
	waiting := func() *running {
		r := n.begin(t, project(t, "RUN echo second >/who"))
		lab.Eventually(t, patience, "the note that it waits", func() error {
			if out := r.output(); !strings.Contains(out, "Waiting for another build") {
				return fmt.Errorf("only %q", out)
			}
			return nil
		})
		return r
	}
	second, impatient := waiting(), waiting()
	check(t, impatient.cmd.Process.Signal(os.Interrupt))
	n.fails(t, impatient)
	if out := second.output(); strings.Contains(out, "RUN") {
		t.Errorf("two builds run at once:\n%s", out)
	}
	close(release)
	var got []string
	for _, r := range []*running{first, second} {
		r.succeeds(t)
		got = append(got, n.save(t, r.tag).facts(t)["/who"])
	}
	if diff := cmp.Diff([]string{`0644 0:0 "first\n"`, `0644 0:0 "second\n"`}, got); diff != "" {
		t.Error(diff)
	}
}

// stuck begins a build whose step has written a file, has started another process, and ignores signals.
func (n node) stuck(t *testing.T) *running {
	t.Helper()
	r := n.begin(t, project(t, "RUN --mount=target=/context trap '' INT TERM HUP; head -c 1000000 /dev/zero >/big; "+
		"sleep 600 & "+n.hold()+"; sleep 600"))
	n.holding(t, r)
	return r
}

func (n node) testInterrupt(t *testing.T) {
	before := n.traces(t)
	for _, signal := range []os.Signal{os.Interrupt, os.Kill} {
		r := n.stuck(t)
		check(t, r.cmd.Process.Signal(signal))
		n.fails(t, r)
		n.leavesNothing(t, before)
	}
}

// testKill kills the agent during a step.
func (n node) testKill(t *testing.T) {
	kept := project(t, "RUN head -c 16 /dev/urandom >/random")
	n.build(t, kept, "kept:before")
	before := n.traces(t)
	r := n.stuck(t)
	started := n.processes(t)
	parent := n.node.PID(t)
	check(t, syscall.Kill(lab.AgentOf(t, parent), syscall.SIGKILL))
	n.fails(t, r)
	lab.Eventually(t, patience, "the node's end", func() error {
		if syscall.Kill(parent, 0) == nil && !lab.Zombie(parent) {
			return fmt.Errorf("process %d still runs", parent)
		}
		return nil
	})
	n.up(t)
	n.leavesNothing(t, before)
	lab.Eventually(t, patience, "the end of the step's processes, also of orphans", func() error {
		for _, p := range started {
			if args, _ := p.CmdLine(); len(args) > 0 {
				return fmt.Errorf("%v still runs", args)
			}
		}
		return nil
	})
	n.build(t, kept, "kept:after")
	if n.id(t, "kept:before") != n.id(t, "kept:after") {
		t.Error("after a restart, an unchanged build gives another image")
	}
}
