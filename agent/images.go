package agent

import (
	"net"
	"slices"

	"github.com/meshswarm/meshswarm/agent/image"
	"github.com/meshswarm/meshswarm/agent/internal/datadir"
	"github.com/meshswarm/meshswarm/raft/state"
)

// imageConns is how many connections for images another node may hold here.
const imageConns = 16

// buildImages constructs the node's part in the exchange of images.
func (m *membership) buildImages() (err error) {
	c := image.Config{
		Engine:   m.engine,
		Listen:   func() (net.Listener, error) { return m.plane.Stack.ListenPeers(image.Port, imageConns) },
		Dial:     m.plane.Stack.DialPeer,
		Peers:    func() []image.Peer { return imagePeers(m.assignments.Get(), m.member.identity.NodeID()) },
		Runs:     m.runsImage,
		Needs:    m.needsImage,
		Fetched:  &image.Fetched{Engine: m.engine, Path: m.settings.Path(datadir.FetchedImages)},
		Logger:   m.settings.Logger,
		Registry: m.settings.Registry,
	}
	m.images, err = image.New(c)
	m.secondCopies = &image.SecondCopies{Exchange: m.images, Self: m.member.identity.NodeID()}
	return err
}

// imagePeers are the other nodes that may have an image.
func imagePeers(a state.Assignments, self string) []image.Peer {
	var out []image.Peer
	for id, n := range a.Nodes {
		if id != self && !n.Down && n.Mesh.Addr.IsValid() {
			out = append(out, image.Peer{ID: id, Hostname: n.Hostname, Addr: n.Mesh.Addr, Manager: n.ControlAddr != ""})
		}
	}
	return out
}

// runsImage reports whether a node has a task of an image, by this manager's store; on workers it is always false.
func (m *membership) runsImage(nodeID, name string) bool {
	c := m.supervisor.Cluster()
	if c == nil {
		return false
	}
	v := c.Store().View()
	return slices.ContainsFunc(v.TasksByNode(nodeID), func(t *state.Task) bool {
		r := v.Revision(t.ServiceID, t.SpecVersion)
		return r != nil && r.Spec.ContainerSpec != nil && image.Name(r.Spec.ContainerSpec.Image) == image.Name(name)
	})
}
