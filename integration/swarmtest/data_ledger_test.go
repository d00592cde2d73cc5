package swarmtest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// ledger knows each write to the services' data, and checks what tasks find there.
type ledger struct {
	mu    sync.Mutex
	swarm *Swarm
	// replaced are the swarms that were lost. If they return, they may write what they like to their own volumes.
	replaced []*Swarm
	apps     map[string]*app
	all      []*dataset
	// directories has the last write of a task or the user to each directory of a machine.
	directories map[volumeKey]Write
	// mayShare is set while the user has confirmed that another stack writes to the services' data.
	mayShare  bool
	hasFailed bool
}

// dataset is the files of one service at one of its data mounts, through all moves and restores.
type dataset struct {
	app    *app
	target string
	slot   int // 0 unless the service has files perSlot

	// node and source say where it was last written.
	node   *Node
	source string
	origin string
	writes []time.Time
	// floor is the oldest write that the next task may find.
	floor time.Time
	// isAdrift is set from the loss of its node until the next write.
	isAdrift bool
}

func (d *dataset) String() string {
	return fmt.Sprintf("%s of %s (%s on %s)", d.target, d.app.name(), d.source, d.node)
}

func (d *dataset) last() time.Time { return d.writes[len(d.writes)-1] }

// upTo returns the writes before an instant.
func (d *dataset) upTo(instant time.Time) []time.Time {
	count, _ := slices.BinarySearchFunc(d.writes, instant, time.Time.Compare)
	return d.writes[:count]
}

func newLedger(s *Swarm) *ledger {
	l := &ledger{swarm: s, apps: map[string]*app{}, directories: map[volumeKey]Write{}}
	s.WatchWrites(l.see)
	return l
}

// failLocked reports only the first fault, because the others would follow from it.
func (l *ledger) failLocked(format string, args ...any) {
	if !l.hasFailed {
		l.swarm.Errorf(format, args...)
	}
	l.hasFailed = true
}

func (l *ledger) see(c Container, m Mount, found, written Write) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if isPath(m.Source) {
		key := volumeKey{m.Source, c.Node}
		l.checkDirectoryLocked(key, found)
		l.directories[key] = written
	}

	a := l.apps[c.Task.Task.ServiceName]
	if a == nil {
		l.checkStrangerLocked(c, m)
		return
	}
	if slices.Contains(l.replaced, c.Node.swarm) || !slices.Contains(a.data, m.Target) || m.Source == restoredVolume {
		return
	}

	d := l.findLocked(a, c, m, found)
	if d.origin != "" {
		l.checkFoundLocked(d, c, found)
	}

	d.node, d.source = c.Node, m.Source
	d.origin = written.Origin
	d.writes = append(d.upTo(found.Time.Add(1)), written.Time)
	d.floor = written.Time
	d.isAdrift = false
}

// checkStrangerLocked fails if a task of another stack has written to a dataset, and the user has not confirmed that.
func (l *ledger) checkStrangerLocked(c Container, m Mount) {
	for _, d := range l.all {
		if d.node == c.Node && d.source == m.Source && !l.mayShare {
			l.failLocked("task %s writes to %s, which nobody has confirmed", c.Task.Task.Name(), d)
		}
	}
}

// allowSharing lets other stacks write to the datasets until end is called.
func (l *ledger) allowSharing() (end func()) {
	set := func(to bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.mayShare = to
	}

	set(true)
	return func() { set(false) }
}

func isPath(source string) bool { return strings.HasPrefix(source, "/") }

// findLocked returns the dataset that a task should find at a mount. It is new if the task may start empty.
func (l *ledger) findLocked(a *app, c Container, m Mount, found Write) *dataset {
	fresh := &dataset{app: a, target: m.Target}
	if a.spread == perSlot {
		fresh.slot = c.Task.Task.Slot
	}

	for _, d := range l.all {
		if d.app != a || d.target != m.Target || d.slot != fresh.slot {
			continue
		}
		if a.spread != perNode || d.node == c.Node || d.origin == found.Origin {
			return d
		}
	}

	l.all = append(l.all, fresh)
	return fresh
}

func (l *ledger) checkFoundLocked(d *dataset, c Container, found Write) {
	task := fmt.Sprintf("task %s on %s", c.Task.Task.Name(), c.Node)
	switch {
	case found == Write{}:
		l.failLocked("%s starts empty, without %s", task, d)
	case found.Origin != d.origin:
		l.failLocked("%s has the files since %s instead of %s", task, found.Origin, d)
	case found.Time.Before(d.floor):
		l.failLocked("%s has %s from %v before the last write that was safe", task, d, d.floor.Sub(found.Time))
	case isPath(d.source) && c.Node != d.node && !d.isAdrift:
		l.failLocked("%s has %s, although a machine's directory never moves", task, d)
	}
}

// checkDirectoryLocked fails if a directory with files has other content than its last writer has left.
func (l *ledger) checkDirectoryLocked(key volumeKey, found Write) {
	last, hadFiles := l.directories[key]
	if hadFiles && (!found.Time.Equal(last.Time) || found.Origin != last.Origin) {
		l.failLocked("%s on %s has changed from %v to %v without a task", key.source, key.node, last, found)
	}
}

// checkDirectories checks the directories that no task is writing to, including those of lost machines.
func (l *ledger) checkDirectories() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key := range maps.Keys(l.directories) {
		if !slices.Contains(key.node.swarm.Writers(key.source), key.node) {
			l.checkDirectoryLocked(key, key.node.Read(key.source))
		}
	}
}

// putFiles creates a directory with the user's files on a machine.
func (l *ledger) putFiles(n *Node, dir string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	files := Write{Time: time.Now(), Origin: "the user has filled " + dir + " on " + n.Name}
	n.MakeDirectory(dir)
	n.disk.write(dir, func(string) string { return n.swarm.formatWrite(files) })
	l.directories[volumeKey{dir, n}] = files
}

// lose lets the datasets that isLost selects go back to the newest copy that view has on a place that survives.
// Those without such a copy still must not lose a write.
func (l *ledger) lose(view state.View, isLost func(*dataset) bool, survives func(place string) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, d := range l.all {
		if !isLost(d) {
			continue
		}
		d.isAdrift = true

		copied := lastCopied(d.setIn(view), survives)
		if safe := d.upTo(copied); len(safe) > 0 {
			d.floor = safe[len(safe)-1]
		} else if !copied.IsZero() {
			d.floor = time.Time{}
		}
	}
}

// setIn returns the set that has the dataset's volume or directory, or nil.
func (d *dataset) setIn(view state.View) *state.VolumeSet {
	set, _ := setWith(view, d.node, d.source)
	return set
}

// lastCopied returns the time of the newest copy on a place that survives, or zero. set may be nil.
func lastCopied(set *state.VolumeSet, survives func(place string) bool) (newest time.Time) {
	if set == nil {
		return newest
	}
	for _, c := range set.Copies {
		if survives(c.Node) && c.Taken.After(newest) {
			newest = c.Taken
		}
	}
	return newest
}

// datasets returns copies of the datasets that match.
func (l *ledger) datasets(matches func(*dataset) bool) (found []dataset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.all {
		if matches(d) {
			found = append(found, *d)
		}
	}
	return found
}

// forget drops the datasets that the user has given up.
func (l *ledger) forget(matches func(*dataset) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, matches)
}

func (l *ledger) replace(lost *Swarm) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replaced = append(l.replaced, lost)
}
