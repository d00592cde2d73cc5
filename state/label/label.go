// Package label describes the labels that have a meaning in meshswarm: each has one Row with all decisions about it.
// The rows themselves are state.Labels. Validation, the access rules, one-off commands and rollbacks ask that table,
// and keep no lists of their own.
//
// The zero value of a decision means that nobody has made it, and fails a test. docs/contributing/new-label.md has the
// steps for a new label.
package label

import (
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state/feature"
)

// Row describes a label, or a family of labels with one prefix.
type Row struct {
	// Key ends with a dot for a family. Suffix then stands for the rest of the key in messages and in the manual.
	Key, Suffix string
	On          Objects
	// Internal is set if only meshswarm writes the label.
	Internal bool
	Syntax   Syntax
	// Needs is the feature that a label of a service or of the swarm asks for, or feature.Base. Items has the features
	// of single items, if the value is a list.
	Needs *feature.Feature
	Items map[string]*feature.Feature

	Deployer Deployer
	Viewer   Viewer

	// The other decisions are only for the labels of services.
	Containers Containers
	OneOff     OneOff
	Protection Protection
	Rollback   Rollback
}

// Objects is a set of the kinds of objects that have labels.
type Objects uint16

// The kinds of objects.
const (
	Service Objects = 1 << iota
	Task
	Container
	Volume
	Network
	Secret
	Config
	Node
	Swarm
	Image
	Engine
	SnapshotVolume // a volume in a snapshot
	Assignment     // the labels of its service that a node gets with a task
	Request        // a request to the API; the label is never stored
	Answer         // an answer of the API; the label is never stored
)

// Deployer says whether a deployer may set a label.
type Deployer uint8

// The values of Deployer.
const (
	// Refused labels need an admin.
	Refused Deployer = iota + 1
	// ReadOnly labels of the swarm are shown to deployers, who see no others.
	ReadOnly
	// Allowed labels reach nothing outside the deployer's stacks, or package scope checks their values.
	Allowed
)

// Viewer says whether a label's key and value may leave the swarm: for viewers, and in support bundles.
type Viewer uint8

// The values of Viewer.
const (
	// Hidden is for whatever may contain a command, a header, a path of the machine or free text.
	Hidden Viewer = iota + 1
	// Shown is for labels that group objects, or hold a number, a duration or a keyword.
	Shown
)

// Containers says whether a service's label goes to its containers.
type Containers uint8

// The values of Containers.
const (
	// Withheld labels change without new tasks.
	Withheld Containers = iota + 1
	// Passed labels are part of the revision, so a change replaces the tasks. Users may also put them on the container.
	Passed
)

// OneOff says whether a service's label applies to its pre_start hooks and one-off commands.
type OneOff uint8

// The values of OneOff.
const (
	// Kept is for all limits, and whatever else a command needs to run like the service's tasks.
	Kept OneOff = iota + 1
	// Dropped labels mean nothing to a command, or would make the service that `run` creates do something by itself.
	Dropped
)

// Protection is the group in which the leader keeps a label of a stack's service if one of Docker's clients leaves it
// out. Users give a group up by its name, with state.LabelAllowRemoval.
type Protection string

// The values of Protection.
const (
	Unprotected Protection = "none"
	// Always is kept by state.KeepProjectBinds for every client, and cannot be given up.
	Always Protection = "always"

	Volumes     Protection = "volumes"
	Backup      Protection = "backup"
	Replication Protection = "replication"
	Sites       Protection = "sites"
	Probes      Protection = "probes"
	Addresses   Protection = "addresses"
	Egress      Protection = "egress"
	Variables   Protection = "variables"

	FixedAddresses Protection = "fixed-addresses"
)

// Rollback says what becomes of a service's label in a rollback.
type Rollback uint8

// The values of Rollback.
const (
	// Reverted labels get their earlier values.
	Reverted Rollback = iota + 1
	// WithData labels describe the data, and so stay as they are.
	WithData
	// Stronger labels get the values of the spec that protects more, together with their Protection.
	Stronger
)

// Name returns the key as users read it, such as meshswarm.publish.PORT/PROTOCOL.
func (r *Row) Name() string { return r.Key + r.Suffix }

// IsOn reports whether the label has a meaning on one of these objects.
func (r *Row) IsOn(objects Objects) bool {
	on := r.On
	if r.Containers == Passed {
		on |= Container
	}
	return on&objects != 0
}

// Features returns the features that a value of the label asks for. An empty value asks for none.
func (r *Row) Features(value string) (needed []*feature.Feature) {
	if value == "" {
		return nil
	}

	if r.Needs != nil && r.Needs != feature.Base {
		needed = append(needed, r.Needs)
	}
	for item := range strings.FieldsSeq(strings.ReplaceAll(value, ",", " ")) {
		if f := r.Items[item]; f != nil {
			needed = append(needed, f)
		}
	}
	return needed
}

// Table has the rows of all labels. It never changes, so goroutines can share it.
type Table []Row

// Of returns the row of a label. For a label without one it returns the zero Row, which is on no object and equals no
// decision.
func (t Table) Of(key string) *Row {
	for i := range t {
		r := &t[i]
		if key == r.Key || (r.Suffix != "" && strings.HasPrefix(key, r.Key)) {
			return r
		}
	}
	return &unknown
}

var unknown Row

// Keys returns the keys of the rows that match, in the table's order.
func (t Table) Keys(matches func(*Row) bool) (keys []string) {
	for i := range t {
		if matches(&t[i]) {
			keys = append(keys, t[i].Key)
		}
	}
	return slices.Clip(keys)
}

// Pick returns a new map with the labels whose rows match.
func (t Table) Pick(labels map[string]string, matches func(*Row) bool) map[string]string {
	picked := map[string]string{}
	for key, value := range labels {
		if matches(t.Of(key)) {
			picked[key] = value
		}
	}
	return picked
}
