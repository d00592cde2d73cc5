package dispatch

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Limits of a node's facts: all of them are stored and shown to others.
const (
	maxText   = 512
	maxLabels = 256
	maxLists  = 1024

	maxTrusts  = 2
	maxPlugins = 64 // CSI plugins
	// maxMinPort limits the MinPort that a node may report. Usually only lower ports need privileges, and a node must
	// not be able to block higher ports for services on other nodes.
	maxMinPort = 1024

	meshKeySize = 32
)

// errMeshKey: two machines cannot be the same WireGuard peer.
var errMeshKey = errors.New("another node has the same mesh key: was this machine's data copied from it?")

// check rejects facts that no honest node sends.
func (f *Facts) check() error {
	d := &f.Description
	texts := []string{
		d.Hostname, d.Platform.OS, d.Platform.Architecture, d.Engine.EngineVersion,
		f.Addr, f.ControlAddr, f.Endpoint.String(),
	}
	for k, v := range d.Engine.Labels {
		texts = append(texts, k, v)
	}
	for _, p := range d.Engine.Plugins {
		texts = append(texts, p.Type, p.Name)
	}
	for _, r := range d.Resources.GenericResources {
		if r.NamedResourceSpec != nil {
			texts = append(texts, r.NamedResourceSpec.Kind, r.NamedResourceSpec.Value)
		}
		if r.DiscreteResourceSpec != nil {
			texts = append(texts, r.DiscreteResourceSpec.Kind)
		}
	}
	for _, p := range d.CSIInfo {
		texts = append(texts, p.PluginName, p.NodeID)
		if p.AccessibleTopology != nil {
			for k, v := range p.AccessibleTopology.Segments {
				texts = append(texts, k, v)
			}
		}
	}
	for k := range f.PortErrors {
		texts = append(texts, k)
	}
	texts = slices.Concat(texts, f.Trusts, f.PortsElsewhere, f.Unreached)
	for _, v := range f.Volumes {
		texts = append(texts, v.Name, v.Service, v.Seed, v.Stack, v.ID)
	}
	for _, p := range f.Paths {
		texts = append(texts, string(p.Kind), p.Path, p.Volume, p.Service, p.Renewal)
	}
	for _, p := range f.MachinePaths {
		texts = append(texts, p.Path)
	}
	for _, text := range texts {
		if len(text) > maxText || strings.ContainsFunc(text, unicode.IsControl) {
			return fmt.Errorf("a text is longer than %d bytes or holds control characters", maxText)
		}
	}
	for _, l := range []struct{ n, limit int }{
		{len(d.Engine.Labels), maxLabels},
		{len(d.Engine.Plugins), maxLists},
		{len(d.Resources.GenericResources), maxLists},
		{len(d.CSIInfo), maxPlugins},
		{len(f.HostPrefixes), maxLists},
		{len(f.PortErrors), maxLists},
		{len(f.PortsElsewhere), maxLists},
		{len(f.Unreached), state.MaxUnreached},
		{len(f.Volumes), state.MaxVolumes},
		{len(f.Paths), state.MaxVolumes},
		{len(f.MachinePaths), state.MaxVolumes},
		{len(f.Trusts), maxTrusts},
	} {
		if l.n > l.limit {
			return errors.New("a list is too long")
		}
	}
	if d.Resources.NanoCPUs < 0 || d.Resources.MemoryBytes < 0 {
		return errors.New("negative resources")
	}
	if f.ControlAddr != "" {
		if _, _, err := net.SplitHostPort(f.ControlAddr); err != nil {
			return fmt.Errorf("control address: %w", err)
		}
	}
	if !f.hasValidMeshKeys() {
		return errors.New("mesh key: not a WireGuard public key")
	}
	f.clipErrors()
	return nil
}

// clipErrors shortens the texts that an honest node cannot keep short.
func (f *Facts) clipErrors() {
	for k, v := range f.PortErrors {
		f.PortErrors[k] = reason.Clip(v, maxText)
	}
	for i, p := range f.MachinePaths {
		f.MachinePaths[i].Err = reason.Clip(p.Err, maxText)
	}
	f.EngineError = reason.Clip(f.EngineError, maxText)
	f.StartError = reason.Clip(f.StartError, maxText)
	f.Disk.Err = reason.Clip(f.Disk.Err, maxText)
}

// hasValidMeshKeys reports whether the present and the next key are well-formed, and differ unless both are empty.
func (f *Facts) hasValidMeshKeys() bool {
	if !isMeshKey(f.MeshKey) || !isMeshKey(f.NextMeshKey) {
		return false
	}
	return f.MeshKey != f.NextMeshKey || f.MeshKey == ""
}

// isMeshKey reports whether text is a WireGuard public key, or empty. Only one spelling of a key is valid, because the
// store compares keys as text.
func isMeshKey(text string) bool {
	if text == "" {
		return true
	}
	key, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(key) != meshKeySize {
		return false
	}
	allZero := bytes.Equal(key, make([]byte, meshKeySize))
	return !allZero && base64.StdEncoding.EncodeToString(key) == text
}

// register stores the node's facts, and that it is ready, if the store differs.
func (s *session) register(ctx context.Context) error {
	r := registration{session: s}
	err := state.Transact(ctx, s.term.cfg.Store, r.propose, r.decide)
	if _, ok := errors.AsType[*state.ProposalError](err); ok {
		return fmt.Errorf("register node: %w", err)
	}
	if err != nil || r.next == nil {
		return err
	}

	switch status := r.next.Status; status.State {
	case r.old.Status.State:
	case swarm.NodeStateReady:
		s.term.log.Info("node is ready", "node", s.node, "addr", status.Addr)
	default:
		s.term.log.Warn("node gets no new tasks", "node", s.node, "err", status.Message)
	}
	return nil
}

// registration is the transaction of session.register.
type registration struct {
	session *session
	// The last decision replaces old with next, which is nil if there is nothing to store.
	old, next *state.Node
	// versions are those of the node and its facts in the last decision, and tooLarge those that did not fit together.
	versions, tooLarge [2]uint64
}

func (r *registration) decide(view state.View) (state.Batch, error) {
	s := r.session
	r.next = nil
	old := view.Node(s.node)
	if old == nil {
		return state.Batch{}, errGone
	}

	s.mu.Lock()
	facts, version, note := s.facts, s.factsVersion, s.cloneNote
	s.mu.Unlock()
	watched := s.term.watched.all.Load()
	if s.storedAs == old.Modified && s.storedVersion == version && s.storedWatched == watched {
		return state.Batch{}, nil
	}

	n := s.describe(old, facts)
	n.BindSources = mergeSources(old.BindSources, facts.BindSources, watched)
	n.MachinePaths = mergeMachinePaths(view, old.MachinePaths, facts.MachinePaths)
	n.SetMessage(cmp.Or(facts.engineProblem(), note))
	r.versions = [2]uint64{old.Modified, version}
	if r.versions == r.tooLarge {
		asFull(n, old)
	}

	ops := endDrill(view.Cluster(), old)
	if other := nodeChangingKey(view, n); n.Mesh.NextKey != "" && other != nil {
		if s.term.keyChangeOverdue(other) {
			ops = append(ops, state.Op{Action: state.Update, Object: withoutNextKey(other), Expected: other.Modified})
		} else {
			n.Mesh.NextKey = "" // the node will try again
		}
	}
	if len(ops) == 0 && reflect.DeepEqual(old, n) {
		s.storedAs = old.Modified
		s.storedVersion = version
		s.storedWatched = watched
		return state.Batch{}, nil
	}

	keysChanged := n.Mesh.PublicKey != old.Mesh.PublicKey || n.Mesh.NextKey != old.Mesh.NextKey
	if keysChanged && keyTaken(view, n) {
		s.term.refuse(s.node, "mesh_key", "node claims the mesh key of another one", "addr", s.addr)
		return state.Batch{}, errMeshKey
	}

	r.old = old
	r.next = n
	ops = append(ops, state.Op{Action: state.Update, Object: n, Expected: old.Modified})
	return state.Batch{Ops: ops, Time: s.term.cfg.Clock.Now()}, nil
}

// propose reports a conflict for the refusals that the next decision avoids.
func (r *registration) propose(ctx context.Context, b state.Batch) (uint64, error) {
	index, err := r.session.term.cfg.Proposer.Propose(ctx, b)
	switch {
	case errors.Is(err, state.ErrTaken) && r.next.Mesh.NextKey != "": // another node has begun to change its key
		return 0, state.ErrSequence
	case errors.Is(err, state.ErrTooLarge) && r.versions != r.tooLarge:
		r.tooLarge = r.versions
		return 0, state.ErrSequence
	}
	return index, err
}

// endDrill returns the change that removes state.LabelRestored, if the swarm was restored from a backup and n is a node
// from that backup. The label blocks writes to off-site stores, because the restore may be a drill beside the original
// swarm. No node of the original swarm joins a drill.
func endDrill(c *state.Cluster, n *state.Node) []state.Op {
	if at, restored := c.Restored(); !restored || !n.CreatedAt.Before(at) {
		return nil
	}
	next := c.Clone()
	next.EndRestore()
	return []state.Op{{Action: state.Update, Object: next, Expected: c.Modified, SpecChange: true}}
}

// keyTaken reports whether another node has n's mesh key. A node that is down keeps its key: otherwise another one
// could wait for that, take the key, and keep the node out.
func keyTaken(view state.View, n *state.Node) bool {
	return slices.ContainsFunc(view.Nodes(), func(o *state.Node) bool {
		return o.ID != n.ID && (hasKey(o, n.Mesh.PublicKey) || hasKey(o, n.Mesh.NextKey))
	})
}

func hasKey(n *state.Node, key string) bool {
	return key != "" && (n.Mesh.PublicKey == key || n.Mesh.NextKey == key)
}

// nodeChangingKey returns another node that is changing its mesh key, nil if there is none. Nodes do that one at a
// time.
func nodeChangingKey(view state.View, n *state.Node) *state.Node {
	for _, o := range view.Nodes() {
		if o.ID != n.ID && o.Mesh.NextKey != "" && o.Answers() {
			return o
		}
	}
	return nil
}

// maxKeyChange is how long a node may take to change its mesh key while others wait. Usually it takes seconds.
const maxKeyChange = time.Minute

// keyChangeOverdue reports whether other nodes have been waiting too long for n to change its mesh key.
func (t *term) keyChangeOverdue(n *state.Node) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.cfg.Clock.Now()
	if t.waitedKey != n.Mesh.NextKey {
		t.waitedKey, t.waitedKeySince = n.Mesh.NextKey, now
	}
	return now.Sub(t.waitedKeySince) > maxKeyChange
}

func withoutNextKey(n *state.Node) *state.Node {
	next := n.Clone()
	next.Mesh.NextKey = ""
	return next
}

// engineProblem returns why the node cannot start tasks, or an empty message if it can.
func (f Facts) engineProblem() reason.Message {
	switch {
	case f.EngineError != "":
		return reason.Sprintf("its container engine does not answer: %s", reason.Foreign(f.EngineError))
	case f.StartError != "" && !f.Leaving:
		return reason.Sprintf("%s: %s", state.NoStart, reason.Foreign(f.StartError)).As(reason.NoStart)
	}
	return reason.Message{}
}

// describe returns the node as it should be stored.
func (s *session) describe(old *state.Node, f Facts) *state.Node {
	n := old.Clone()
	n.Description, n.Leaving = f.Description, f.Leaving
	if f.Description.Engine.EngineVersion == "" && old.Description.Engine.EngineVersion != "" {
		// Its engine does not answer. The node keeps its processors and labels, and its tasks, which wait for the
		// engine.
		n.Description = old.Description
		n.Description.Hostname = f.Description.Hostname
		state.SetProgram(&n.Description, state.ProgramOf(f.Description))
	}
	n.Status = swarm.NodeStatus{State: swarm.NodeStateReady, Addr: f.Addr}
	if problem := f.engineProblem(); !problem.Empty() {
		n.Status.State, n.Status.Message = swarm.NodeStateDisconnected, problem.String()
	}
	if n.Status.Addr == "" {
		n.Status.Addr = s.addr
	}
	n.Issuer, n.Trusts = s.peer.Issuer, f.Trusts
	n.ControlAddr = ""
	switch manages := s.peer.Role == secrets.RoleManager; {
	case manages && isManager(n.Role):
		n.ControlAddr = fillHost(f.ControlAddr, s.addr)
	case !manages && !isManager(n.Role):
		n.Former = false
	}
	n.Mesh.PublicKey, n.Mesh.NextKey = f.MeshKey, f.NextMeshKey
	n.Mesh.Endpoint = f.Endpoint
	if addr := f.Endpoint.Addr(); f.Endpoint.IsValid() && addr.IsUnspecified() {
		if callerAddr, err := netip.ParseAddr(s.addr); err == nil {
			n.Mesh.Endpoint = netip.AddrPortFrom(callerAddr.Unmap().WithZone(""), f.Endpoint.Port())
		}
	}
	n.HostPrefixes = f.HostPrefixes
	n.MinPort = min(f.MinPort, maxMinPort)
	n.PortErrors, n.PortsElsewhere = f.PortErrors, f.PortsElsewhere
	if !slices.Equal(n.Unreached, f.Unreached) {
		n.Unreached = f.Unreached
	}
	if f.Volumes != nil {
		n.SetVolumes(f.Volumes)
	}
	n.Disk = f.Disk
	if f.Volumes != nil && !slices.Equal(n.Paths, f.Paths) {
		n.Paths = f.Paths
	}
	if f.Volumes != nil {
		state.SettleDiscards(n)
	}
	if s.peer.Expiry.After(n.CertExpiry) {
		n.CertExpiry = s.peer.Expiry
	}
	keepUnchanged(n, old)
	return n
}

// keepUnchanged copies fields of old that are equal in n, so that an absent and an empty list make no difference.
func keepUnchanged(n, old *state.Node) {
	if len(n.HostPrefixes) == 0 && len(old.HostPrefixes) == 0 {
		n.HostPrefixes = old.HostPrefixes
	}
	if slices.Equal(n.Trusts, old.Trusts) {
		n.Trusts = old.Trusts
	}
	if len(n.PortErrors) == 0 && len(old.PortErrors) == 0 {
		n.PortErrors = old.PortErrors
	}
	if slices.Equal(n.PortsElsewhere, old.PortsElsewhere) {
		n.PortsElsewhere = old.PortsElsewhere
	}
	if slices.EqualFunc(n.Volumes, old.Volumes, state.Volume.Equal) {
		n.Volumes = old.Volumes
	}
	if state.SameJSON(n.Description, old.Description) {
		n.Description = old.Description
	}
	if n.CertExpiry.Equal(old.CertExpiry) {
		n.CertExpiry = old.CertExpiry
	}
}

func isManager(r swarm.NodeRole) bool { return r == swarm.NodeRoleManager }

// fillHost returns addr with callerAddr as its host, if addr has no host or an unspecified one such as 0.0.0.0. It
// returns "" if addr is invalid.
func fillHost(addr, callerAddr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return ""
	}
	if ip, err := netip.ParseAddr(host); host == "" || (err == nil && ip.IsUnspecified()) {
		host = callerAddr
	}
	return net.JoinHostPort(host, port)
}
