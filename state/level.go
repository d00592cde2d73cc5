package state

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/versions"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Level is the newest level that this program supports. Levels number the changes to stored data, and to messages for
// nodes, that an older program would handle wrongly. The swarm has a level, too (View.Level): the leader raises it as
// soon as every node runs a program that supports the next one, and older programs are refused from then on.
//
// Level 7 is released with 0.7, and what a released level means never changes. Whatever 0.7 does not store waits for
// level 8: a field, a kind of object, an action of a batch. Managers of 0.7 would preserve a new field, but decide as
// if it were not there. All changes until the next release share that level. Each has a row in the table of
// state/feature; TestReleasedFields fails for one that does not wait. A new field in a message, or a new meaning of
// a stored value, waits, too, if 0.7 would do something wrong with it.
const Level = 8

// Oldest is the level of the last release, which OldestRelease names. Only programs from that release on work together
// with this one. Data of all earlier levels still opens: the swarm then has this level at once.
const (
	Oldest        = 7
	OldestRelease = "0.7"
)

// releaseOf matches a numbered version. Group 1 is its release: 0.6 for both 0.6.1 and 0.6.0-dev.
var releaseOf = lazyregexp.New(`^v?([0-9]{1,4}\.[0-9]{1,4})(?:[-+. ]|$)`)

// OldRelease returns the release of a version, such as "0.5", if that is older than OldestRelease. It returns "" for
// all other versions, including those without a number.
func OldRelease(version string) string {
	m := releaseOf.FindStringSubmatch(version)
	if m == nil || !versions.LessThan(m[1], OldestRelease) {
		return ""
	}
	return m[1]
}

// firstPackedLevel is the first level whose entries and snapshots have ranges of ports.
const firstPackedLevel = 6

// firstGuardedLevel is the first level at which sites inherit guards.
const firstGuardedLevel = 7

// PredatesInheritedGuards reports whether the swarm was stored when sites had only their own guards.
func (c *Cluster) PredatesInheritedGuards() bool { return c.Level < firstGuardedLevel }

// ErrNewer refuses data of a level above this program's.
var ErrNewer = errors.New("written by a newer meshswarm")

// ErrOldSwarm refuses to work together with a running swarm that is below Oldest.
var ErrOldSwarm = errors.New("the swarm has nodes from before meshswarm " + OldestRelease + ", which this version " +
	"cannot work with; `meshswarm doctor` names them. Either upgrade them to " + OldestRelease + " first, with that " +
	"version's `meshswarm upgrade`, and remove those that are gone, or run `meshswarm down` on every node, and then " +
	"start them with this version")

// Newer returns ErrNewer with advice for the user.
func Newer(level int) error {
	const text = "%w: the swarm is at level %d, this program knows %d: install the version that the other nodes run"
	return fmt.Errorf(text, ErrNewer, level, Level)
}

// Level returns the swarm's level. It is at least Oldest, even before the leader has stored that.
func (v View) Level() int {
	if c := v.Cluster(); c != nil {
		return max(c.Level, Oldest)
	}
	return Oldest
}

// AwaitsMigration reports whether the stored swarm is still below Oldest. Its objects then mean what they meant at that
// level, so no leader serves it before agent/migrate has raised the level.
func (v View) AwaitsMigration() bool {
	c := v.Cluster()
	return c != nil && c.Level < Oldest
}

// Types of the entries in a node's list of plugins that contain the program it runs.
const (
	pluginVersion = "Meshswarm"
	pluginLevel   = "MeshswarmLevel"
)

// Program is which meshswarm a node runs.
type Program struct {
	Version string // "" if the node has not reported it
	Level   int
}

// ProgramOf reads what SetProgram wrote.
func ProgramOf(d swarm.NodeDescription) Program {
	p := Program{Level: 1}
	for _, e := range d.Engine.Plugins {
		switch e.Type {
		case pluginVersion:
			p.Version = e.Name
		case pluginLevel:
			if level, err := strconv.Atoi(e.Name); err == nil {
				p.Level = max(level, 1)
			}
		}
	}
	return p
}

// SetProgram writes into a node's description which program it runs. The list of plugins is replaced, not changed.
func SetProgram(d *swarm.NodeDescription, p Program) {
	list := make([]swarm.PluginDescription, 0, len(d.Engine.Plugins)+2)
	for _, e := range d.Engine.Plugins {
		if e.Type != pluginVersion && e.Type != pluginLevel {
			list = append(list, e)
		}
	}
	if p.Version != "" {
		list = append(list, swarm.PluginDescription{Type: pluginVersion, Name: p.Version})
	}
	if p.Level > 1 {
		list = append(list, swarm.PluginDescription{Type: pluginLevel, Name: strconv.Itoa(p.Level)})
	}
	d.Engine.Plugins = list
}
