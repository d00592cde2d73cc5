package replication

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// afterCopy still counts as part of a copy, once the keeper has it. The nodes apply the retention then.
const afterCopy = 5 * time.Second

// BenchmarkPostgres measures moves, copies and failovers while pgbench runs as fast as it can. Each part is repeated as
// often as -benchtime says. Docker's node is the first holder.
func BenchmarkPostgres(b *testing.B) {
	for _, size := range []struct {
		name  string
		scale int
	}{{"256MiB", 17}, {"1GiB", 68}} {
		b.Run(size.name, func(b *testing.B) {
			s := newSwarm(b, size.scale, 0)
			c := s.startClients()
			b.Run("move", func(b *testing.B) { s.on(b).measureMoves(b, c) })
			s.label("copies=1", "every=24h", "pause=10s", "keep=2")
			s.awaitCopies(time.Time{})
			b.Run("minute", func(b *testing.B) { s.on(b).measureMinutes(b) })
			b.Run("pause", func(b *testing.B) { s.on(b).measurePauses(b) })
			b.Run("failover", func(b *testing.B) { s.on(b).measureFailovers(b, c) })
		})
	}
}

// on returns the swarm for a part of the benchmark.
func (s swarm) on(b *testing.B) *swarm {
	s.t = b
	return &s
}

// serving returns the last commit, once there is one of now.
func (s *swarm) serving(c *clients) (last commit) {
	since := time.Now()
	lab.Eventually(s.t, patience, "the service answers", func() (err error) {
		last, err = c.history().elsewhere("", since)
		return err
	})
	return last
}

func (s *swarm) measureMoves(b *testing.B, c *clients) {
	var took, away []float64
	for b.Loop() {
		from := s.serving(c)
		to := 1 + int(from.Node[len("node")]-'0')%nodes
		s.On(to, "volume", "move", s.data, "--to", fmt.Sprint("node", to))
		s.serving(c)
		h := c.history()
		first := slices.IndexFunc(h, func(o commit) bool {
			return o.Node != from.Node && o.answered.After(from.answered)
		})
		took = append(took, h[first].answered.Sub(from.answered).Seconds())
		away = append(away, h[first].answered.Sub(h[first-1].answered).Seconds())
		if _, err := h.check(nil); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(lab.Median(took), "s/move")
	b.ReportMetric(lab.Median(away), "s-away")
	b.ReportMetric(slices.Max(away), "s-away-max")
}

// measureMinutes lets the service have a copy each minute, and compares the rate of transactions in those minutes with
// that between the copies. The speed of a shared machine drifts too much to compare whole minutes: one without copies
// before and one after only show whether something slows the database down between copies, too. restic then saves the
// files of the last two snapshots to a directory, beside the same load.
func (s *swarm) measureMinutes(b *testing.B) {
	skiptest.Program(b, "restic", "restic")
	var whole, between, shares, ours []float64
	var received float64
	keeper := s.awaitCopies(time.Time{}).Keepers[0]
	before := s.rateUntil(time.Now().Add(time.Minute))
	start := time.Now()
	s.label("every=1m") // a copy is due at once, and the next ones begin a minute apart
	for ; b.Loop(); start = start.Add(time.Minute) {
		first, was := s.transactions(), s.received(keeper)
		s.awaitCopies(start)
		took := time.Since(start)
		received = s.received(keeper) - was
		if took+afterCopy > 45*time.Second {
			b.Fatalf("a copy has taken %v, which leaves too little of its minute to compare with", took)
		}
		s.must("", ctxtime.Sleep(b.Context(), afterCopy))
		quiet := s.rateUntil(start.Add(time.Minute))
		all := (s.transactions() - first) / time.Since(start).Seconds()
		whole, between, shares = append(whole, all), append(between, quiet), append(shares, all/quiet)
		ours = append(ours, took.Seconds())
		b.Logf("copy in %.1f s; %.0f transactions/s in its minute, %.0f after it: %.3f", took.Seconds(), all, quiet,
			all/quiet)
	}
	s.label("every=24h")
	after := s.rateUntil(time.Now().Add(time.Minute))
	b.Logf("without copies: %.0f transactions/s before, %.0f after", before, after)
	list, err := api.New(s.Nodes[0].API).Snapshots(b.Context(), s.data)
	s.must("", err)
	dir := b.TempDir()
	older, newer := filepath.Join(dir, "older"), filepath.Join(dir, "newer")
	s.must("", errors.Join(s.unpackSnapshot(newer, list.Snapshots[0]), s.unpackSnapshot(older, list.Snapshots[1])))
	changed, err := changedBytes(older, newer)
	s.must("", err)
	b.ReportMetric(mean(whole)/mean(between), "of-transactions")
	b.ReportMetric(standardError(shares), "standard-error")
	b.ReportMetric(2*mean(between)/(before+after), "between/without")
	b.ReportMetric(received/changed, "sent/changed")
	b.ReportMetric(lab.Median(ours), "s/copy")
	b.ReportMetric(s.timeRestic(dir, older, newer), "s/restic")
}

// transactions returns the number of PostgreSQL's transactions so far.
func (s *swarm) transactions() float64 {
	text := s.must(s.FetchFrom(1, fmt.Sprintf("http://127.0.0.1:%d/transactions", port)))
	n, err := strconv.ParseFloat(text, 64)
	s.must(text, err)
	return n
}

// rateUntil returns the transactions per second from now until end.
func (s *swarm) rateUntil(end time.Time) float64 {
	first, start := s.transactions(), time.Now()
	s.must("", ctxtime.Sleep(s.t.Context(), time.Until(end)))
	return (s.transactions() - first) / time.Since(start).Seconds()
}

func mean(of []float64) (m float64) {
	for _, x := range of {
		m += x / float64(len(of))
	}
	return m
}

// standardError returns that of the mean; 0 for a single sample.
func standardError(of []float64) float64 {
	m, n, squares := mean(of), float64(len(of)), 0.0
	for _, x := range of {
		squares += (x - m) * (x - m)
	}
	return math.Sqrt(squares / max(1, n-1) / n)
}

// received returns all bytes that a node's machine has received.
func (s *swarm) received(nodeID string) float64 {
	link, err := lab.OpenSocket(s.Machines, s.numbers[nodeID], func() (netlink.Link, error) {
		return netlink.LinkByName("eth0")
	})
	s.must("", err)
	return float64(link.Attrs().Statistics.RxBytes)
}

// changedBytes returns the size of the blocks of a directory's files that differ from those of an older one.
func changedBytes(older, newer string) (changed float64, err error) {
	was, is := make([]byte, snapshot.BlockSize), make([]byte, snapshot.BlockSize)
	err = fs.WalkDir(os.DirFS(newer), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		f, err := os.Open(filepath.Join(newer, path))
		if err != nil {
			return err
		}
		defer f.Close()
		old, _ := os.Open(filepath.Join(older, path)) // a nil file has no bytes
		defer old.Close()
		for {
			n, _ := io.ReadFull(f, is)
			if n == 0 {
				return nil
			}
			if m, _ := io.ReadFull(old, was); !bytes.Equal(is[:n], was[:m]) {
				changed += float64(n)
			}
		}
	})
	return changed, err
}

// timeRestic saves older, and returns the seconds that newer then takes. It moves both.
func (s *swarm) timeRestic(dir, older, newer string) (seconds float64) {
	env := []string{"RESTIC_PASSWORD=benchmark", "RESTIC_REPOSITORY=" + dir + "/restic",
		"RESTIC_CACHE_DIR=" + dir + "/cache"}
	s.must(lab.Command("restic", env, "init"))
	for _, from := range []string{older, newer} {
		at := filepath.Join(dir, "files")
		s.must("", errors.Join(os.RemoveAll(at), os.Rename(from, at)))
		start := time.Now()
		out := s.must(lab.Command("restic", env, "backup", "--ignore-inode", at))
		seconds = time.Since(start).Seconds()
		if !regexp.MustCompile(`Added to the repo\w*: +[\d.]+ [MG]iB`).MatchString(out) {
			s.t.Fatalf("restic has saved too little:\n%s", out)
		}
	}
	return seconds
}

// measurePauses takes snapshots one after another. A pause depends on what changes during a snapshot, not between two.
func (s *swarm) measurePauses(b *testing.B) {
	var pauses []float64
	s.label("every=1s")
	last := time.Now()
	for b.Loop() {
		var set state.VolumeSet
		lab.Eventually(b, patience, "there is a new snapshot", func() (err error) {
			set, err = s.set(1)
			if err == nil && !set.Copy(set.Holder).Taken.After(last) {
				err = fmt.Errorf("%+v", set.Status)
			}
			return err
		})
		last = set.Copy(set.Holder).Taken
		pauses = append(pauses, set.Status.Pause.Seconds())
	}
	s.label("every=24h")
	b.ReportMetric(lab.Median(pauses), "s-pause")
	b.ReportMetric(slices.Max(pauses), "s-pause-max")
}

func (s *swarm) measureFailovers(b *testing.B, c *clients) {
	var beyond []float64
	s.label("every=1m", fmt.Sprint("failover=", failoverWait))
	for b.Loop() {
		set := s.awaitCopies(time.Time{})
		lab.Eventually(b, patience, "the holder obeys the lease, and its keeper has a copy", func() (err error) {
			set, err = s.set(1)
			if err == nil && (set.Obeyed.Wait == 0 || len(set.Former) > 0) {
				err = fmt.Errorf("%+v", set)
			}
			return err
		})
		holder, from := s.numbers[set.Holder], s.serving(c)
		s.Kill(holder)
		killed := time.Now()
		lab.Eventually(b, patience, "another node serves", func() error {
			first, err := c.history().elsewhere(from.Node, killed)
			if err == nil {
				beyond = append(beyond, (first.answered.Sub(killed) - failoverWait).Seconds())
			}
			return err
		})
		s.Start(holder)
		s.awaitCheck(holder)
	}
	b.ReportMetric(lab.Median(beyond), "s-beyond-wait")
	b.ReportMetric(slices.Max(beyond), "s-beyond-wait-max")
}
