package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// fault is something that happens to one machine for a while.
type fault struct {
	name string
	// ends is set if it may end the machine's tasks.
	ends bool
	// cause returns when the fault is over.
	cause func(s *shop, node int, lasts time.Duration)
}

var (
	freeze = fault{"freeze", false, func(s *shop, i int, lasts time.Duration) {
		s.PlugCable(i, false)
		s.pause(i, lasts)
		s.PlugCable(i, true)
	}}
	// The kernel goes on answering, as when the machine swaps.
	stall = fault{"stall", false, (*shop).pause}
	cut   = fault{"all packets lost", false, func(s *shop, i int, lasts time.Duration) { s.lose(i, 100, lasts) }}
	loss  = fault{"many packets lost", false, func(s *shop, i int, lasts time.Duration) { s.lose(i, 40, lasts) }}
	// The machine runs for a twentieth of the time.
	starve = fault{"CPU starvation", false, func(s *shop, i int, lasts time.Duration) {
		for end := time.Now().Add(lasts); time.Now().Before(end); s.pass(40 * time.Millisecond) {
			s.pause(i, 760*time.Millisecond)
		}
	}}
	full = fault{"full disk", true, (*shop).fill}
	kill = fault{"node killed", false, func(s *shop, i int, lasts time.Duration) {
		s.Kill(i)
		s.pass(lasts)
		s.Start(i)
	}}
	reboot = fault{"all processes killed", true, (*shop).switchOff}
	// It outlasts the wait for a failover, and the time for which clients may fail unnoticed.
	outage = fault{"long outage", true, func(s *shop, i int, lasts time.Duration) {
		s.switchOff(i, lasts+40*time.Second)
	}}
)

// pass lets a fault last. No result depends on the time.
func (s *shop) pass(d time.Duration) { _ = ctxtime.Sleep(s.t.Context(), d) }

// processes returns those of a machine, parents first: the node's, and those of its containers.
func (s *shop) processes(i int) (all []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is right
	for _, file := range files {
		if words, _ := os.ReadFile(file); strings.Contains(string(words), s.Nodes[i-1].Dir+"/d") {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			all = append(all, pid)
		}
	}
	for at := 0; at < len(all); at++ {
		for _, child := range lab.Children(all[at]) {
			if !slices.Contains(all, child) {
				all = append(all, child)
			}
		}
	}
	return all
}

// pause stops a machine's processes. Those that a snapshot has paused stay so.
func (s *shop) pause(i int, lasts time.Duration) {
	s.Disturb()
	var stopped []int
	for _, pid := range s.processes(i) {
		if stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); !strings.Contains(string(stat), ") T ") {
			_ = syscall.Kill(pid, syscall.SIGSTOP) // it may have ended
			stopped = append(stopped, pid)
		}
	}
	s.pass(lasts)
	for _, pid := range slices.Backward(stopped) {
		_ = syscall.Kill(pid, syscall.SIGCONT)
	}
}

// lose drops a share of a machine's packets, in both directions.
func (s *shop) lose(i, percent int, lasts time.Duration) {
	s.Disturb()
	nft := func(rules string) { s.IP("netns", "exec", fmt.Sprint(s.Tag, "-", i), "nft", rules) }
	nft(fmt.Sprintf(`table inet loss {
		chain in { type filter hook prerouting priority 0; iifname eth0 numgen random mod 100 <= %[1]d drop; }
		chain out { type filter hook postrouting priority 0; oifname eth0 numgen random mod 100 <= %[1]d drop; }
	}`, percent-1))
	s.pass(lasts)
	nft("delete table inet loss")
}

// fill keeps a machine's disk full, at least until status says so. Its remedy has to work.
func (s *shop) fill(i int, lasts time.Duration) {
	s.Disturb()
	old := filepath.Join(s.t.TempDir(), "old.tar")
	s.must(lab.Command("tar", nil, "-cf", old, "go.mod"))
	s.On(i, "image", "import", old, "old")
	path := filepath.Join(s.Nodes[i-1].Dir, "d", "ballast")
	f, err := os.Create(path)
	s.must("", err)
	defer os.Remove(path)
	defer f.Close()
	var size int64
	for piece := int64(1 << 30); piece >= 4096; {
		if syscall.Fallocate(int(f.Fd()), 0, size, piece) == nil {
			size += piece
		} else {
			piece /= 2
		}
	}
	end := time.Now().Add(lasts)
	lab.Eventually(s.t, patience, "status names the full disk", func() error {
		all, err := s.look(1 + i%s.managers)
		if err == nil && !slices.ContainsFunc(all.Problems(time.Now()), func(p health.Problem) bool {
			return p.ID == s.ids[i] && p.Severity == health.Error && strings.Contains(p.Text, "left on the disk")
		}) {
			err = fmt.Errorf("%v", all.Problems(time.Now()))
		}
		return err
	})
	s.pass(time.Until(end))
	if out := s.On(i, "image", "prune", "--all", "--force"); !strings.Contains(out, "old:latest") {
		s.t.Errorf("the image was not deleted: %s", out)
	}
}

func (s *shop) switchOff(i int, lasts time.Duration) {
	s.PlugCable(i, false)
	all := s.processes(i)
	for _, sig := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} { // so that none sees another end
		for _, pid := range all {
			_ = syscall.Kill(pid, sig)
		}
	}
	s.Kill(i)
	s.pass(lasts)
	s.PlugCable(i, true)
	s.Start(i)
}
