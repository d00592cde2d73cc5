package nodelock

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
)

var (
	node1 = Machine{Name: "node1.example.org", ID: "1", Card: "a"}
	node2 = Machine{Name: "node2", ID: "2", Card: "b"}
)

// testHome is a home directory that is on the network for some machines.
type testHome struct {
	*testing.T
	homeDirs
}

func newTestHome(t *testing.T) testHome {
	dir := t.TempDir()
	return testHome{t, homeDirs{home: dir, data: dir + "/data", config: dir + "/config", state: dir + "/state"}}
}

// client is a machine that mounts the home.
func (h testHome) client(m Machine) host {
	return host{
		homeDirs:  h.homeDirs,
		identify:  func() identity { return identity{m, []string{m.Card}} },
		onNetwork: func(path string) bool { return path == h.home || isBelow(path, h.home) },
	}
}

// server is a machine with the home on its own disk.
func (h testHome) server(m Machine) host {
	server := h.client(m)
	server.onNetwork = func(string) bool { return false }
	return server
}

// start does what a node's start does, and returns the function that stops the node.
func (h testHome) start(on host) (stop func()) {
	h.Helper()
	home := on.findHome()
	stop = h.lock(home.DataDir, Owner{Machine: on.identify().Machine})
	if err := home.Register(); err != nil {
		h.Fatal(err)
	}
	return stop
}

// lock locks a directory for an owner whose process is not on this machine.
func (h testHome) lock(dir string, by Owner) (unlock func()) {
	h.Helper()
	f, err := Lock(h.Context(), dir, "")
	if err != nil {
		h.Fatal(err)
	}
	by.PID = math.MaxInt32
	if err := writeOwner(f, by); err != nil {
		h.Fatal(err)
	}
	h.Cleanup(func() { f.Close() })
	return func() { f.Close() }
}

func (h testHome) want(on host, dataDir, runDir string) {
	h.Helper()
	home := on.findHome()
	if filepath.Base(home.DataDir) != dataDir || filepath.Base(home.RunDir) != runDir {
		h.Errorf("%+v has %s and %s, want %s and %s", on.identify(), home.DataDir, home.RunDir, dataDir, runDir)
	}
}

func TestWhichMachineHasTheNode(t *testing.T) {
	for name, c := range map[string]struct {
		machine          Machine
		stopped, running string // the machine's label while the node of node1 is so
	}{
		"the same":             {node1, "node1", "node1"},
		"renamed":              {Machine{"new", "1", "a"}, "node1", "node1"},
		"reinstalled":          {Machine{node1.Name, "9", "a"}, "node1", "node1"},
		"a new card or a twin": {Machine{node1.Name, "1", "z"}, "node1", "node1-2"},
		"another":              {node2, "node2", "node2"},
		"a clone":              {Machine{"Clone_1", "1", "z"}, "clone-1", "clone-1"},
		"a namesake":           {Machine{node1.Name, "9", "z"}, "node1-2", "node1-2"},
		"only the card":        {Machine{"far", "9", "a"}, "far", "far"},
		"without a name":       {Machine{"", "9", "z"}, "machine", "machine"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTestHome(t)
			stop := h.start(h.client(node1))
			h.want(h.client(c.machine), "meshswarm@"+c.running, "run@"+c.running)
			stop()
			h.want(h.client(c.machine), "meshswarm@"+c.stopped, "run@"+c.stopped)
		})
	}
}

func TestRecordFollowsTheMachine(t *testing.T) {
	h := newTestHome(t)
	for _, m := range []Machine{node1, {"new", "1", "a"}, {"new", "9", "a"}, {"new", "9", "z"}} {
		h.want(h.client(m), "meshswarm@node1", "run@node1")
		h.start(h.client(m))()
	}
	h.want(h.client(node1), "meshswarm@node1-2", "run@node1-2")
}

func TestTwinsKeepTheirNodes(t *testing.T) {
	h := newTestHome(t)
	twin := h.client(Machine{node1.Name, node1.ID, "z"})
	stop := h.start(h.client(node1))
	h.start(twin)()
	stop()
	h.want(twin, "meshswarm@node1-2", "run@node1-2")
	h.want(h.client(node1), "meshswarm@node1", "run@node1")
}

func TestOlderNodeKeepsItsPaths(t *testing.T) {
	h := newTestHome(t)
	plain := h.client(node1).dataDir("")
	stop := h.lock(plain, Owner{})
	h.want(h.client(node2), "meshswarm@node2", "run@node2")
	stop()
	if last, _ := h.client(node2).lastOwner(plain); !last.Unclaimed {
		t.Errorf("the stopped node is claimed: %+v", last)
	}
	h.want(h.client(node1), "meshswarm", "run")
	h.start(h.client(node1))()
	h.want(h.client(node1), "meshswarm", "run")
	h.want(h.client(node2), "meshswarm@node2", "run@node2")
	if got := h.client(node2).findHome().StoppedElsewhere(); !slices.Equal(got, []string{plain}) {
		t.Errorf("stopped elsewhere: %q", got)
	}
}

// The process ID in another machine's lock file may belong to any thread here.
func TestOwnersIDOnAnotherMachine(t *testing.T) {
	h := newTestHome(t)
	h.lock(h.data, Owner{})()
	path := filepath.Join(h.data, lockName)
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	for mode, want := range map[int]bool{os.O_RDONLY: false, os.O_RDWR: true} {
		f, err := os.OpenFile(path, mode, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			if got := (Owner{PID: id}).hasOpen(f); got != want {
				t.Errorf("thread %d with the mode %d: %v", id, mode, got)
			}
		}
		f.Close()
	}
}

func TestLocalHome(t *testing.T) {
	h := newTestHome(t)
	h.start(h.server(node1))()
	h.want(h.server(node2), "meshswarm", "run") // the disk has moved
	if _, err := os.Stat(h.state); err == nil {
		t.Error("a machine was recorded")
	}

	h.start(h.client(node2))() // the home is exported
	h.want(h.server(node1), "meshswarm", "run")
	h.want(h.client(node2), "meshswarm@node2", "run@node2")
	for on, want := range map[*host]string{new(h.server(node1)): node2.Name, new(h.client(node2)): node1.Name} {
		if got := on.findHome().OtherMachines(); !slices.Equal(got, []string{want}) {
			t.Errorf("other machines: %q, want %s", got, want)
		}
	}
}

func TestLocalDataBesideSharedHome(t *testing.T) {
	h := newTestHome(t)
	h.data = t.TempDir()
	h.start(h.client(node1))()
	h.want(h.client(node1), "meshswarm", "run@node1")
}

// On a home that does not look shared, only the lock file shows that a stopped node was another machine's.
func TestMovedNode(t *testing.T) {
	h := newTestHome(t)
	plain := h.server(node1).dataDir("")
	h.start(h.server(node1))()
	for m, want := range map[Machine]bool{node1: false, {"renamed", node1.ID, node1.Card}: false, node2: true} {
		if last, _ := h.server(m).lastOwner(plain); last.Moved != want || last.Elsewhere {
			t.Errorf("on %s: %+v", m.Name, last)
		}
	}

	h.start(h.server(node2))() // it takes the node over, and then follows the advice of `up`
	stop := h.start(h.server(node1))
	h.start(h.server(node2))()
	stop()
	h.want(h.server(node1), "meshswarm", "run")
	h.want(h.server(node2), "meshswarm@node2", "run@node2")
}
