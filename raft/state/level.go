package state

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/docker/docker/api/types/swarm"
)

// Level is the newest level that this program supports. Levels number the changes to stored data, and to messages for
// nodes, that an older program would handle wrongly. The swarm has a level, too (View.Level): the leader raises it as
// soon as every node runs a program that supports the next one, and older programs are refused from then on. A feature
// that needs a level waits until the swarm has it.
//
//	1  0.1
//	2  0.2: managers preserve fields that they do not know (unknown.go); users; ports at single addresses
//	3  0.3: volume sets, sites, schedules, hooks, webhooks; labels for a task's runtime and owner; nodes convert the
//	   directories of their built-in engines
//	4  0.4: final and requested snapshots, restores in place, the off-site store's own interval and retention, backups
//	   there; the nodes' disks and data paths; the readiness of tasks, one-off commands, the history of stacks
//	5  0.5, not released yet: a site's fixed status and body limit, load balancers that must send the PROXY protocol;
//	   hosts use the certificate of their wildcard; updates probe sites; the leader carries out deploys, and undoes
//	   those that fail; nodes report unchanged volumes, forks and conflicts;
//	   records of where data lives, volumes that all replicas share, moves of kept volumes;
//	   volumes that start with a checkout's files, and large archives;
//	   keepers report their restarts and the holder's stop; a final snapshot saves the fork;
//	   volumes in the swarm's backup, and a key for each set in the off-site store;
//	   HabitPeers; HabitBinds, for which nodes report the sources of bind mounts;
//	   snapshots that adapt to their cost, PostgreSQL's WAL between snapshots, restores to a point in time;
//	   users who are limited to stacks, stopped stacks, the deploy of a task;
//	   the reasons and marks of messages, the codes of certificates' failures
//
// What a released level means never changes. Whatever 0.4 does not store waits for level 5: a field, a kind of object,
// an action of a batch. Managers of 0.4 would preserve a new field, but decide as if it were not there. All changes
// until the next release share the level; TestReleasedFields fails for one that does not wait. A new field in a
// message, or a new meaning of a stored value, waits, too, if 0.4 would do something wrong with it.
const Level = 5

// StackLevel is the level from which users can be limited to stacks, stacks can be stopped, and tasks record their
// deploy.
const StackLevel = 5

// ErrNewer refuses data of a level above this program's.
var ErrNewer = errors.New("written by a newer meshswarm")

// Newer returns ErrNewer with advice for the user.
func Newer(level int) error {
	const text = "%w: the swarm is at level %d, this program knows %d: install the version that the other nodes run"
	return fmt.Errorf(text, ErrNewer, level, Level)
}

// Level returns the swarm's level, which all its nodes support.
func (v View) Level() int {
	if c := v.Cluster(); c != nil {
		return max(c.Level, 1)
	}
	return 1
}

// Types of the entries in a node's list of plugins that contain the program it runs. They are sent as plugins because
// leaders of 0.1 pass on plugins, but drop fields that they do not know.
const (
	pluginVersion = "Meshswarm"
	pluginLevel   = "MeshswarmLevel"
)

// Program is which meshswarm a node runs.
type Program struct {
	Version string // "" for 0.1, which did not report it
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
