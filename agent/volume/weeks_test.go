package volume

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

var weekSeeds = flag.Int("weeks", 1, "how many seeded weeks TestSeededWeeks runs")

// week is a database on two nodes and an off-site store. It runs the steps of the jobs that send, fetch and prune, one
// after another, because the jobs' own polling would take minutes for a week.
type week struct {
	*testing.T
	random *rand.Rand
	set    state.VolumeSet
	nodes  map[string]*set
	store  string // its directory
	down   map[string]bool

	snapshots map[string]*sender
	wal       map[string]*walSender
	done      map[string]string
	follower  *walFollower

	// The WAL consists of 8 bytes for each commit. commits has their times by run, and running when each run went on.
	commits map[string][]time.Time
	running []snapshot.Span
	files   int
	taken   time.Time
	// stored is when the off-site store last answered. unsent has the times from then until a holder was lost.
	stored time.Time
	unsent []snapshot.Span
}

// TestSeededWeeks restarts, stops and fails over a database, and takes its places away. Every second that is listed
// restores, and every promised second is listed or reported as a gap.
func TestSeededWeeks(t *testing.T) {
	startCodecs(t)
	for seed := range *weekSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				w := newWeek(t, uint64(seed))
				for range 7 {
					for end := time.Now().Add(24 * time.Hour); time.Now().Before(end); {
						w.pass(time.Duration(10+w.random.IntN(80)) * time.Minute)
						w.disturb()
					}
					w.check()
				}
			})
		})
	}
}

// startCodecs writes and reads a snapshot. The channels of the process's one compressor must not belong to a bubble.
func startCodecs(t *testing.T) {
	r := snapshot.OpenDir(t.TempDir(), "s")
	out, err := r.NewWriter(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(out.Entry(&snapshot.Entry{Path: "v", Type: snapshot.Dir}), out.End())
	h, failed := out.Commit(snapshot.Header{Time: time.Now(), Volumes: []snapshot.Volume{{Name: "v"}}})
	out.Close()
	if err := errors.Join(err, failed, snapshot.Restore(t.Context(), r, h.ID, nil, &walSink{})); err != nil {
		t.Fatal(err)
	}
}

func (w *week) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// tempDir prefers a directory in memory, because each object is synced.
func (w *week) tempDir() string {
	dir, err := os.MkdirTemp("/dev/shm", "meshswarm-week")
	if err != nil {
		return w.TempDir()
	}
	w.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// pipes is a net.Listener in memory.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

func newWeek(t *testing.T, seed uint64) *week {
	w := &week{
		T: t, random: rand.New(rand.NewPCG(seed, 93)), nodes: map[string]*set{}, down: map[string]bool{},
		commits: map[string][]time.Time{},
		set: state.VolumeSet{
			ID: "s", Volumes: []string{"v"}, Holder: "a", Keepers: []string{"b"}, Epoch: 1,
			Policy: state.CopyPolicy{Copies: 1, Every: time.Minute, OffSite: "store", OffSiteEvery: time.Hour},
		},
	}
	w.store = w.tempDir()
	listeners := map[netip.Addr]pipes{}
	dial := func(_ context.Context, to netip.AddrPort) (net.Conn, error) {
		if w.down[string(rune(to.Addr().As4()[3]))] {
			return nil, errors.New("no route")
		}
		client, server := net.Pipe()
		listeners[to.Addr()] <- server
		return client, nil
	}
	for _, id := range []string{"a", "b"} {
		n := New(Config{
			NodeID: id, Dir: w.tempDir(), Dial: dial, Logger: slog.New(slog.DiscardHandler),
			OffSite: func(_ context.Context, set string) ([]byte, error) {
				return grantOf(testKey+"directory="+w.store, set), nil
			},
		})
		n.client.Transport.(*http.Transport).DisableKeepAlives = true
		w.nodes[id], listeners[weekAddr(id)] = newSet(n, "s"), make(pipes)
		server := &http.Server{Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			w.nodes[id].repository().Serve(rw, r, func(snapshot.Header) error { return nil })
		})}
		go server.Serve(listeners[weekAddr(id)])
		t.Cleanup(func() { server.Close(); elapse(time.Hour) })
	}
	w.restartHolder()
	w.startServer()
	return w
}

// elapse advances the virtual clock.
func elapse(d time.Duration) { <-time.After(d) }

func weekAddr(id string) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, id[0]}) }

func (w *week) holder() *set { return w.nodes[w.set.Holder] }

// restartHolder makes the holder forget all that is not on its disk.
func (w *week) restartHolder() {
	v := w.set.Clone()
	a := state.Assignments{Nodes: map[string]state.AssignedNode{}, VolumeSets: map[string]state.VolumeSet{"s": *v}}
	for id := range w.nodes {
		a.Nodes[id] = state.AssignedNode{ID: id, Mesh: state.MeshIdentity{Addr: weekAddr(id)}}
	}
	for _, s := range w.nodes {
		s.n.assigned = a
	}
	s := newSet(w.holder().n, "s")
	w.nodes[v.Holder], w.follower = s, &walFollower{set: s, v: v}
	w.snapshots, w.wal, w.done = map[string]*sender{}, map[string]*walSender{}, map[string]string{}
	for _, place := range v.Places() {
		w.snapshots[place], w.wal[place] = &sender{set: s, v: v, place: place}, s.newWALSender(v, place)
	}
}

func (w *week) startServer() {
	elapse(3 * time.Second)
	start := snapshot.WALStart{Run: snapshot.NewRun(), Dir: "v", Timeline: 1, SegmentSize: 1 << 20}
	w.follower.publish(walRun{WALStart: start})
	w.running = append(w.running, snapshot.Span{From: time.Now(), Run: start.Run})
	w.files++
	w.snapshot()
	w.pass(time.Second)
}

// commit adds a chunk to the run.
func (w *week) commit() {
	run := w.follower.run
	data := binary.BigEndian.AppendUint64(nil, uint64(time.Now().Unix()))
	lsn := uint64(8 * run.Index)
	next, err := w.holder().repository().AppendWAL(w.Context(), run.Run, run.Index, time.Now(), lsn, data)
	w.must(err)
	run.Index, run.written, run.read = next, next, time.Now()
	w.follower.publish(run)
	w.commits[run.Run] = append(w.commits[run.Run], time.Now())
	w.running[len(w.running)-1].To = time.Now()
}

// walFile returns the first commits of a run as they are in the WAL.
func (w *week) walFile(run string, commits int) (data []byte) {
	for _, at := range w.commits[run][:commits] {
		data = binary.BigEndian.AppendUint64(data, uint64(at.Unix()))
	}
	return data
}

func (w *week) snapshot() {
	s, run := w.holder(), w.follower.run
	h := snapshot.Header{
		Epoch: w.set.Epoch, Time: time.Now(), Volumes: []snapshot.Volume{{Name: "v"}},
		Postgres: &snapshot.Postgres{Dirs: []string{"v"}},
	}
	if run.live() {
		h.WAL = &run.WALStart
		w.files++
	}
	out, err := s.repository().NewWriter(w.Context(), "")
	w.must(err)
	w.must(errors.Join(out.Entry(&snapshot.Entry{Path: "v", Type: snapshot.Dir}),
		out.Entry(&snapshot.Entry{Path: "v/global", Type: snapshot.Dir}),
		out.Entry(&snapshot.Entry{Path: "v/global/pg_control", Type: snapshot.File, UID: uint32(w.files)}), out.End()))
	h, err = out.Commit(h)
	out.Close()
	w.must(err)
	w.taken = h.Time
	s.tellCopy(w.follower.v, copyOf(w.set.Holder, h))
	s.prune(w.Context())
}

// pass lets time pass, with a commit at its end, and then does what the jobs would have done.
func (w *week) pass(d time.Duration) {
	elapse(d)
	if w.follower.run.live() {
		w.commit()
	}
	// While a place fails or the server is stopped, the WAL does not replace the snapshots.
	if time.Since(w.taken) >= time.Hour || (d >= time.Minute && (len(w.down) > 0 || !w.follower.run.live())) {
		w.snapshot()
	}
	if !w.down[state.OffSite] {
		w.stored = time.Now()
	}
	h, _, err := w.holder().newest(w.Context())
	w.must(err)
	for place, to := range w.snapshots {
		isNew := w.done[place] != h.ID
		if isNew {
			wait, err := to.deliver(w.Context(), h)
			if err == nil && wait == 0 {
				w.done[place] = h.ID
			} else if err != nil && !w.down[place] {
				w.Fatalf("send a snapshot to %s: %v", place, err)
			}
		}
		for again := true; again; {
			again, _ = w.wal[place].step(w.Context()) // check finds what is missing
		}
		if isNew && place != state.OffSite && !w.down[place] {
			w.nodes[place].prune(w.Context())
			w.must(w.nodes[place].fetchOlder(w.Context(), w.set.Holder))
			w.must(w.holder().fetchOlder(w.Context(), place))
		}
	}
}

func (w *week) setDown(place string, down bool) {
	if place == state.OffSite && down != w.down[place] {
		names := map[bool]string{false: w.store, true: w.store + ".away"}
		w.must(os.Rename(names[!down], names[down]))
	}
	delete(w.down, place)
	if down {
		w.down[place] = true
	}
}

func (w *week) disturb() {
	keeper := w.set.Keepers[0]
	switch event := w.random.IntN(24); {
	case !w.follower.run.live():
		if event < 8 {
			w.snapshot() // a stopped volume has one for each minute
			w.startServer()
		}
	case event < 2: // a deploy
		w.follower.end()
		w.startServer()
	case event < 3: // an upgrade or a crash of the node
		elapse(time.Duration(w.random.IntN(2)) * 10 * time.Minute)
		w.restartHolder()
		w.startServer()
	case event < 4: // a stop
		w.follower.end()
		w.files++
		w.snapshot()
		for range 6 {
			w.pass(time.Minute)
		}
	case event < 5 && !w.down[keeper] && w.random.IntN(2) == 0:
		w.set.Holder, w.set.Keepers = keeper, []string{w.set.Holder}
		w.set.Epoch++
		w.setDown(w.set.Keepers[0], true)
		w.unsent = append(w.unsent, snapshot.Span{From: w.stored, To: time.Now()})
		elapse(5 * time.Minute)
		w.restartHolder()
		w.startServer()
	case event < 8:
		w.setDown(keeper, !w.down[keeper])
	case event < 11:
		w.setDown(state.OffSite, !w.down[state.OffSite])
	}
}

// check ends all outages, and compares each place with what has happened.
func (w *week) check() {
	for _, place := range w.set.Places() {
		w.setDown(place, false)
	}
	if !w.follower.run.live() {
		w.snapshot()
		w.startServer()
	}
	w.pass(time.Hour)
	w.pass(time.Hour)
	store, err := w.holder().openOffSite(w.Context())
	w.must(err)
	for place, src := range map[string]*snapshot.Repository{
		"a": w.nodes["a"].repository(), "b": w.nodes["b"].repository(), state.OffSite: store,
	} {
		headers, err := src.Snapshots(w.Context())
		w.must(err)
		spans, err := snapshot.Spans(w.Context(), src, headers)
		w.must(err)
		for _, s := range spans {
			within := s.From.Add(time.Duration(w.random.Int64N(int64(s.To.Sub(s.From)))))
			for _, at := range []time.Time{s.From, within, s.To} {
				w.checkRestore(place, src, headers, s, at)
			}
		}
		w.checkPromise(place, headers, spans)
		if len(headers) > 80 {
			w.Errorf("%s has %d snapshots", place, len(headers))
		}
	}
	if fault := w.holder().faultLocked().String(); fault != "" {
		w.Error(fault)
	}
}

// walSink collects the beginning of the WAL's file.
type walSink struct {
	snapshot.Sink
	data []byte
}

func (s *walSink) Entry(*snapshot.Entry) error { return nil }
func (s *walSink) End() error                  { return nil }
func (s *walSink) Block(_ int64, data []byte) error {
	s.data = bytes.Clone(data)
	return nil
}

// checkRestore restores a second of a span from the last snapshot before it.
func (w *week) checkRestore(
	place string, src snapshot.Source, headers []snapshot.Header, s snapshot.Span, at time.Time,
) {
	isBefore := func(h snapshot.Header) bool { return !h.Time.After(at) && h.Run() == s.Run }
	h := &headers[slices.IndexFunc(headers, isBefore)]
	wal, err := snapshot.OpenWAL(w.Context(), src, headers)
	w.must(err)
	reach, err := wal.Reach(w.Context(), h, at)
	w.must(err)
	got := &walSink{}
	w.must(snapshot.Restore(w.Context(), src, h.ID, nil, wal.Overlay(w.Context(), h, reach, nil, got)))
	if s.Run == "" {
		isBetween := func(r snapshot.Span) bool { return r.From.Before(at) && r.To.After(h.Time) }
		if slices.ContainsFunc(w.running, isBetween) {
			w.Errorf("%s restores %v from %v, although the server ran in between", place, at, h.Time)
		}
		return
	}
	commits, _ := slices.BinarySearchFunc(w.commits[s.Run], at.Add(1), time.Time.Compare)
	want, from := w.walFile(s.Run, commits), 8*h.WAL.Index
	if !bytes.Equal(bytes.TrimRight(got.data[min(from, int64(len(got.data))):], "\x00"),
		bytes.TrimRight(want[from:], "\x00")) {
		w.Errorf("%s restores %v from %v without the right %d commits", place, at, h.Time, commits)
	}
	if at.Sub(h.Time) > 14*time.Hour && time.Since(at) < 48*time.Hour {
		w.Errorf("%s replays from %v to %v", place, h.Time, at)
	}
}

// checkPromise looks for each minute of the last two days.
func (w *week) checkPromise(place string, headers []snapshot.Header, spans []snapshot.Span) {
	keep, err := retention(&w.set, "")
	w.must(err)
	gaps := keep.Gaps(headers, spans)
	has := func(list []snapshot.Span, at time.Time, after time.Duration) bool {
		covers := func(s snapshot.Span) bool { return !at.Before(s.From) && at.Sub(s.To) <= after }
		return slices.ContainsFunc(list, covers)
	}
	for at := time.Now(); time.Since(at) < 48*time.Hour && at.After(w.running[0].From); at = at.Add(-time.Minute) {
		// A former holder's snapshots cannot be sent off-site.
		mayLack := !has(w.running, at, 0) || (place == state.OffSite && has(w.unsent, at, 0))
		switch {
		case has(spans, at, snapshot.TimeTolerance):
		case !has(gaps, at, 0) && has(w.running, at, 0) && at.After(headers[len(headers)-1].Time):
			w.Fatalf("%s neither lists %v nor has a gap there: %v", place, at, spans)
		case !mayLack:
			w.Fatalf("%s has not caught up with %v: %v", place, at, spans)
		}
	}
	if place == w.set.Keepers[0] {
		return
	}
	reported := w.holder().report.Copies[slices.IndexFunc(w.holder().report.Copies,
		func(c state.VolumeCopy) bool { return c.Node == place })]
	if last := cmp.Or(gaps[max(0, len(gaps)-1):]...); !last.To.Equal(reported.GapTo) {
		w.Errorf("the last gap of %s is %v, but %+v is reported", place, last, reported)
	}
}
