package assign

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"sync"

	"github.com/docker/docker/api/types/swarm"
	"github.com/klauspost/compress/flate"

	"github.com/meshswarm/meshswarm/state"
)

// share is an update of a topic for all nodes that listen to it, encoded and compressed once for all of them. Its rows
// contain only the addresses in the topic's network. Set adds those from the node's other topics.
type share struct {
	Network string `json:"Network,omitempty"` // the topic's network, whose addresses the share has
	Common  bool   `json:"Common,omitempty"`  // the common topic; then Network is the ingress network
	Full    bool   `json:"Full,omitempty"`    // replaces the topic; otherwise the share changes it

	Networks  []state.AssignedNetwork `json:"Networks,omitempty"`
	Services  []sharedService         `json:"Services,omitempty"`
	Endpoints []sharedEndpoint        `json:"Endpoints,omitempty"`
	// States has the new states of endpoints in which nothing else has changed.
	States map[string]state.EndpointState `json:"States,omitempty"`
	Nodes  []state.AssignedNode           `json:"Nodes,omitempty"`
	Remove state.Removals                 `json:"Remove,omitzero"`
}

// sharedService is a state.AssignedService in one network.
type sharedService struct {
	ID        string                  `json:"ID"`
	Name      string                  `json:"Name"`
	VIPs      []netip.Addr            `json:"VIPs,omitempty"`
	Aliases   []string                `json:"Aliases,omitempty"`
	Ports     []swarm.PortConfig      `json:"Ports,omitempty"`
	Stack     string                  `json:"Stack,omitempty"`
	Removed   bool                    `json:"Removed,omitempty"`
	PublishAt map[string][]netip.Addr `json:"PublishAt,omitempty"`
	Web       *state.AssignedWeb      `json:"Web,omitempty"`
	Sleep     *state.AssignedSleep    `json:"Sleep,omitempty"`
}

// sharedEndpoint is a state.Endpoint in one network.
type sharedEndpoint struct {
	ID      string `json:"ID"`
	Service string `json:"Service"`
	Node    string `json:"Node"`
	Slot    int    `json:"Slot,omitempty"`
	// Without the task's ID at its end; complete for a task without a service.
	Name     string              `json:"Name"`
	Aliases  []string            `json:"Aliases,omitempty"` // of a task without a service
	Hostname string              `json:"Hostname,omitempty"`
	Addrs    []netip.Addr        `json:"Addrs"`
	State    state.EndpointState `json:"State"`
	WebAddr  netip.Addr          `json:"WebAddr,omitzero"`
	Former   state.FormerPorts   `json:"FormerPorts,omitempty"`
	Starting bool                `json:"Starting,omitempty"`
	Sole     bool                `json:"Sole,omitempty"`
}

const (
	// shareFormat is the first byte of an encoded share, before deflated JSON. No JSON text starts with it.
	shareFormat = 1
	// shareRows and shareText limit a share, in rows and in bytes of JSON. The rest goes into further shares.
	shareRows = 4096
	shareText = 2 << 20
	// maxShareText is a receiver's limit, in bytes of JSON. A single row may be larger than shareText.
	maxShareText = 32 << 20
)

// IsShare reports whether a message of a session is an encoded share, and not JSON.
func IsShare(message []byte) bool { return len(message) > 0 && message[0] == shareFormat }

// shares returns the rows that have changed or left the topic after version, or the whole topic for version 0. Removals
// come first, because a row may have returned.
func (t *topic) shares(version uint64) []share {
	var out []share
	empty := share{Network: t.addrNetwork, Common: t.network == ""}
	s, n := empty, 0
	s.Full = version == 0
	next := func() {
		n++
		if n == shareRows {
			out = append(out, s)
			s, n = empty, 0
		}
	}
	if version > 0 {
		t.removedSince(version, func(g removedRow) {
			keys := removals(&s.Remove, g.kind)
			*keys = append(*keys, g.key)
			next()
		})
	}
	t.since(version, func(l *listing) {
		s.add(l, version)
		next()
	})
	if n > 0 || s.Full {
		out = append(out, s)
	}
	return out
}

// add adds a row for nodes that have the topic as of version.
func (s *share) add(l *listing, version uint64) {
	switch b := l.row.body.(type) {
	case networkBody:
		s.Networks = append(s.Networks, state.AssignedNetwork(b))
	case nodeBody:
		s.Nodes = append(s.Nodes, state.AssignedNode(b))
	case *serviceBody:
		s.Services = append(s.Services, b.share(l.topic.addrNetwork))
	case *endpointBody:
		if l.onlyStateSince <= version {
			if s.States == nil {
				s.States = map[string]state.EndpointState{}
			}
			s.States[l.row.key] = b.state
			return
		}
		s.Endpoints = append(s.Endpoints, b.share(l.topic.addrNetwork))
	default:
		panic(fmt.Sprintf("a %T is for one node only", b))
	}
}

// encode returns the share as compressed messages: several if its JSON exceeds shareText. It never fails, because these
// are our own types.
func (s share) encode() [][]byte {
	text, err := json.Marshal(s)
	if err != nil {
		panic(err)
	}
	if len(text) > shareText {
		if a, b, ok := s.halves(); ok {
			return append(a.encode(), b.encode()...)
		}
	}
	var buf bytes.Buffer
	buf.WriteByte(shareFormat)
	if err := flate.StatelessDeflate(&buf, text, true, nil); err != nil { // a flate.Writer takes more than a megabyte
		panic(err)
	}
	return [][]byte{buf.Bytes()}
}

// halves splits a share whose text is too long, or returns false if that is impossible.
func (s share) halves() (a, b share, ok bool) {
	a = share{Network: s.Network, Common: s.Common, Full: s.Full, Remove: s.Remove, States: s.States}
	b = share{Network: s.Network, Common: s.Common}
	a.Networks, b.Networks = half(s.Networks)
	a.Services, b.Services = half(s.Services)
	a.Endpoints, b.Endpoints = half(s.Endpoints)
	a.Nodes, b.Nodes = half(s.Nodes)
	// Otherwise there is at most one row of each kind.
	return a, b, len(a.Networks)+len(a.Services)+len(a.Endpoints)+len(a.Nodes) > 0
}

func half[T any](list []T) (a, b []T) { return list[:len(list)/2], list[len(list)/2:] }

var inflaters = sync.Pool{New: func() any { return flate.NewReader(nil) }}

func decodeShare(message []byte) (s share, err error) {
	if !IsShare(message) {
		return s, errors.New("decode share: unknown format")
	}
	r := inflaters.Get().(io.ReadCloser)
	defer inflaters.Put(r)
	if err := r.(flate.Resetter).Reset(bytes.NewReader(message[1:]), nil); err != nil {
		return s, fmt.Errorf("decode share: %w", err)
	}
	text, err := io.ReadAll(io.LimitReader(r, maxShareText+1))
	if err == nil && len(text) > maxShareText {
		err = fmt.Errorf("it contains more than %d bytes", maxShareText)
	}
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err != nil {
		return s, fmt.Errorf("decode share: %w", err)
	}
	return s, nil
}
