package pause

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const nodeEnv = "TEST_PAUSE_PLAN"

// TestMain also plays a node that pauses containers and then waits.
func TestMain(m *testing.M) {
	var plan Plan
	if json.Unmarshal([]byte(os.Getenv(nodeEnv)), &plan) != nil {
		m.Run()
		return
	}
	p, err := Start(plan)
	fmt.Println(err)
	_, _ = io.Copy(io.Discard, os.Stdin)
	_, _ = p.End()
}

// kinds make a plan for one container, and a function that reports whether it is paused.
var kinds = map[string]func(t *testing.T) (Plan, func() bool){
	"Docker": func(t *testing.T) (Plan, func() bool) {
		var paused atomic.Bool
		engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if verb := path.Base(r.URL.Path); strings.Contains(r.URL.Path, "/missing/") {
				http.NotFound(w, r)
			} else if strings.HasSuffix(verb, "pause") {
				paused.Store(verb == "pause")
			}
		}))
		t.Cleanup(engine.Close)
		addr := "tcp://" + engine.Listener.Addr().String()
		return Plan{Engine: addr, Containers: []Container{{ID: "c", Name: "db"}}}, paused.Load
	},
	"built in": func(t *testing.T) (Plan, func() bool) {
		dir, process := t.TempDir(), exec.Command("sleep", "600")
		if err := (shim.Spec{Native: &shim.Native{}}).Write(dir); err != nil {
			t.Fatal(err)
		}
		if err := process.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = process.Process.Kill(), process.Wait() })
		c := Container{ID: "c", Name: "db", Pid: process.Process.Pid, Dir: dir}
		polltest.Until(t, "the process sleeps", func() bool { return state(c.Pid) == "S" })
		return Plan{Engine: "unix://" + dir + "/none", Containers: []Container{c}},
			func() bool { return state(c.Pid) == "T" }
	},
}

func state(pid int) string {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return strings.Fields(string(stat))[2]
}

func TestEnd(t *testing.T) {
	for name, kind := range kinds {
		t.Run(name, func(t *testing.T) {
			plan, paused := kind(t)
			p, err := Start(plan)
			if err != nil || !paused() {
				t.Fatalf("paused: %v, %v", paused(), err)
			}
			if o, err := p.End(); err != nil || !o.Held || o.Took <= 0 || paused() {
				t.Errorf("%+v, %v, paused: %v", o, err, paused())
			}
			plan.Budget = 50 * time.Millisecond
			if p, err = Start(plan); err != nil {
				t.Fatal(err)
			}
			<-p.Over()
			if o, err := p.End(); err != nil || o.Held || paused() {
				t.Errorf("after the budget: %+v, %v, paused: %v", o, err, paused())
			}
		})
	}
}

func TestNodeIsKilledWithItsGroup(t *testing.T) {
	for name, kind := range kinds {
		t.Run(name, func(t *testing.T) {
			plan, paused := kind(t)
			text, _ := json.Marshal(plan)
			node := exec.Command("/proc/self/exe")
			node.Env = append(os.Environ(), nodeEnv+"="+string(text))
			node.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			in, _ := node.StdinPipe()
			defer in.Close()
			out, _ := node.StdoutPipe()
			if err := node.Start(); err != nil {
				t.Fatal(err)
			}
			if line, _ := bufio.NewReader(out).ReadString('\n'); line != "<nil>\n" || !paused() {
				t.Errorf("the node says %q, paused: %v", line, paused())
			}
			_, _ = syscall.Kill(-node.Process.Pid, syscall.SIGKILL), node.Wait()
			polltest.Until(t, "the container runs", func() bool { return !paused() })
			if c := plan.Containers[0]; c.Dir != "" {
				polltest.Until(t, "health checks count",
					func() bool { return !shim.Client{Dir: c.Dir}.PausedSince(time.Now()) })
			}
		})
	}
}

func TestOneCannotBePaused(t *testing.T) {
	plan, paused := kinds["Docker"](t)
	plan.Containers = append(plan.Containers, Container{ID: "missing", Name: "other"})
	p, err := Start(plan)
	if err == nil || !strings.Contains(err.Error(), "container other") {
		t.Errorf("the error is %v", err)
	}
	if o, err := p.End(); err != nil || o.Held || paused() {
		t.Errorf("%+v, %v, paused: %v", o, err, paused())
	}
}

// A shell with job control ends its `fg` when it sees the job stop. Its other job has been stopped by somebody else.
func TestJobControl(t *testing.T) {
	skiptest.Program(t, "bash", "bash")
	dir, shell := t.TempDir(), exec.Command("bash", "-c", "set -m; sleep 600 & sleep 600 & fg %2")
	if err := errors.Join(shim.Spec{Native: &shim.Native{}}.Write(dir), shell.Start()); err != nil {
		t.Fatal(err)
	}
	var all []int
	t.Cleanup(func() {
		for _, pid := range all {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		_ = shell.Wait()
	})
	polltest.Until(t, "the jobs sleep", func() bool {
		all = shim.Processes(shell.Process.Pid)
		return len(all) == 3 && state(all[0])+state(all[1])+state(all[2]) == "SSS"
	})
	_ = syscall.Kill(all[1], syscall.SIGSTOP)
	polltest.Until(t, "the first job stops", func() bool { return state(all[1]) == "T" })
	plan := Plan{Engine: "unix://" + dir + "/none", Containers: []Container{{Name: "db", Pid: all[0], Dir: dir}}}
	for i := range 20 {
		p, err := Start(plan)
		if err != nil {
			t.Fatal(err)
		}
		during := state(all[0]) + state(all[1]) + state(all[2])
		if _, err := p.End(); err != nil || during != "TTT" {
			t.Fatalf("pause %d: states %s, %v", i, during, err)
		}
		var shellState string // not read again below: a job's SIGCHLD can wake the shell at any time
		polltest.Until(t, "the shell waits, or has ended", func() bool {
			shellState = state(all[0])
			return shellState == "S" || shellState == "Z"
		})
		if after := shellState + state(all[1]); after != "ST" {
			t.Fatalf("after pause %d, the shell and the stopped job have the states %s", i, after)
		}
	}
}
