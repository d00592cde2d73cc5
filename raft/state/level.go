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
// that needs a level waits until the swarm has it: internal/feature has the table.
//
// Level 5 is released with 0.5, and what a released level means never changes. Whatever 0.5 does not store waits for
// level 6: a field, a kind of object, an action of a batch. Managers of 0.5 would preserve a new field, but decide as
// if it were not there. All changes until the next release share level 6; TestReleasedFields fails for one that does
// not wait. A new field in a message, or a new meaning of a stored value, waits, too, if 0.5 would do something wrong
// with it.
const Level = 6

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
