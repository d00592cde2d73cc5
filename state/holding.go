package state

import (
	"path"
	"time"
)

// HoldingState says what a Holding is worth.
type HoldingState string

// The states of a Holding.
const (
	HoldingUnchanged HoldingState = "unchanged" // no task has written to it, so any node can create it again
	HoldingWritten   HoldingState = "written"
	HoldingFormer    HoldingState = "former"    // its set has gone on elsewhere, and the node has yet to give it up
	HoldingDiscarded HoldingState = "discarded" // it was removed with its stack, and the node has yet to delete it
	HoldingLost      HoldingState = "lost"      // its node was removed
)

// Holding is data on one node: a named volume, an unnamed volume that a slot keeps, or a directory of the machine.
type Holding struct {
	// Node is nil for a holding that is lost.
	Node *Node
	// Kind is empty for a named volume, and otherwise PathKept or PathDirectory.
	Kind PathKind
	// Name is the name of a volume, or the path of a directory.
	Name  string
	State HoldingState

	// Service and Slot are those for which it was created, and Created is when. That is only the node's word: see
	// Volume for their meaning, and Inventory.Claimants for who uses it. A lost holding has its claimant here.
	Service string
	Slot    int
	Created time.Time

	// Volume, Path and Lost are the stored entries that describe it, or nil. A kept volume has both Volume and Path.
	Volume *Volume
	Path   *DataPath
	Lost   *LostVolume
}

// IsWritten reports whether the holding has data that tasks may go on with.
func (h Holding) IsWritten() bool { return h.State == HoldingWritten }

// Exists reports whether tasks on its node would find the holding. The zero Holding does not exist.
func (h Holding) Exists() bool { return h.State == HoldingWritten || h.State == HoldingUnchanged }

// isMeantBy reports whether a claim on the holding's node refers to it. A kept volume can also be mounted by its name.
func (h Holding) isMeantBy(c Claim) bool {
	switch c.Kind {
	case PathDirectory:
		return h.Kind == PathDirectory && h.Name == c.Name
	case PathKept:
		return h.Kind == PathKept && h.Path.Path == c.Name && h.Service == c.Service && h.Slot == c.Slot
	}
	return h.Kind != PathDirectory && h.Name == c.Name
}

func volumeHolding(n *Node, v *Volume) Holding {
	h := Holding{Node: n, Name: v.Name, State: HoldingWritten, Service: v.Service, Slot: v.Slot, Created: v.Created}
	h.Volume = v
	if v.Unchanged {
		h.State = HoldingUnchanged
	}
	return h
}

func pathHolding(n *Node, p *DataPath) Holding {
	h := Holding{Node: n, Kind: p.Kind, Name: p.holdingName(), State: HoldingWritten, Service: p.Service, Slot: p.Slot}
	h.Created = time.Unix(p.Created, 0)
	h.Path = p
	if p.Kind == PathKept {
		h.Volume = n.Volume(p.Volume)
	}
	if p.Unused {
		h.State = HoldingUnchanged
	}
	return h
}

func discardedHolding(n *Node, d Discard) Holding {
	return Holding{Node: n, Kind: kindOfName(d.Name), Name: d.Name, State: HoldingDiscarded, Service: d.Service}
}

func lostHolding(l *LostVolume) Holding {
	return Holding{
		Kind: kindOfName(l.Name), Name: l.Name, State: HoldingLost, Service: l.Service, Slot: l.Slot,
		Created: l.Created, Lost: l,
	}
}

// kindOfName returns the kind of a holding of which only the name is stored.
func kindOfName(name string) PathKind {
	switch {
	case path.IsAbs(name):
		return PathDirectory
	case IsKept(name):
		return PathKept
	}
	return ""
}

// isHolding reports whether the path outlasts its task, and later tasks get it.
func (p *DataPath) isHolding() bool { return p.Kind == PathKept || p.Kind == PathDirectory }

func (p *DataPath) holdingName() string {
	if p.Kind == PathDirectory {
		return p.Path
	}
	return p.Volume
}
