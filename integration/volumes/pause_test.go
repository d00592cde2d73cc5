package volumes

import (
	"archive/tar"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// counter counts in two files, between which lies a large one that has to be read each time.
const counter = `cd /data; head -c 30000000 /dev/zero >m; i=0
while :; do i=$((i+1)); echo $i >t; mv t a; echo $i >t; mv t z; echo >>m; sleep 0.02; done`

// besideWriter checks that exports are of one instant and do no harm, and that a pause ends when the node is killed.
func (k kindsOfNodes) besideWriter(t *testing.T, node string) {
	name, service := k.volume(t), "counter-"+node
	remove := k.service(t, service, name, counter, lab.Unwatched, "--constraint", "node.hostname=="+node,
		"--health-cmd", "test -e /data/z", "--health-interval", "1s", "--health-start-period", "2m",
		"--health-retries", "1")
	defer remove()
	task, last := k.AnyTask(t, service), 0
	dir, err := k.others[node].Docker("", "volume", "inspect", "--format", "{{.Mountpoint}}", name)
	noErrors(t, err)
	count := func() string { text, _ := os.ReadFile(dir + "/z"); return string(text) }
	goesOn := func() {
		was := count()
		lab.Eventually(t, 30*time.Second, "the writer runs", func() error {
			if count() == was {
				return errors.New("it is still at " + was)
			}
			return nil
		})
	}
	for range 2 {
		archive, said := k.export(t, name, "--node", node, "--pause", "1m")
		counts := map[string]int{}
		eachFile(t, archive, func(h *tar.Header, data []byte) {
			counts[filepath.Base(h.Name)], _ = strconv.Atoi(strings.TrimSpace(string(data[:min(20, len(data))])))
		})
		a, z := counts["a"], counts["z"]
		consistent := a == z || a == z+1
		if said != "" || !consistent || z <= last {
			t.Errorf("the counts are %d and %d, after %d: %s", a, z, last, said)
		}
		last = counts["z"]
		goesOn()
	}
	earlier, _ := k.export(t, name, "--node", node, "--pause", "1m")
	k.refused(t, "not be crash-consistent", "volume", "export", "-o", earlier, "--node", node, "--pause", "1ms", name)
	eachFile(t, earlier, func(*tar.Header, []byte) {}) // it is still whole

	agent := lab.AgentOf(t, k.others[node].PID(t))
	lab.Eventually(t, 2*time.Minute, "a node that stands still in a pause", func() error {
		return k.stopInPause(t, node, name, agent, count)
	})
	noErrors(t, syscall.Kill(k.others[node].PID(t), syscall.SIGKILL))
	_ = syscall.Kill(agent, syscall.SIGKILL) // unless it has ended with its parent
	func() {
		defer k.others[node].Up(t)
		goesOn()
	}()
	if now := k.AnyTask(t, service); now != task {
		t.Errorf("task %s has been replaced by %s", task, now)
	}
}

// stopInPause begins an export, and stops the agent while that has paused the writer. If it misses that moment, it
// lets the agent go on.
func (k kindsOfNodes) stopInPause(t *testing.T, node, volume string, agent int, count func() string) error {
	ended, archive := make(chan error, 1), filepath.Join(t.TempDir(), "volume.tar")
	go func() {
		_, err := k.Run("-H", k.Socket(1), "volume", "export", "--node", node, "--pause", "1h", "-o", archive, volume)
		ended <- err
	}()
	for range ctxtime.Ticks(t.Context(), 5*time.Millisecond) {
		if len(ended) > 0 {
			return fmt.Errorf("the export has ended: %v", <-ended)
		} else if hasGuard(agent) {
			break
		}
	}
	noErrors(t, syscall.Kill(agent, syscall.SIGSTOP))
	for range 10 {
		was := count()
		noErrors(t, ctxtime.Sleep(t.Context(), 500*time.Millisecond))
		if count() == was && hasGuard(agent) {
			return nil
		}
	}
	noErrors(t, syscall.Kill(agent, syscall.SIGCONT))
	return fmt.Errorf("the writer was not paused: %v", <-ended)
}

// hasGuard reports whether the process that pauses containers is a child of an agent.
func hasGuard(agent int) bool {
	return slices.ContainsFunc(lab.Children(agent), func(pid int) bool {
		args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return string(args) == "meshswarm-pause\x00"
	})
}
