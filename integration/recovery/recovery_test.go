package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestDrills runs the commands of docs/guides/recovery.md.
func TestDrills(t *testing.T) {
	volume, engine := fmt.Sprintf("drill%d", os.Getpid()), lab.EngineHost(t)
	t.Cleanup(func() { // after the lab's end
		out, err := lab.Command("docker", []string{"DOCKER_HOST=" + engine}, "volume", "rm", "--force", volume)
		if err != nil {
			t.Errorf("%v: %s", err, out)
		}
	})
	l := lab.New(t, 4, 3)
	l.DetectFailures(t)
	l.On(t, 1, "service", "create", "--name", "first", "--update-monitor", "1ms", "--replicas", "2", images.Probe)
	if err := os.WriteFile(filepath.Join(l.Dir, "backup.key"), []byte("correct horse battery\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	l.Control(t, "kill", "node3")
	l.NodesAre(t, 1, "node3 Down Unreachable")
	l.RunDocumented(t, 1, "Replace a lost manager", 0)
	l.NodesAre(t, 1, "node2 Ready Reachable", "node4 Ready Reachable")

	out, err := l.Run("-H", l.Socket(1), "swarm", "init", "--force-new-cluster")
	if err == nil || !strings.Contains(out, "has a leader") {
		t.Errorf("forced despite a leader: %v\n%s", err, out)
	}
	l.Control(t, "kill", "node2")
	l.Control(t, "kill", "node4")
	l.RunDocumented(t, 1, "Recover from lost quorum", 0)
	l.NodesAre(t, 1, "node1 Ready Reachable", "node2 Down ", "node4 Down ")
	l.Control(t, "start", "node2")
	l.NodesAre(t, 1, "node2 Ready ")
	l.RunDocumented(t, 1, "Recover from lost quorum", 1)
	for i := 1; i <= 2; i++ {
		l.NodesAre(t, i, "node1 Ready Reachable", "node2 Ready Reachable")
	}
	// The new cluster began with a state in which node1 is the only manager. If the node returns to that state, it
	// waits for the later entries.
	l.On(t, 1, "node", "demote", "node1")
	l.NodesAre(t, 2, "node1 Ready ", "node2 Ready Reachable")
	l.On(t, 2, "node", "promote", "node1")
	for i := 1; i <= 2; i++ {
		l.NodesAre(t, i, "node1 Ready Reachable", "node2 Ready Reachable")
	}

	l.On(t, 1, "service", "create", "--name", "db", "--update-monitor", "1ms", "--constraint", "node.ip=="+lab.Addr(1),
		"--mount", "type=volume,source="+volume+",target=/data", images.Probe)
	writers := func() string {
		return l.OnEngine(t, "ps", "--format", `{{.Label "meshswarm.node"}}`, "--filter", "volume="+volume)
	}

	backup := filepath.Join(l.Dir, "swarm.backup")
	l.RunDocumented(t, 2, "Back up the state to a file", 0)
	if info, err := os.Stat(backup); err != nil || info.Mode() != 0o600 {
		t.Fatalf("backup: %v %v", info, err)
	}
	l.On(t, 1, "service", "create", "--detach", "--name", "later", images.Probe)
	checkRefusedRestores(t, l, backup)
	id := l.On(t, 1, "node", "inspect", "--format", "{{.ID}}", "self")
	l.Control(t, "kill", "node1")
	l.Control(t, "kill", "node2")
	if err := os.RemoveAll(l.Data(1)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		lab.CheckStatus(t)
		if out, err := l.Run("-H", l.Socket(1), "down"); err != nil {
			t.Errorf("end the restored node: %v\n%s", err, out)
		}
	})
	if out := l.RunDocumented(t, 1, "Restore after all managers are lost", 0); strings.Contains(out, "nginx") {
		t.Errorf("up suggests a first deploy instead of the rest of the recovery:\n%s", out)
	}
	l.Control(t, "start", "node2")
	l.Control(t, "start", "node4")
	l.NodesAre(t, 1, "node1 Down ", "node2 Ready ", "node4 Ready ")
	l.AwaitReplicas(t, time.Minute, "first", "2/2")
	if got, _ := l.Replicas(1, "later"); got != "" {
		t.Errorf("a service from after the backup: %s", got)
	}

	// The machine's engine still runs the lost node's containers. Two tasks must never write to the same volume.
	if got := writers(); got != id {
		t.Errorf("nodes whose tasks write to the volume: %q, want the lost one, %q", got, id)
	}
	l.On(t, 1, "node", "rm", "--force", "node1")
	// The new node has another host name, so it does not take the volume for its own.
	l.PsShows(t, "db", "which was on the removed node node1")
	l.On(t, 1, "volume", "create", volume)
	lab.Eventually(t, time.Minute, "the new node's task instead of the lost one's", func() error {
		got := writers()
		if strings.Count(got, "\n") > 1 {
			t.Fatalf("two tasks write to one volume, of nodes\n%s", got)
		}
		if got == "" || got == id {
			return fmt.Errorf("nodes whose tasks write to the volume: %q", got)
		}
		return nil
	})
}

// checkRefusedRestores tries to restore into the wrong place, and with wrong files and keys.
func checkRefusedRestores(t *testing.T, l *lab.Lab, backup string) {
	t.Helper()
	whole, err := os.ReadFile(backup)
	if err != nil {
		t.Fatal(err)
	}
	file := func(name string, content []byte) string {
		path := filepath.Join(l.Dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	changed := bytes.Clone(whole)
	changed[len(changed)/2]++
	key, empty := filepath.Join(l.Dir, "backup.key"), filepath.Join(l.Dir, "empty")
	for _, c := range []struct{ name, file, key, dir, want string }{
		{"wrong key", backup, file("wrong.key", []byte("incorrect horse")), empty, "does not open"},
		{"damaged", file("changed", changed), key, empty, "damaged"},
		{"cut", file("cut", whole[:len(whole)-9]), key, empty, "not complete"},
		{"no backup", key, key, empty, "not a backup"},
		{"a node that runs", backup, key, l.Data(1), "already runs"},
		{"a state", backup, key, l.Data(4), "in this swarm already"},
	} {
		out, err := l.Run("restore", "--data-dir", c.dir, "--passphrase-file", c.key, c.file)
		if err == nil || !strings.Contains(out, c.want) {
			t.Errorf("restore, %s: %v\n%s", c.name, err, out)
		}
	}
}

// TestStorageFails: a manager whose disk fails stops managing and reports it, keeps its tasks, and gets a new copy of
// the state.
func TestStorageFails(t *testing.T) {
	l := lab.New(t, 3, 3)
	l.DetectFailures(t)
	l.On(t, 1, "service", "create", "--name", "each", "--update-monitor", "1ms", "--mode", "global", images.Probe)
	victim := 1 + l.Leader(t, 1)%3
	other := 1 + victim%3
	name := fmt.Sprintf("node%d", victim)

	t.Run("sync", func(t *testing.T) {
		end := inject(t, l, victim, "fsync,fdatasync:error=EIO")
		writes := 0
		lab.Eventually(t, time.Minute, "the end of its management", func() error {
			writes++ // its disk fails at the first write after strace has attached to the writing thread
			l.On(t, other, "node", "update", "--label-add", fmt.Sprint("a=", writes), name)
			return l.NodesShow(other, name+" Ready Unreachable")
		})
		lab.Eventually(t, time.Minute, "a report of the failed disk", func() error {
			out, err := l.TryDocker(victim, "info", "--format", "{{.Swarm.LocalNodeState}} {{.Swarm.Error}}")
			if err != nil || !strings.Contains(out, "error") || !strings.Contains(out, "raft.db") {
				return fmt.Errorf("%s %w", out, lab.ErrOr(err))
			}
			return nil
		})
		lab.Eventually(t, time.Minute, "tasks meanwhile", func() error {
			if got, err := l.Replicas(other, "each"); err != nil || got != "3/3" {
				return fmt.Errorf("%s %w", got, lab.ErrOr(err))
			}
			return nil
		})
		end()
		l.NodesAre(t, other, name+" Ready Reachable")
	})

	l.Control(t, "kill", name)
	path := filepath.Join(l.Data(victim), "raft", "raft.db")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	clear(data[len(data)/4:])
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := l.Run("lab", "start", "--dir", l.Dir, name) // it may report that it does not manage yet
	t.Log(out, err)
	l.NodesAre(t, other, name+" Ready Reachable")
	l.NodesAre(t, victim, name+" Ready Reachable")
	if _, err := os.Stat(filepath.Join(l.Data(victim), "raft.damaged")); err != nil {
		t.Errorf("the damaged copy: %v", err)
	}
}

// inject makes system calls of a node fail until end is called.
func inject(t *testing.T, l *lab.Lab, i int, what string) (end func()) {
	t.Helper()
	strace := skiptest.Program(t, "strace", "strace")
	var pid string
	for line := range strings.SplitSeq(l.Control(t, "ps"), "\n") {
		if f := strings.Fields(line); len(f) > 3 && f[0] == fmt.Sprintf("node%d", i) {
			parent, _ := strconv.Atoi(f[3])
			pid = strconv.Itoa(lab.AgentOf(t, parent))
		}
	}
	call, _, _ := strings.Cut(what, ":")
	var out bytes.Buffer
	cmd := exec.Command(strace, "-f", "-qq", "-p", pid, "-o", filepath.Join(l.Dir, "strace"),
		"-e", "trace="+call, "-e", "inject="+what)
	cmd.Stderr = &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	end = func() {
		_ = cmd.Process.Signal(syscall.SIGINT)
		ended <- <-ended
	}
	lab.Eventually(t, time.Minute, "strace attached", func() error {
		select {
		case err := <-ended:
			ended <- err
			skiptest.Lacks(t, "strace may not trace the node (it takes CAP_SYS_PTRACE): %v %s", err, out.String())
		default:
		}
		status, err := os.ReadFile("/proc/" + pid + "/status")
		if err == nil && strings.Contains(string(status), "TracerPid:\t0\n") {
			err = errors.New("not yet")
		}
		return err
	})
	t.Cleanup(end)
	return end
}
