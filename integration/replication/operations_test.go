package replication

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

var operations = flag.Int("operations", 0, "random operations of TestOperations, after one of each kind")

// With a snapshot every hour, only those of the operations themselves can save the writes.
const operatedStack = `
services:
  db:
    image: %s
    command: [--appendonly, "yes", --appendfsync, always]
    environment: {VERSION: "%d"}
    ports: ["6379:6379"]
    volumes: ["data:/data"]
    x-copies: {count: 1, every: 1h, pause: 1m, failover: 5s, max-age: 3h, outside: store}
    deploy:
      placement: {constraints: [node.role==worker]}
      update_config: {monitor: 1ms}
      restart_policy: {delay: 100ms}
volumes: {data: }
secrets: {store: {file: store.conf}}
`

// database is a service that keeps a counter.
type database struct {
	// stack is a Compose file, with verbs for the image and for a number.
	image, stack string
	port         int
	// increment raises the counter over a new connection, and returns it.
	increment func(io.ReadWriter) (int, error)
}

var redis = database{image: images.Redis, stack: operatedStack, port: 6379, increment: incrementRedis}

func incrementRedis(conn io.ReadWriter) (n int, err error) {
	fmt.Fprint(conn, "INCR n\r\n")
	_, err = fmt.Fscanf(bufio.NewReader(conn), ":%d\r\n", &n)
	return n, err
}

// ledger is a client that raises a counter in the database, and knows what the next answer has to be.
type ledger struct {
	mu sync.Mutex
	// acked is the last answer. unsure counts the requests since then that may have been written without one.
	acked, unsure int
	// rewind, unless nil, is the range of the counter in a snapshot to which the database may go back once.
	rewind  *[2]int
	answers int
	broken  error
}

// note checks the answer to a request.
func (l *ledger) note(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch r := l.rewind; {
	case n > l.acked && n <= l.acked+l.unsure+1:
	case r != nil && n > r[0] && n <= r[1]+1:
		l.rewind = nil
	case l.broken == nil:
		l.broken = fmt.Errorf("the counter is at %d after %d, with %d unanswered requests; allowed rewind: %v",
			n, l.acked, l.unsure, r)
	}
	l.acked, l.unsure = n, 0
	l.answers++
}

func (l *ledger) with(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// write sends one request after another, through each node in turn, until ctx ends.
func (l *ledger) write(ctx context.Context, db database) {
	for i := 0; ctxtime.Sleep(ctx, 50*time.Millisecond) == nil; i++ {
		conn, err := net.DialTimeout("tcp", fmt.Sprint(lab.Addr(1+i%nodes), ":", db.port), time.Second)
		if err != nil {
			continue
		}
		_ = conn.SetDeadline(time.Now().Add(3 * time.Second))
		l.with(func() { l.unsure++ })
		if n, err := db.increment(conn); err == nil {
			l.note(n)
		}
		_ = conn.Close()
	}
}

// TestLedger makes sure that the check can fail.
func TestLedger(t *testing.T) {
	for name, c := range map[string]struct {
		answers []int
		ok      bool
	}{
		"no loss": {[]int{10, 11}, true}, "back to the snapshot": {[]int{5, 6}, true},
		"a lost write": {[]int{9}, false}, "an empty volume": {[]int{1}, false},
		"twice back": {[]int{5, 6, 5}, false}, "a second writer": {[]int{5, 10}, false},
	} {
		l := ledger{acked: 9, rewind: &[2]int{4, 5}}
		for _, n := range c.answers {
			l.note(n)
		}
		if (l.broken == nil) != c.ok {
			t.Errorf("%s: %v", name, l.broken)
		}
	}
}

// operator is the state of TestOperations: a manager, and two workers of which one holds the volume.
type operator struct {
	*lab.Lab
	t       *testing.T
	own     api.Client
	random  *rand.Rand
	ledger  ledger
	db      database
	image   string
	version int
	// kept has the range of the counter in each snapshot that was taken on request.
	kept map[string][2]int
}

// TestOperations runs the commands of an operator in a random order, beside a client that writes all the time. Planned
// operations lose no write. A crash and a restore go back to their snapshot, and no further.
func TestOperations(t *testing.T) {
	skiptest.Long(t)
	t.Run("snapshots", func(t *testing.T) {
		skiptest.NotInCI(t)
		o := newOperator(t, lab.EngineHost(t), redis)
		o.run(o.all(), func(state.VolumeSet) {})
	})
	t.Parallel() // the rest runs beside TestFaults, whose machines have other addresses
	for _, r := range chosenReleases(t) {
		t.Run("WAL-"+r.name, func(t *testing.T) { testWALOperations(t, r) })
	}
}

// newOperator deploys a database, whose image an engine has, and starts its client.
func newOperator(t *testing.T, engine string, db database) *operator {
	o := &operator{Lab: lab.NewOn(t, "", nodes, 1), t: t, random: rand.New(rand.NewPCG(*seed, 46)), db: db,
		image: db.image, kept: map[string][2]int{}}
	o.own = api.New(lab.Connect(t, o.Socket(1)))
	o.DetectFailures(t)
	lab.ExpectProblem(t, health.CodeVolumeFailover)
	o.LoadArchive(t, engine, db.image)
	o.On(t, 1, "image", "tag", db.image, db.image+"-next")
	o.file("store.conf", "key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\ndirectory="+t.TempDir())
	var writing sync.WaitGroup
	t.Cleanup(writing.Wait)
	writing.Go(func() { o.ledger.write(t.Context(), db) })
	o.deploy()
	return o
}

func (o *operator) all() map[string]func(holder, keeper int) {
	return map[string]func(holder, keeper int){
		"a new image": o.newImage, "an update": o.update, "scale to 0": o.scale, "a drain": o.drain,
		"down and up": o.reboot, "down until the failover": o.stayAway, "the manager's down and up": o.rebootManager,
		"a move": o.move, "remove and deploy": o.redeploy, "a restore in place": o.restore, "a crash": o.crash,
	}
}

// run runs each operation, and then as many as -operations says, all in a random order. It calls check before each,
// and at the end.
func (o *operator) run(all map[string]func(holder, keeper int), check func(state.VolumeSet)) {
	names := slices.Sorted(maps.Keys(all))
	for range *operations {
		names = append(names, names[o.random.IntN(len(all))])
	}
	o.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	for i, name := range names {
		set := o.settle()
		check(set)
		holder, keeper := o.number(set.Holder), o.number(set.Keepers[0])
		o.t.Logf("%s %d: %s, on node%d", time.Now().Format(time.TimeOnly), i+1, name, holder)
		all[name](holder, keeper)
	}
	check(o.settle())
	o.ledger.with(func() { o.t.Logf("%d operations, %d acknowledged writes", len(names), o.ledger.answers) })
}

func (o *operator) file(name, text string) string {
	path := filepath.Join(o.Dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		o.t.Fatal(err)
	}
	return path
}

// do runs a command on the manager until it succeeds: on a busy machine, a node may just count as down.
func (o *operator) do(args ...string) (out string) {
	o.t.Helper()
	lab.Eventually(o.t, patience, fmt.Sprint(args), func() (err error) {
		if out, err = o.Run(append([]string{"-H", o.Socket(1)}, args...)...); err != nil {
			o.t.Logf("%v: %s", args, out)
		}
		return err
	})
	return strings.TrimSpace(out)
}

func (o *operator) await(what string, ok func(s *state.VolumeSet) bool) (s state.VolumeSet) {
	o.t.Helper()
	lab.Eventually(o.t, patience, what, func() (err error) {
		if s, err = o.own.VolumeSet(o.t.Context(), "shop_data"); err == nil && !ok(&s) {
			err = fmt.Errorf("%+v, change %+v, last %+v", s, s.Change, s.Last)
		}
		return err
	})
	return s
}

func (o *operator) awaitLedger(what string, ok func(*ledger) bool) {
	o.t.Helper()
	lab.Eventually(o.t, patience, what, func() (err error) {
		o.ledger.with(func() {
			if !ok(&o.ledger) {
				err = fmt.Errorf("the counter is at %d: %w", o.ledger.acked, lab.ErrOr(o.ledger.broken))
			}
		})
		return err
	})
}

func (o *operator) awaitWrites() {
	o.t.Helper()
	var before int
	o.ledger.with(func() { before = o.ledger.answers })
	o.awaitLedger("further writes", func(l *ledger) bool { return l.answers >= before+2 }) // one was under way
}

// settle waits until a failover is possible and the database has answered again, and checks the ledger.
func (o *operator) settle() state.VolumeSet {
	o.t.Helper()
	s := o.await("a holder with a lease", func(s *state.VolumeSet) bool {
		hasLease := s.Obeyed.Wait > 0 && len(s.Obeyed.Keepers) == 1 && len(s.Keepers) == 1
		return s.Change == nil && !s.Arriving && len(s.Former) == 0 && hasLease
	})
	o.awaitWrites()
	var broken error
	o.ledger.with(func() { broken, o.ledger.rewind = o.ledger.broken, nil })
	if broken != nil {
		o.t.Fatalf("%v\n%s", broken, o.do("volume", "snapshots"))
	}
	for _, f := range s.Forks {
		_, _ = o.Run("-H", o.Socket(1), "volume", "rm", f.Volume) // the set may still list one that is gone
	}
	return s
}

// number returns that of the worker with an ID.
func (o *operator) number(id string) int {
	if o.do("node", "inspect", "--format", "{{.Description.Hostname}}", id) == "node2" {
		return 2
	}
	return 3
}

func (o *operator) deploy() {
	file := o.file("compose.yaml", fmt.Sprintf(o.db.stack, o.image, o.version))
	o.do("deploy", "--wait", "--resolve-image", "never", "-c", file, "shop")
}

func (o *operator) update(_, _ int) {
	o.version++
	o.deploy()
}

func (o *operator) newImage(_, _ int) {
	o.snapshot() // without any, there is no earlier state to protect
	if next := o.db.image + "-next"; o.image != next {
		o.image = next
	} else {
		o.image = o.db.image
	}
	o.deploy()
	newest := o.do("volume", "snapshots", "shop_data", "--format", "{{.Reason}}")
	if want := "before shop_db ran " + o.image + "\n"; !strings.Contains(newest, want) {
		o.t.Errorf("no snapshot was taken %s%s", want, newest)
	}
}

func (o *operator) scale(_, _ int) {
	o.do("service", "scale", "shop_db=0")
	o.awaitFinal()
	o.do("service", "scale", "--detach", "shop_db=1")
}

func (o *operator) awaitFinal() {
	o.await("all writes in all places", func(s *state.VolumeSet) bool {
		return s.HasFinal(state.OffSite) && s.HasFinal(s.Keepers[0])
	})
}

func (o *operator) redeploy(_, _ int) {
	o.do("stack", "rm", "shop")
	o.awaitFinal()
	o.deploy()
}

func (o *operator) drain(holder, _ int) {
	node := fmt.Sprint("node", holder)
	lab.Eventually(o.t, patience, "the drain", func() error { // no third node can keep the copy
		out, err := o.Run("-H", o.Socket(1), "node", "update", "--availability", "drain", "--wait", node)
		if err != nil && !strings.Contains(out, "the node is drained") {
			return fmt.Errorf("%s: %w", out, err)
		}
		return nil
	})
	o.do("node", "update", "--availability", "active", node)
}

func (o *operator) move(_, keeper int) {
	o.do("volume", "move", "shop_data", "--to", fmt.Sprint("node", keeper))
}

func (o *operator) down(node int) {
	if out := o.On(o.t, node, "down"); !strings.Contains(out, "The node and its tasks have stopped") {
		o.t.Errorf("node%d: %s", node, out)
	}
}

func (o *operator) up(node int) {
	lab.Eventually(o.t, patience, "the node starts", func() error { // its process may not have ended yet
		out, err := o.Run("lab", "start", "--dir", o.Dir, fmt.Sprint("node", node))
		if err != nil {
			return fmt.Errorf("%s: %w", out, err)
		}
		return nil
	})
}

func (o *operator) reboot(holder, _ int) {
	o.down(holder)
	o.up(holder)
}

func (o *operator) rebootManager(_, _ int) { o.reboot(1, 0) }

// awaitFailover runs lose, and starts the holder again when it has been replaced.
func (o *operator) awaitFailover(holder int, lose func()) {
	epoch := o.await("the set", func(*state.VolumeSet) bool { return true }).Epoch
	lose()
	o.await("the failover", func(s *state.VolumeSet) bool { return s.Epoch > epoch })
	o.up(holder)
}

func (o *operator) stayAway(holder, _ int) { o.awaitFailover(holder, func() { o.down(holder) }) }

// snapshot takes one, and returns its ID when all places have it.
func (o *operator) snapshot() (id string) {
	var counters [2]int
	o.ledger.with(func() { counters[0] = o.ledger.acked })
	id = o.do("volume", "snapshot", "shop_data")
	o.ledger.with(func() { counters[1] = o.ledger.acked + o.ledger.unsure })
	o.kept[id] = counters
	return id
}

func (o *operator) crash(holder, _ int) {
	id := o.snapshot()
	o.crashAfter(holder, o.kept[id][0])
}

// crashAfter kills the holder, whose keeper has at least this counter.
func (o *operator) crashAfter(holder, least int) {
	maps.DeleteFunc(o.kept, func(_ string, c [2]int) bool { return c[1] > least })
	o.awaitFailover(holder, func() {
		o.Control(o.t, "kill", fmt.Sprint("node", holder))
		o.ledger.with(func() { o.ledger.rewind = &[2]int{least, o.ledger.acked + o.ledger.unsure} })
	})
}

// restore goes back to any kept snapshot, and removes that.
func (o *operator) restore(_, _ int) {
	o.snapshot()
	o.awaitWrites()
	ids := slices.Sorted(maps.Keys(o.kept))
	id := ids[o.random.IntN(len(ids))]
	o.restoreInPlace(o.kept[id], "--snapshot", id)
	o.do("volume", "snapshot", "shop_data", "--remove", id)
}

// restoreInPlace goes back to what the flags choose, which has a counter in a range.
func (o *operator) restoreInPlace(counters [2]int, flags ...string) {
	o.ledger.with(func() { o.ledger.rewind = &counters })
	o.do(append([]string{"volume", "restore", "shop_data", "--in-place"}, flags...)...)
	o.awaitLedger("the restored counter", func(l *ledger) bool { return l.rewind == nil })
	// Later snapshots have counters that the database may be about to reach again, so their restore would not show.
	maps.DeleteFunc(o.kept, func(_ string, c [2]int) bool { return c[1] >= counters[0] })
}
