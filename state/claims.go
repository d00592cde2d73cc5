package state

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// uniqueKey is an entry of the unique index: something that may have one owner only, by its class and its name inside
// the class.
type uniqueKey struct {
	class string     // see the constants below
	scope string     // network ID of an address, kind of a name, protocol of a port
	name  string     // of a name or a port
	addr  netip.Addr // of an address
}

const (
	classAddr = "a" // address in a network
	classMesh = "m" // mesh address
	className = "n"
	classPort = "p" // published port
	classKey  = "k" // WireGuard public key of a node
	classTurn = "t" // the turn to change the mesh key: one node at a time
	classJoin = "j" // certificate request that a node joined with
)

func (k uniqueKey) String() string {
	switch k.class {
	case classAddr:
		return fmt.Sprintf("address %s in network %s", k.addr, k.scope)
	case className:
		return fmt.Sprintf("%s name %q", k.scope, k.name)
	case classPort:
		return fmt.Sprintf("published port %s/%s", k.name, k.scope)
	case classKey:
		return "mesh key " + k.name
	case classTurn:
		return "turn to change the mesh key"
	case classJoin:
		return "join request"
	}
	return "mesh address " + k.addr.String()
}

// id is the key in the index: short, because there is one for each address.
func (k uniqueKey) id() string {
	if k.addr.Is4() {
		a := k.addr.As4()
		return k.class + k.scope + "\x00" + string(a[:])
	}
	if k.addr.IsValid() {
		a := k.addr.As16()
		return k.class + k.scope + "\x00" + string(a[:])
	}
	return k.class + k.scope + "\x00" + k.name
}

// moveClaims releases the claims that changed or deleted objects no longer need, then takes those they need now. It
// compares each object before and after the whole batch, and does not touch claims that stay.
func (e *edition) moveClaims(changes []Change) error {
	var moved []Change
	for _, ch := range changes {
		if !sameClaims(ch) {
			moved = append(moved, ch)
		}
	}
	moved = coalesce(moved)
	for _, ch := range moved {
		if ch.Old == nil {
			continue
		}
		had, _ := claimsOf(ch.Old) // no error: the object was accepted before
		for _, k := range had {
			if id := k.id(); e.owns(ch.Old, id) {
				e.claims.Delete(id)
			}
		}
	}
	for _, ch := range moved {
		if ch.New == nil {
			continue
		}
		if err := e.takeClaims(ch.New); err != nil {
			return err
		}
	}
	return nil
}

// sameClaims quickly recognizes changes that move no claims. Most changes do not: they are new statuses.
func sameClaims(c Change) bool {
	switch was := c.Old.(type) {
	case *Task:
		is, ok := c.New.(*Task)
		if !ok || Terminal(was.Status.State) != Terminal(is.Status.State) {
			return false
		}
		return Terminal(is.Status.State) || slices.EqualFunc(was.Networks, is.Networks, func(a, b Attachment) bool {
			return a.NetworkID == b.NetworkID && slices.Equal(a.Addresses, b.Addresses)
		})
	case *Service:
		is, ok := c.New.(*Service)
		if !ok || was.Spec.Name != is.Spec.Name || was.PendingDelete != is.PendingDelete {
			return false
		}
		sameAddrs := slices.Equal(was.Endpoint.VirtualIPs, is.Endpoint.VirtualIPs)
		return sameAddrs && slices.Equal(was.Endpoint.Ports, is.Endpoint.Ports)
	case *Node:
		is, ok := c.New.(*Node)
		if !ok {
			return false
		}
		sameKeys := was.Mesh.PublicKey == is.Mesh.PublicKey && was.Mesh.NextKey == is.Mesh.NextKey
		sameIdentity := sameKeys && was.Mesh.Addr == is.Mesh.Addr && was.Request == is.Request
		return sameIdentity && was.Status.State == is.Status.State
	}
	return false
}

// coalesce merges several changes of one object into one, in order of first appearance.
func coalesce(changes []Change) []Change {
	if len(changes) < 2 {
		return changes
	}
	type id struct {
		kind Kind
		key  string
	}
	at := make(map[id]int, len(changes))
	out := make([]Change, 0, len(changes))
	for _, c := range changes {
		o := cmp.Or(c.New, c.Old)
		k := id{o.Kind(), o.Key()}
		if i, ok := at[k]; ok {
			out[i].New = c.New
			continue
		}
		at[k] = len(out)
		out = append(out, c)
	}
	return out
}

func (e *edition) owns(o Object, id string) bool {
	has, ok := e.claims.Get(id)
	return ok && has == owner{o.Kind(), o.Key()}
}

func (e *edition) takeClaims(o Object) error {
	wants, err := claimsOf(o)
	if err != nil {
		return fmt.Errorf("%s %s: %w", o.Kind(), o.Key(), err)
	}
	for _, k := range wants {
		id, by := k.id(), owner{o.Kind(), o.Key()}
		if has, ok := e.claims.Get(id); ok && has != by {
			sentinel := ErrTaken
			if k.class == className {
				sentinel = ErrNameConflict
			}
			return fmt.Errorf("%s %s: %s of %s %s: %w", o.Kind(), o.Key(), k, has.kind, has.key, sentinel)
		}
		e.claims.Set(id, by)
	}
	return nil
}

// claimsOf lists what only this object may own.
func claimsOf(o Object) ([]uniqueKey, error) {
	switch o := o.(type) {
	case *Task:
		return taskClaims(o), nil
	case *Service:
		return serviceClaims(o)
	case *Network:
		return networkClaims(o)
	case *Secret:
		return nameKey(KindSecret, o.Spec.Name), nil
	case *Config:
		return nameKey(KindConfig, o.Spec.Name), nil
	case *VolumeSet:
		return volumeSetClaims(o), nil
	case *ClusterVolume:
		return nameKey(KindVolume, o.Spec.Name), nil
	case *Node:
		return nodeClaims(o), nil
	}
	return nil, nil
}

// nodeClaims returns a node's claims. It owns its mesh keys as long as it is a member. A node that is down does not
// block the others' change of keys.
func nodeClaims(n *Node) []uniqueKey {
	var out []uniqueKey
	if n.Mesh.Addr.IsValid() {
		out = append(out, uniqueKey{class: classMesh, addr: n.Mesh.Addr.Unmap()})
	}
	if n.Mesh.PublicKey != "" {
		out = append(out, uniqueKey{class: classKey, name: n.Mesh.PublicKey})
	}
	if n.Mesh.NextKey != "" {
		out = append(out, uniqueKey{class: classKey, name: n.Mesh.NextKey})
		if n.Status.State == swarm.NodeStateReady {
			out = append(out, uniqueKey{class: classTurn})
		}
	}
	if n.Request != "" {
		out = append(out, uniqueKey{class: classJoin, name: n.Request})
	}
	return out
}

// taskClaims: a task keeps its addresses until it is known to have ended.
func taskClaims(t *Task) []uniqueKey {
	if Terminal(t.Status.State) {
		return nil
	}
	var out []uniqueKey
	for _, n := range t.Networks {
		for _, p := range n.Addresses {
			if p.IsValid() {
				out = append(out, addrKey(n.NetworkID, p.Addr()))
			}
		}
	}
	return out
}

// serviceClaims: a removed service keeps its VIPs while its tasks stop (existing flows use them), but its name and its
// published ports are free at once.
func serviceClaims(s *Service) ([]uniqueKey, error) {
	var out []uniqueKey
	for _, v := range s.Endpoint.VirtualIPs {
		if v.Addr == "" {
			continue
		}
		a, err := ParseAddr(v.Addr)
		if err != nil {
			return nil, fmt.Errorf("%w: virtual IP %q in network %s", ErrInvalid, v.Addr, v.NetworkID)
		}
		out = append(out, addrKey(v.NetworkID, a))
	}
	if s.PendingDelete {
		return out, nil
	}
	for _, p := range s.Endpoint.Ports {
		if p.PublishedPort == 0 || !Ingress(p) {
			continue
		}
		proto := cmp.Or(p.Protocol, swarm.PortConfigProtocolTCP)
		out = append(out, uniqueKey{class: classPort, scope: string(proto),
			name: strconv.FormatUint(uint64(p.PublishedPort), 10)})
	}
	return append(out, nameKey(KindService, s.Spec.Name)...), nil
}

func networkClaims(n *Network) ([]uniqueKey, error) {
	var out []uniqueKey
	if n.IPAM != nil {
		for _, c := range n.IPAM.Configs {
			if c.Gateway == "" {
				continue
			}
			a, err := ParseAddr(c.Gateway)
			if err != nil {
				return nil, fmt.Errorf("%w: gateway %q", ErrInvalid, c.Gateway)
			}
			out = append(out, addrKey(n.ID, a))
		}
	}
	if n.PendingDelete {
		return out, nil
	}
	return append(out, nameKey(KindNetwork, n.Spec.Name)...), nil
}

// nameKey: names are unique regardless of case, as in Swarm, because DNS ignores case.
func nameKey(k Kind, name string) []uniqueKey {
	if name == "" {
		return nil
	}
	return []uniqueKey{{class: className, scope: string(k), name: strings.ToLower(name)}}
}

func addrKey(network string, a netip.Addr) uniqueKey {
	return uniqueKey{class: classAddr, scope: network, addr: a.Unmap()}
}

// ParseAddr parses an address with or without a prefix length. After an error the address is the zero Addr.
func ParseAddr(s string) (netip.Addr, error) {
	if p, err := netip.ParsePrefix(s); err == nil {
		return p.Addr(), nil
	}
	a, err := netip.ParseAddr(s)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("parse address: %w", err)
	}
	return a, nil
}
