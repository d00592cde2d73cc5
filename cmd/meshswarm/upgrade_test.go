package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/system"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// upgradeSwarm is a manager's socket. Its nodes run the program with the sum "old", and change at once.
type upgradeSwarm struct {
	mu       sync.Mutex
	nodes    map[string]*swarm.Node
	programs map[string]*api.Program
	failing  string // the node that keeps its program
	breaks   string // the node that can start no container with another program
	noLeader bool
	level    int
	changes  []string // NODE:SUM
}

var noStart = swarm.NodeStatus{State: swarm.NodeStateDisconnected, Message: state.NoStart + ": forbidden"}

func newUpgradeSwarm() *upgradeSwarm {
	s := &upgradeSwarm{nodes: map[string]*swarm.Node{}, programs: map[string]*api.Program{}}
	s.level = state.Level
	for _, name := range []string{"a-leader", "w10", "w2", "z-manager"} {
		n := &swarm.Node{ID: name, Status: swarm.NodeStatus{State: swarm.NodeStateReady}}
		n.Description.Hostname = name
		if name[0] != 'w' {
			n.ManagerStatus = &swarm.ManagerStatus{Leader: name[0] == 'a', Reachability: swarm.ReachabilityReachable}
		}
		state.SetProgram(&n.Description, state.Program{Version: "1.0", Level: state.Level})
		s.nodes[name] = n
		s.programs[name] = &api.Program{Version: "1.0", Arch: runtime.GOARCH, SHA256: "old", InstalledSHA256: "old"}
	}
	return s
}

func (s *upgradeSwarm) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var answer any
	_, _ = io.Copy(io.Discard, r.Body)
	switch path := strings.Split(r.URL.Path, "/")[1:]; {
	case len(path) == 1: // _ping
	case path[1] == "info":
		answer = system.Info{Swarm: swarm.Info{NodeID: "a-leader", ControlAvailable: true}}
	case s.noLeader && path[0] != "meshswarm":
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == api.RouteIndex.Path:
		w.Header().Set(api.LevelHeader, fmt.Sprint(s.level))
	case len(path) == 2:
		var all []*swarm.Node
		for _, n := range s.nodes {
			all = append(all, n)
		}
		answer = all
	case len(path) == 3 && s.nodes[path[2]] != nil:
		answer = s.nodes[path[2]]
	case path[1] == "nodes" && path[0] != "meshswarm":
		w.WriteHeader(http.StatusNotFound)
	case path[3] == "program":
		answer = s.programs[path[2]]
	case path[2] == s.failing:
		s.programs[path[2]].Failure = "no disk"
	default:
		s.programs[path[2]].SHA256 = r.FormValue("sha256")
		if path[2] == s.breaks {
			s.nodes[s.breaks].Status = noStart
			if r.FormValue("sha256") == "old" {
				s.nodes[s.breaks].Status = swarm.NodeStatus{State: swarm.NodeStateReady}
			}
		}
		s.changes = append(s.changes, fmt.Sprintf("%s:%.3s", path[2], r.FormValue("sha256")))
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// ownRelease returns a release's directory with the test's program, which is built from this package, and its sum.
func ownRelease(t *testing.T) (dir, sum string) {
	t.Helper()
	dir, name := t.TempDir(), "meshswarm-linux-"+runtime.GOARCH
	self, _ := os.Executable()
	program, err := os.ReadFile(self)
	sum = fmt.Sprintf("%x", sha256.Sum256(program))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, name), program, 0o600) // not executable: it would run the tests
	}
	if err == nil {
		sums := fmt.Sprintf("%s  %s\r\n00  meshswarm-linux-other\n00  install.sh\n", sum, name)
		err = os.WriteFile(filepath.Join(dir, "SHA256SUMS"), []byte(sums), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir, sum
}

func TestUpgradeCommand(t *testing.T) {
	dir, sum := ownRelease(t)
	for name, c := range map[string]struct {
		args    string
		prepare func(*upgradeSwarm)
		changes string
		says    string
		fails   bool
	}{
		"all":  {args: "--to DIR", changes: "z-manager:NEW w2:NEW w10:NEW a-leader:NEW", says: "4 nodes upgraded"},
		"some": {args: "--to DIR --sha256 SUM self w2 w2", changes: "w2:NEW a-leader:NEW"},
		"dry":  {args: "--to DIR --dry-run", says: "replace"},
		"a node fails": {
			args: "--to DIR", prepare: func(s *upgradeSwarm) { s.failing = "w10" },
			changes: "z-manager:NEW w2:NEW w2:old z-manager:old", says: "w10: no disk", fails: true,
		},
		"a node without containers": {
			args: "--to DIR", prepare: func(s *upgradeSwarm) { s.nodes["a-leader"].Status = noStart },
			changes: "z-manager:NEW w2:NEW w10:NEW a-leader:NEW", says: "a-leader cannot start containers now",
		},
		"a node loses its containers": {
			args: "--to DIR --timeout 3s", prepare: func(s *upgradeSwarm) { s.breaks = "w2" },
			changes: "z-manager:NEW w2:NEW w2:old z-manager:old", says: "there: forbidden; drain the node", fails: true,
		},
		"a drained node loses its containers": {
			args: "--to DIR w2", changes: "w2:NEW",
			prepare: func(s *upgradeSwarm) { s.breaks, s.nodes["w2"].Spec.Availability = "w2", "drain" },
		},
		"down, and done before": {
			args: "--to DIR", changes: "z-manager:NEW a-leader:NEW", says: "upgrade it when it is back",
			prepare: func(s *upgradeSwarm) {
				s.nodes["w2"].Status.State = swarm.NodeStateDown
				s.programs["w10"].SHA256, s.programs["w10"].InstalledSHA256 = sum, sum
			},
		},
		"without a leader": {
			args: "--to DIR self", changes: "self:NEW",
			prepare: func(s *upgradeSwarm) { s.noLeader, s.programs["self"] = true, s.programs["a-leader"] },
		},
		"no manager to spare": {
			args: "--to DIR --dry-run", says: "With 1 of 3 managers down",
			prepare: func(s *upgradeSwarm) {
				s.nodes["w2"].Status.State, s.nodes["w2"].ManagerStatus = swarm.NodeStateDown, &swarm.ManagerStatus{}
			},
		},
		"a package": {
			args: "--to DIR", prepare: func(s *upgradeSwarm) { s.programs["w2"].NotReplaceable = "apt\x1b" },
			says: "w2: apt\\x1b\nNo node was changed", fails: true,
		},
		"a package that is installed": {
			args: "", changes: "w2:deb",
			prepare: func(s *upgradeSwarm) {
				s.programs["w2"].NotReplaceable, s.programs["w2"].InstalledSHA256 = "apt", "deb"
			},
		},
		"another architecture": {
			args: "--to DIR", prepare: func(s *upgradeSwarm) { s.programs["w2"].Arch = "other" },
			says: "no binary for its architecture, other", fails: true,
		},
		"an old swarm": {
			args: "--to DIR", prepare: func(s *upgradeSwarm) { s.level = state.Oldest - 1 },
			says: state.ErrOldSwarm.Error() + ". No node was changed", fails: true,
		},
		"an old node without a leader": {
			args: "--to DIR self", says: state.ErrOldSwarm.Error(), fails: true,
			prepare: func(s *upgradeSwarm) {
				s.noLeader = true
				s.programs["self"] = &api.Program{Version: "0.4.0", Arch: runtime.GOARCH}
			},
		},
		"a node that was down when the level rose": {
			args: "--to DIR", changes: "z-manager:NEW w10:NEW a-leader:NEW",
			prepare: func(s *upgradeSwarm) {
				s.nodes["w2"].Status.State = swarm.NodeStateDown
				state.SetProgram(&s.nodes["w2"].Description, state.Program{Level: state.Oldest - 1})
			},
		},
		"another sum": {args: "--to DIR --sha256 00", says: "--sha256 does not name", fails: true},
		"no program":  {args: "--to DIR/SHA256SUMS", says: "not a meshswarm binary", fails: true},
		"no --to":     {args: "DIR", says: "a file, not a node: meshswarm upgrade --to", fails: true},
		"no release":  {args: "--to DIR/..", says: "not the directory of a release", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newUpgradeSwarm()
			if c.prepare != nil {
				c.prepare(s)
			}
			node := httptest.NewServer(s)
			var out strings.Builder
			args := "meshswarm -H tcp://" + node.Listener.Addr().String() + " upgrade " + c.args
			words := strings.Fields(strings.NewReplacer("SUMS", "SUMS", "DIR", dir, "SUM", sum).Replace(args))
			err := (&command.Program{Out: &out, Err: &out, Commands: commands(nil)}).Run(t.Context(), words)
			node.Close()
			fmt.Fprintln(&out, err)
			if (err != nil) != c.fails || !strings.Contains(out.String(), c.says) {
				t.Errorf("want %q:\n%s", c.says, &out)
			}
			want := strings.ReplaceAll(c.changes, "NEW", sum[:3])
			if got := strings.Join(s.changes, " "); got != want {
				t.Errorf("changes: %s, want %s", got, want)
			}
		})
	}
}
