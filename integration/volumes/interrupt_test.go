package volumes

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// TestInterruptedRestore interrupts the restore of a lost volume over a slow line. The same command then follows that
// restore to its end, and a request for another node is refused.
func TestInterruptedRestore(t *testing.T) {
	skiptest.NotInCI(t)
	c := counting{Machines: lab.NewMachinesWithEngines(t, 3), volume: "data"}
	c.loseLargeVolume(t)
	restore := []string{"volume", "restore", c.volume, "--node", "node3"}

	speedUp := c.Throttle(3, "1mbit")
	first, finish := c.beginRestore(t, restore)
	noErrors(t, first.Signal(os.Interrupt))
	if out, err := finish(); err == nil || !strings.Contains(out, "the same command follows it") {
		t.Errorf("the interrupted command ended with %v:\n%s", err, out)
	}
	var change string
	c.await(t, "the restore to go on", func(s *state.VolumeSet) bool {
		if s.Change != nil {
			change = s.Change.ID
		}
		return s.Change != nil
	})
	out, err := lab.Command(c.Binary, nil, "-H", c.Nodes[0].Host, "volume", "restore", c.volume, "--node", "node1")
	if err == nil || !strings.Contains(out, "a restore of volume data to node node3 is under way") {
		t.Errorf("a restore on another node ended with %v:\n%s", err, out)
	}

	_, finish = c.beginRestore(t, restore)
	speedUp()
	if out, err := finish(); err != nil || !strings.Contains(out, "data is on node3") {
		t.Fatalf("the repeated command ended with %v:\n%s", err, out)
	}
	c.await(t, "the first restore to be the last", func(s *state.VolumeSet) bool { return s.Last.ID == change })
	c.awaitIntactFile(t, "node3")
}

// loseLargeVolume leaves a volume on node2, which is down, with a copy on node1. At 1 Mbit/s, its file takes over four
// minutes.
func (c counting) loseLargeVolume(t *testing.T) {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "image.tar")
	out, err := lab.Command("docker", nil, "-H", lab.EngineHost(t), "save", "--output", archive, images.Tools)
	if err != nil {
		t.Fatal(out, err)
	}
	join := func(i int) {
		c.Join(i, "worker", lab.MachineAddr(1)+":2377", "--advertise-addr", lab.MachineAddr(i))
	}
	c.Start(1, "--advertise-addr", lab.MachineAddr(1))
	join(2)
	c.On(1, "image", "load", "--input", archive)
	c.On(1, "volume", "create", "--node", "node2", c.volume)
	c.On(1, "service", "create", "--name", "app", "--detach", "--stop-grace-period", "1s",
		"--env", "NODE={{.Node.Hostname}}", "--mount", "source="+c.volume+",target=/data",
		"--label", state.LabelVolumeCopies+"=1", "--label", state.LabelVolumePause+"=1m",
		images.Tools, "sh", "-c", "while sleep 1; do :; done")
	lab.Eventually(t, 2*time.Minute, "a large file", func() error {
		_, err := c.inApp("busybox head -c 33554432 /dev/urandom >large && busybox sha256sum large >sum")
		return err
	})
	c.awaitIntactFile(t, "node2")
	c.On(1, "volume", "snapshot", c.volume)
	join(3) // only now, so that it has no copy
	c.PlugCable(2, false)
	lab.ExpectProblem(t, health.CodeNodeDown, "node2")
	lab.ExpectProblem(t, health.CodeLoneImage, "node1")
	lab.Eventually(t, 2*time.Minute, "node2 to be down", func() error {
		if got := c.On(1, "node", "inspect", "--format", "{{.Status.State}}", "node2"); got != "down" {
			return fmt.Errorf("it is %s", got)
		}
		return nil
	})
}

// inApp runs a script in the volume's directory.
func (c counting) inApp(script string) (string, error) {
	out, err := lab.Command(c.Binary, nil, "-H", c.Nodes[0].Host, "service", "exec", "app", "sh", "-c",
		"cd /data && "+script)
	if err != nil {
		return "", fmt.Errorf("%s %w", out, err)
	}
	return out, nil
}

func (c counting) awaitIntactFile(t *testing.T, node string) {
	t.Helper()
	lab.Eventually(t, 2*time.Minute, "the file on "+node, func() error {
		_, err := c.inApp(`[ "$NODE" = ` + node + ` ] && busybox sha256sum -c sum`)
		return err
	})
}

// beginRestore starts a command, and returns when that has reported progress. finish waits for the rest of its output.
func (c counting) beginRestore(t *testing.T, args []string) (_ *os.Process, finish func() (string, error)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, c.Binary, append([]string{"-H", c.Nodes[0].Host}, args...)...)
	pipe, err := cmd.StdoutPipe()
	noErrors(t, err)
	cmd.Stderr = cmd.Stdout
	noErrors(t, cmd.Start())
	out := bufio.NewReader(pipe)
	finish = func() (string, error) {
		rest, _ := io.ReadAll(out)
		return string(rest), cmd.Wait()
	}
	if line, _ := out.ReadString('\n'); !strings.HasPrefix(line, "restoring data on node3") {
		cancel()
		rest, err := finish()
		t.Fatalf("the restore ended with %v:\n%s%s", err, line, rest)
	}
	return cmd.Process, finish
}
