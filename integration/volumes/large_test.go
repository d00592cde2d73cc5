package volumes

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

var shrink = flag.Int("shrink", 1, "BenchmarkLargeVolumes divides its sizes by this")

// BenchmarkLargeVolumes measures the peak memory of holder, keeper and copier, and the pause. Use -benchtime 1x. No two
// blocks are the same, but they compress well, so that the disk needs little more than the volume's size.
func BenchmarkLargeVolumes(b *testing.B) {
	b.Run("10GiB", func(b *testing.B) {
		measureCopies(b, true, func(dir string) {
			f, err := os.Create(dir + "/large")
			noErrors(b, err)
			block := make([]byte, snapshot.BlockSize)
			for range 10 << 30 / snapshot.BlockSize / *shrink {
				_, _ = rand.Read(block[:512])
				_, err := f.Write(block)
				noErrors(b, err)
			}
			noErrors(b, f.Close())
		})
	})
	b.Run("million-files", func(b *testing.B) {
		measureCopies(b, false, func(dir string) {
			for i := range 1000 / *shrink {
				noErrors(b, os.Mkdir(fmt.Sprint(dir, "/", i), 0o755))
				for j := range 1000 {
					noErrors(b, os.WriteFile(fmt.Sprint(dir, "/", i, "/file-", j), fmt.Append(nil, i, j), 0o644))
				}
			}
		})
	})
}

// measureCopies takes copies of a volume in which a task writes to a small file, and with busy also to "large".
func measureCopies(b *testing.B, busy bool, fill func(dir string)) {
	lab.AsRoot(b, "write into the engine's volumes")
	name := kindsOfNodes{Lab: &lab.Lab{Engine: lab.EngineHost(b)}}.volume(b) // it is removed after the lab's end
	k := kindsOfNodes{lab.New(b, 1, 1), map[string]*lab.SoleNode{}}
	k.join(b, "keeper", lab.NewSoleNode, "--runtime", "builtin")
	k.On(b, 1, "volume", "create", "--node", "node1", name)
	dir := strings.TrimSpace(k.On(b, 1, "volume", "inspect", "--format", "{{.Mountpoint}}", name))
	root, err := os.Open(dir)
	noErrors(b, err)
	fill(dir)
	noErrors(b, unix.Syncfs(int(root.Fd())), root.Close())

	own, copier, begun := api.New(lab.Connect(b, k.Socket(1))), 0, time.Now()
	next := func() (s state.VolumeSet) {
		since := time.Now()
		for range ctxtime.Ticks(b.Context(), 100*time.Millisecond) {
			copier = max(copier, copierPeak(name))
			s, _ = own.VolumeSet(b.Context(), name)
			if s.Status.Err != "" || time.Since(since) > 10*time.Minute {
				b.Fatalf("no copy: %+v", s)
			} else if len(s.Keepers) > 0 && s.Copy(s.Keepers[0]).Taken.After(since) {
				break
			}
		}
		return s
	}
	k.On(b, 1, "service", "create", "--detach", "--name", "writer", "--stop-grace-period", "1s",
		"--mount", "target=/data,source="+name, "--label", "meshswarm.volumes.copies=1",
		"--label", "meshswarm.volumes.every=10s", "--label", "meshswarm.volumes.pause=1m", images.Tools, "sh", "-c",
		`cd /data; while sleep 0.1; do echo >>small; test -e busy && echo >>large; done`)
	next()
	b.ReportMetric(time.Since(begun).Seconds(), "s/first-copy")
	b.ReportMetric(next().Status.Pause.Seconds(), "s/pause")
	if busy {
		noErrors(b, os.WriteFile(dir+"/busy", nil, 0o644), ctxtime.Sleep(b.Context(), time.Second))
		b.ReportMetric(next().Status.Pause.Seconds(), "s/pause-all-busy")
	}
	for what, parent := range map[string]int{"holder": k.Parents(b)[0], "keeper": k.others["keeper"].PID(b)} {
		peak := lab.ProcKiB(b, fmt.Sprintf("/proc/%d/status", lab.AgentOf(b, parent)), "VmHWM:")
		b.ReportMetric(float64(peak)/1024, "MiB-"+what)
	}
	if copier == 0 {
		b.Fatal("no copier was seen")
	}
	b.ReportMetric(float64(copier)/(1<<20), "MiB-copier")
}

// copierPeak returns the most bytes that the copier of a volume of Docker has had in memory; 0 if none runs.
func copierPeak(volume string) int {
	all, _ := procfs.AllProcs()
	for _, p := range all {
		if args, _ := p.CmdLine(); len(args) == 3 && args[1] == "copier" {
			mounts, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", p.PID))
			if status, err := p.NewStatus(); err == nil && strings.Contains(string(mounts), volume) {
				return int(status.VmHWM)
			}
		}
	}
	return 0
}
