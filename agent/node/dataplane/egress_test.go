package dataplane

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

func newTestLists(t *testing.T) *egressLists {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	return newEgressLists(firewall.New(log), func(string) string { return dir }, log)
}

// listedTask returns a task whose service has a list, unless that is "".
func listedTask(list string, desired swarm.TaskState) state.AssignedTask {
	t := state.AssignedTask{Task: state.Task{ID: "t", ServiceID: "s", DesiredState: desired}}
	if list != "" {
		t.ServiceLabels = map[string]string{egress.Label: list}
	}
	return t
}

func withTask(t state.AssignedTask) state.Assignments {
	return state.Assignments{Tasks: map[string]state.AssignedTask{t.Task.ID: t}}
}

func reaches(f *firewall.Filter, to string) bool {
	_, ok := f.Check(firewall.Destination{To: netip.MustParseAddrPort(to)}, firewall.Pass{})
	return ok
}

func TestTaskFollowsItsList(t *testing.T) {
	const running, removed = swarm.TaskStateRunning, swarm.TaskStateRemove
	e := newTestLists(t)
	e.assign(withTask(listedTask("public", running)))
	f := e.open(listedTask("", running))
	if got := f.List().String(); got != "public" {
		t.Errorf("a task that is attached from an outdated copy has the list %q", got)
	}
	for _, step := range []struct {
		name string
		a    state.Assignments
		want string
	}{
		{"a change", withTask(listedTask("10.0.0.0/8", running)), "10.0.0.0/8"},
		{"no list", withTask(listedTask("", running)), ""},
		{"an invalid list", withTask(listedTask("?", running)), "none"},
		{"the service is gone", withTask(listedTask("", removed)), "none"},
		{"the task is gone", state.Assignments{}, "none"},
	} {
		e.assign(step.a)
		if got := f.List().String(); got != step.want {
			t.Errorf("%s: got %q, want %q", step.name, got, step.want)
		}
	}
}

func TestOtherNodesAreNotPublic(t *testing.T) {
	e := newTestLists(t)
	a := withTask(listedTask("public", swarm.TaskStateRunning))
	var other state.AssignedNode
	other.Mesh.Endpoint, other.ControlAddr = netip.MustParseAddrPort("203.0.113.1:4789"), "203.0.113.2:2377"
	a.Nodes = map[string]state.AssignedNode{"other": other}
	e.assign(a)
	f := e.open(a.Tasks["t"])
	if reaches(f, "203.0.113.1:22") || reaches(f, "203.0.113.2:22") || !reaches(f, "203.0.113.3:22") {
		t.Error("only the third address is public")
	}
}

// A task has cached an address under an earlier agent, and then gets its first list.
func TestFirstListCoversCachedAddress(t *testing.T) {
	e := newTestLists(t)
	e.lookUp = func(_ context.Context, _, name string) ([]netip.Addr, error) {
		if name != "db.example.com." {
			t.Errorf("the node looks up %s", name)
		}
		return []netip.Addr{netip.MustParseAddr("::ffff:192.0.2.7")}, nil
	}
	var wg sync.WaitGroup
	wg.Go(func() { e.run(t.Context()) })
	t.Cleanup(wg.Wait)
	f := e.open(listedTask("", swarm.TaskStateRunning))
	e.assign(withTask(listedTask("db.example.com:5432,*.example.net,10.0.0.0/8", swarm.TaskStateRunning)))
	polltest.Until(t, "the address is allowed", func() bool { return reaches(f, "192.0.2.7:5432") })
}

func TestFirstListRedirectsOwnNameServers(t *testing.T) {
	e := newTestLists(t)
	path := filepath.Join(e.dir("t"), "resolv.conf")
	const before = "search lan\nnameserver 127.0.0.1\nnameserver 192.0.2.53\n"
	if err := os.WriteFile(path, []byte(before), 0o644); err != nil {
		t.Fatal(err)
	}
	e.open(listedTask("", swarm.TaskStateRunning))
	task := listedTask("example.com", swarm.TaskStateRunning)
	task.Spec.ContainerSpec = &swarm.ContainerSpec{
		DNSConfig: &swarm.DNSConfig{Nameservers: []string{"127.0.0.1", "192.0.2.53"}},
	}
	e.assign(withTask(task))
	if got, err := os.ReadFile(path); string(got) != "search lan\nnameserver 127.0.0.1\nnameserver 127.0.0.11\n" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestChangedListIsSavedAtOnce(t *testing.T) {
	var saved []string
	c := Config{Tasks: func(map[string]state.AssignedTask) {}}.assignments()
	c.save = func(a state.Assignments) error {
		saved = append(saved, egress.In(a.Tasks["t"].ServiceLabels).String())
		return nil
	}
	as := newAssignments(c)
	for _, list := range []string{"public", "public", "none"} {
		as.Assign(withTask(listedTask(list, swarm.TaskStateRunning)), func() {})
	}
	if len(saved) != 2 || saved[1] != "none" {
		t.Errorf("saved %q", saved)
	}
}
