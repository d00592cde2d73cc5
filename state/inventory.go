package state

import (
	"cmp"
	"slices"
)

// Inventory says where the swarm's data is (Holding), and who uses it (Claim). It indexes the nodes, the cluster and
// the volume sets, and is not stored. Placement, copies, backups, pruning and `status` all ask it.
//
// Results are in the order of the nodes' IDs, and point into the objects, so they must not be changed. Several
// goroutines may read an Inventory that is no longer being updated.
type Inventory struct {
	nodes  map[string]*Node
	lost   []LostVolume
	former map[nodeVolume]bool

	byName     nodeIndex[string]         // nodes with a volume or directory of this name
	byCreator  nodeIndex[serviceSlot]    // nodes with a holding that was created for this slot
	byClaimant map[string]nodeIndex[int] // nodes with claims, by the service's name and the slot
}

type nodeVolume struct{ nodeID, name string }

type serviceSlot struct {
	service string
	slot    int
}

// NewInventory returns the inventory of a view.
func NewInventory(v View) *Inventory {
	inv := &Inventory{
		nodes:      map[string]*Node{},
		byName:     nodeIndex[string]{},
		byCreator:  nodeIndex[serviceSlot]{},
		byClaimant: map[string]nodeIndex[int]{},
	}

	for _, n := range v.Nodes() {
		inv.SetNode(n.ID, n)
	}
	if c := v.Cluster(); c != nil {
		inv.SetCluster(c)
	}
	inv.SetVolumeSets(v.VolumeSets())

	return inv
}

// On returns what is on a node: its named volumes, its kept volumes and directories, and what it has yet to delete.
func (inv *Inventory) On(nodeID string) (all []Holding) {
	n := inv.nodes[nodeID]
	if n == nil {
		return nil
	}

	kept := map[string]bool{}
	var paths []Holding
	for i := range n.Paths {
		if p := &n.Paths[i]; p.isHolding() {
			kept[p.Volume] = true
			paths = append(paths, inv.withSets(pathHolding(n, p)))
		}
	}

	for i := range n.Volumes {
		if v := &n.Volumes[i]; !kept[v.Name] {
			all = append(all, inv.withSets(volumeHolding(n, v)))
		}
	}
	all = append(all, paths...)

	for _, d := range n.Discards {
		all = append(all, discardedHolding(n, d))
	}
	return all
}

// Find returns a node's volume with this name, or its directory with this path. The result is zero if the node does not
// report one.
func (inv *Inventory) Find(nodeID, name string) Holding {
	n := inv.nodes[nodeID]
	if n == nil || name == "" {
		return Holding{}
	}

	for i := range n.Paths {
		if p := &n.Paths[i]; p.isHolding() && p.holdingName() == name {
			return inv.withSets(pathHolding(n, p))
		}
	}
	if v := n.Volume(name); v != nil {
		return inv.withSets(volumeHolding(n, v))
	}
	return Holding{}
}

// withSets corrects the state of a reported holding by what the volume sets know.
func (inv *Inventory) withSets(h Holding) Holding {
	if inv.former[nodeVolume{h.Node.ID, h.Name}] {
		h.State = HoldingFormer
	}
	return h
}

// Named returns the volumes with this name, or the directories with this path, that nodes report.
func (inv *Inventory) Named(name string) (all []Holding) {
	for _, id := range inv.byName[name] {
		all = append(all, inv.Find(id, name))
	}
	return all
}

// CreatedFor returns the holdings that nodes report as created for a slot. With "" and 0, those are the volumes that
// users have created.
func (inv *Inventory) CreatedFor(service string, slot int) (all []Holding) {
	for _, id := range inv.byCreator[serviceSlot{service, slot}] {
		for _, h := range inv.On(id) {
			if h.Service == service && h.Slot == slot && h.State != HoldingDiscarded {
				all = append(all, h)
			}
		}
	}
	return all
}

// Lost returns the holdings of removed nodes, once for each claimant, the oldest first.
func (inv *Inventory) Lost() (all []Holding) {
	for i := range inv.lost {
		all = append(all, lostHolding(&inv.lost[i]))
	}
	return all
}

// Claims returns all claims of the service with this name.
func (inv *Inventory) Claims(service string) (all []NodeClaim) {
	var ids []string
	for _, ofSlot := range inv.byClaimant[service] {
		ids = append(ids, ofSlot...)
	}
	slices.Sort(ids)

	for _, id := range slices.Compact(ids) {
		n := inv.nodes[id]
		for _, c := range n.Claims {
			if c.Service == service {
				all = append(all, NodeClaim{c, n})
			}
		}
	}
	return all
}

// SlotClaims returns the claims of one slot. Those of slot 0 are the service's as a whole.
func (inv *Inventory) SlotClaims(service string, slot int) (all []NodeClaim) {
	for _, id := range inv.byClaimant[service][slot] {
		n := inv.nodes[id]
		for _, c := range n.Claims {
			if c.Slot == slot && c.Service == service {
				all = append(all, NodeClaim{c, n})
			}
		}
	}
	return all
}

// Claimed returns what a claim refers to. That is nothing until the node has reported it. A slot has several kept
// volumes at one path if they were renewed, and DataPath.KeptFor tells which of them its tasks get.
func (inv *Inventory) Claimed(c NodeClaim) (all []Holding) {
	if c.Kind != PathKept {
		if h := inv.Find(c.Node.ID, c.Name); h.State != "" {
			return []Holding{h}
		}
		return nil
	}

	for i := range c.Node.Paths {
		p := &c.Node.Paths[i]
		if p.Kind != PathKept || p.Path != c.Name {
			continue
		}
		if h := pathHolding(c.Node, p); h.isMeantBy(c.Claim) {
			all = append(all, inv.withSets(h))
		}
	}
	return all
}

// Claimants returns the claims on a holding. A discarded one has none. The claim on a lost one has the holding's Name,
// even for a kept volume.
func (inv *Inventory) Claimants(h Holding) (all []Claim) {
	switch h.State {
	case "", HoldingDiscarded:
		return nil
	case HoldingLost:
		return []Claim{{Service: h.Service, Slot: h.Slot, Kind: h.Kind, Name: h.Name}}
	}

	for _, c := range h.Node.Claims {
		if h.isMeantBy(c) {
			all = append(all, c)
		}
	}
	return all
}

// SetCluster records the next version of the cluster.
func (inv *Inventory) SetCluster(c *Cluster) { inv.lost = c.LostVolumes }

// SetVolumeSets replaces all volume sets.
func (inv *Inventory) SetVolumeSets(sets []*VolumeSet) {
	inv.former = map[nodeVolume]bool{}
	for _, s := range sets {
		for _, f := range s.Former {
			for _, name := range f.Volumes {
				isBack := f.Node == s.Holder && slices.Contains(s.Volumes, name)
				inv.former[nodeVolume{f.Node, name}] = !isBack
			}
		}
	}
}

// SetNode records the next version of a node, or nil for one that was removed.
func (inv *Inventory) SetNode(id string, n *Node) {
	var none Node
	old, next := cmp.Or(inv.nodes[id], &none), cmp.Or(n, &none)

	if !slices.EqualFunc(old.Volumes, next.Volumes, Volume.Equal) || !slices.Equal(old.Paths, next.Paths) {
		inv.indexHoldings(id, old, nodeIndex[string].remove, nodeIndex[serviceSlot].remove)
		inv.indexHoldings(id, next, nodeIndex[string].add, nodeIndex[serviceSlot].add)
	}
	if !slices.Equal(old.Claims, next.Claims) {
		inv.indexClaims(id, old.Claims, next.Claims)
	}

	if n == nil {
		delete(inv.nodes, id)
	} else {
		inv.nodes[id] = n
	}
}

func (inv *Inventory) indexHoldings(
	id string, n *Node, byName indexChange[string], byCreator indexChange[serviceSlot],
) {
	for _, v := range n.Volumes {
		byName(inv.byName, v.Name, id)
		byCreator(inv.byCreator, serviceSlot{v.Service, v.Slot}, id)
	}

	for i := range n.Paths {
		p := &n.Paths[i]
		if !p.isHolding() {
			continue
		}

		byCreator(inv.byCreator, serviceSlot{p.Service, p.Slot}, id)
		if name := p.holdingName(); name != "" {
			byName(inv.byName, name, id)
		}
	}
}

func (inv *Inventory) indexClaims(id string, old, next []Claim) {
	for _, c := range old {
		inv.byClaimant[c.Service].remove(c.Slot, id)
	}

	for _, c := range next {
		if inv.byClaimant[c.Service] == nil {
			inv.byClaimant[c.Service] = nodeIndex[int]{}
		}
		inv.byClaimant[c.Service].add(c.Slot, id)
	}

	for _, c := range old {
		if len(inv.byClaimant[c.Service]) == 0 {
			delete(inv.byClaimant, c.Service)
		}
	}
}

// nodeIndex has the sorted IDs of some nodes for each key.
type nodeIndex[K comparable] map[K][]string

type indexChange[K comparable] func(index nodeIndex[K], key K, nodeID string)

func (index nodeIndex[K]) add(key K, nodeID string) {
	if i, found := slices.BinarySearch(index[key], nodeID); !found {
		index[key] = slices.Insert(index[key], i, nodeID)
	}
}

func (index nodeIndex[K]) remove(key K, nodeID string) {
	i, found := slices.BinarySearch(index[key], nodeID)
	switch {
	case !found:
	case len(index[key]) == 1:
		delete(index, key)
	default:
		index[key] = slices.Delete(index[key], i, i+1)
	}
}
