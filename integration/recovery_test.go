package integration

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
)

// runDocumented runs the commands of block n (from 0) under a heading of docs/recovery.md, with node i's data directory
// and socket.
func (l *lab) runDocumented(t *testing.T, i int, heading string, n int) string {
	t.Helper()
	text, err := os.ReadFile("../docs/recovery.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, ok := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := strings.Split(section, "\n```\n")
	if !ok || len(blocks) <= 2*n+1 {
		t.Fatalf("docs/recovery.md has no block %d under %q", n, heading)
	}
	var all strings.Builder
	for _, line := range strings.Split(blocks[2*n+1], "\n") {
		args := strings.Fields(strings.ReplaceAll(line, "192.0.2.1", addrOf(i)))[1:]
		for j, a := range args {
			if strings.HasPrefix(a, "backup.key") || strings.HasPrefix(a, "swarm.backup") {
				args[j] = filepath.Join(l.dir, a)
			}
		}
		switch args[0] {
		case "up":
			args = append(args, "--data-dir", l.data(i), "--socket", strings.TrimPrefix(l.socket(i), "unix://"),
				"--docker-host", l.engine)
		case "restore":
			args = append(args[:1:1], append([]string{"--data-dir", l.data(i)}, args[1:]...)...)
		}
		var out string
		// After the loss of managers, the swarm may refuse commands for a moment.
		eventually(t, time.Minute, line, func() error {
			out, err = runCommand(l.bin, []string{"MESHSWARM_HOST=" + l.socket(i)}, args...)
			if err != nil {
				return fmt.Errorf("%s %w", out, err)
			}
			return nil
		})
		all.WriteString(out)
	}
	return all.String()
}

// data returns node i's data directory.
func (l *lab) data(i int) string { return filepath.Join(l.dir, fmt.Sprintf("node%d", i), "data") }

// nodesAre waits until node i shows these lines of "name status manager-status".
func (l *lab) nodesAre(t *testing.T, i int, want ...string) {
	t.Helper()
	eventually(t, time.Minute, strings.Join(want, ", "), func() error { return l.nodesShow(i, want...) })
}

// nodesShow checks once. The leader counts as "Reachable", because it may change at any time.
func (l *lab) nodesShow(i int, want ...string) error {
	out, err := l.run("-H", l.socket(i), "node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}")
	out = strings.ReplaceAll(out, " Leader\n", " Reachable\n")
	for _, w := range want {
		if !strings.Contains(out, w+"\n") {
			return fmt.Errorf("%s %w", out, errOr(err))
		}
	}
	return err
}

// TestDrills runs the commands of docs/recovery.md.
func TestDrills(t *testing.T) {
	long(t)
	volume, engine := fmt.Sprintf("drill%d", os.Getpid()), engineHost(t)
	t.Cleanup(func() { // after the lab's end
		out, err := runCommand("docker", []string{"DOCKER_HOST=" + engine}, "volume", "rm", "--force", volume)
		if err != nil {
			t.Errorf("%v: %s", err, out)
		}
	})
	l := newLab(t, 4, 3)
	l.on(t, 1, "service", "create", "--name", "first", "--update-monitor", "1ms", "--replicas", "2", imageProbe)
	if err := os.WriteFile(filepath.Join(l.dir, "backup.key"), []byte("correct horse battery\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	l.lab(t, "kill", "node3")
	l.nodesAre(t, 1, "node3 Down Unreachable")
	l.runDocumented(t, 1, "A manager is lost", 0)
	l.nodesAre(t, 1, "node2 Ready Reachable", "node4 Ready Reachable")

	out, err := l.run("-H", l.socket(1), "swarm", "init", "--force-new-cluster")
	if err == nil || !strings.Contains(out, "has a leader") {
		t.Errorf("forced despite a leader: %v\n%s", err, out)
	}
	l.lab(t, "kill", "node2")
	l.lab(t, "kill", "node4")
	l.runDocumented(t, 1, "The majority is lost", 0)
	l.nodesAre(t, 1, "node1 Ready Reachable", "node2 Down ", "node4 Down ")
	l.lab(t, "start", "node2")
	l.nodesAre(t, 1, "node2 Ready ")
	l.runDocumented(t, 1, "The majority is lost", 1)
	for i := 1; i <= 2; i++ {
		l.nodesAre(t, i, "node1 Ready Reachable", "node2 Ready Reachable")
	}
	// The new cluster began with a state in which node1 is the only manager. If the node returns to that state, it
	// waits for the later entries.
	l.on(t, 1, "node", "demote", "node1")
	l.nodesAre(t, 2, "node1 Ready ", "node2 Ready Reachable")
	l.on(t, 2, "node", "promote", "node1")
	for i := 1; i <= 2; i++ {
		l.nodesAre(t, i, "node1 Ready Reachable", "node2 Ready Reachable")
	}

	l.on(t, 1, "service", "create", "--name", "db", "--update-monitor", "1ms", "--constraint", "node.ip=="+addrOf(1),
		"--mount", "type=volume,source="+volume+",target=/data", imageProbe)
	writers := func() string {
		return l.engineDo(t, "ps", "--format", `{{.Label "meshswarm.node"}}`, "--filter", "volume="+volume)
	}

	backup := filepath.Join(l.dir, "swarm.backup")
	l.runDocumented(t, 2, "All managers are lost", 0)
	if info, err := os.Stat(backup); err != nil || info.Mode() != 0o600 {
		t.Fatalf("backup: %v %v", info, err)
	}
	l.on(t, 1, "service", "create", "--detach", "--name", "later", imageProbe)
	l.checkRefusedRestores(t, backup)
	id := l.on(t, 1, "node", "inspect", "--format", "{{.ID}}", "self")
	l.lab(t, "kill", "node1")
	l.lab(t, "kill", "node2")
	if err := os.RemoveAll(l.data(1)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if out, err := l.run("-H", l.socket(1), "down"); err != nil {
			t.Errorf("end the restored node: %v\n%s", err, out)
		}
	})
	l.runDocumented(t, 1, "All managers are lost", 1)
	l.lab(t, "start", "node2")
	l.lab(t, "start", "node4")
	l.nodesAre(t, 1, "node1 Down ", "node2 Ready ", "node4 Ready ")
	l.awaitReplicas(t, time.Minute, "first", "2/2")
	if got, _ := l.replicas(1, "later"); got != "" {
		t.Errorf("a service from after the backup: %s", got)
	}

	// The machine's engine still runs the lost node's containers. Two tasks must never write to the same volume.
	if got := writers(); got != id {
		t.Errorf("nodes whose tasks write to the volume: %q, want the lost one, %q", got, id)
	}
	l.on(t, 1, "node", "rm", "--force", "node1")
	eventually(t, time.Minute, "the new node's task instead of the lost one's", func() error {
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
func (l *lab) checkRefusedRestores(t *testing.T, backup string) {
	t.Helper()
	whole, err := os.ReadFile(backup)
	if err != nil {
		t.Fatal(err)
	}
	file := func(name string, content []byte) string {
		path := filepath.Join(l.dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	changed := bytes.Clone(whole)
	changed[len(changed)/2]++
	key, empty := filepath.Join(l.dir, "backup.key"), filepath.Join(l.dir, "empty")
	for _, c := range []struct{ name, file, key, dir, want string }{
		{"wrong key", backup, file("wrong.key", []byte("incorrect horse")), empty, "does not open"},
		{"damaged", file("changed", changed), key, empty, "damaged"},
		{"cut", file("cut", whole[:len(whole)-9]), key, empty, "not complete"},
		{"no backup", key, key, empty, "not a backup"},
		{"a node that runs", backup, key, l.data(1), "already runs"},
		{"a state", backup, key, l.data(4), "in this swarm already"},
	} {
		out, err := l.run("restore", "--data-dir", c.dir, "--passphrase-file", c.key, c.file)
		if err == nil || !strings.Contains(out, c.want) {
			t.Errorf("restore, %s: %v\n%s", c.name, err, out)
		}
	}
}

// TestStorageFails: a manager whose disk fails stops managing and reports it, keeps its tasks, and gets a new copy of
// the state.
func TestStorageFails(t *testing.T) {
	long(t)
	l := newLab(t, 3, 3)
	l.on(t, 1, "service", "create", "--name", "each", "--update-monitor", "1ms", "--mode", "global", imageProbe)
	victim := 1 + l.leader(t, 1)%3
	other := 1 + victim%3
	name := fmt.Sprintf("node%d", victim)

	t.Run("sync", func(t *testing.T) {
		end := l.inject(t, victim, "fsync,fdatasync:error=EIO")
		writes := 0
		eventually(t, time.Minute, "the end of its management", func() error {
			writes++ // its disk fails at the first write after strace has attached to the writing thread
			l.on(t, other, "node", "update", "--label-add", fmt.Sprint("a=", writes), name)
			return l.nodesShow(other, name+" Ready Unreachable")
		})
		eventually(t, time.Minute, "a report of the failed disk", func() error {
			out, err := l.tryDocker(victim, "info", "--format", "{{.Swarm.LocalNodeState}} {{.Swarm.Error}}")
			if err != nil || !strings.Contains(out, "error") || !strings.Contains(out, "raft.db") {
				return fmt.Errorf("%s %w", out, errOr(err))
			}
			return nil
		})
		eventually(t, time.Minute, "tasks meanwhile", func() error {
			if got, err := l.replicas(other, "each"); err != nil || got != "3/3" {
				return fmt.Errorf("%s %w", got, errOr(err))
			}
			return nil
		})
		end()
		l.nodesAre(t, other, name+" Ready Reachable")
	})

	l.lab(t, "kill", name)
	path := filepath.Join(l.data(victim), "raft", "raft.db")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	clear(data[len(data)/4:])
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := l.run("lab", "start", "--dir", l.dir, name) // it may report that it does not manage yet
	t.Log(out, err)
	l.nodesAre(t, other, name+" Ready Reachable")
	l.nodesAre(t, victim, name+" Ready Reachable")
	if _, err := os.Stat(filepath.Join(l.data(victim), "raft.damaged")); err != nil {
		t.Errorf("the damaged copy: %v", err)
	}
}

// inject makes system calls of a node fail until end is called.
func (l *lab) inject(t *testing.T, i int, what string) (end func()) {
	t.Helper()
	strace, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("strace is not installed: apt-get install strace")
	}
	var pid string
	for _, line := range strings.Split(l.lab(t, "ps"), "\n") {
		if f := strings.Fields(line); len(f) > 3 && f[0] == fmt.Sprintf("node%d", i) {
			parent, _ := strconv.Atoi(f[3])
			pid = strconv.Itoa(agentOf(t, parent))
		}
	}
	call, _, _ := strings.Cut(what, ":")
	var out bytes.Buffer
	cmd := exec.Command(strace, "-f", "-qq", "-p", pid, "-o", filepath.Join(l.dir, "strace"),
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
	eventually(t, time.Minute, "strace attached", func() error {
		select {
		case err := <-ended:
			ended <- err
			t.Skipf("strace may not trace the node here (it takes root, or CAP_SYS_PTRACE): %v %s", err, out.String())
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
