package agent

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/state"
)

// maxProbes is how many nodes are probed at once, probeTimeout how long each may take.
const (
	maxProbes    = 64
	probeTimeout = 3 * time.Second
)

// ProbePeers implements api.Dialer.
func (d meshDialer) ProbePeers(ctx context.Context, o api.ProbeOptions) []api.PeerProbe {
	var out []api.PeerProbe
	for id, n := range d.plane.Assignments.Get().Nodes {
		selected := o.Node == "" || id == o.Node
		if id == d.self || !selected {
			continue
		}
		probe := api.PeerProbe{ID: id, Hostname: n.Hostname, Down: n.Down}
		if n.Mesh.Endpoint.IsValid() {
			probe.Addr = n.Mesh.Endpoint.String()
		}
		out = append(out, probe)
	}
	slices.SortFunc(out, func(a, b api.PeerProbe) int {
		return cmp.Or(cmp.Compare(a.Hostname, b.Hostname), cmp.Compare(a.ID, b.ID))
	})
	var g errgroup.Group
	g.SetLimit(maxProbes)
	for i := range out {
		g.Go(func() error {
			dial, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			start := time.Now()
			c, err := d.DialNode(dial, out[i].ID)
			if err != nil {
				out[i].Err = err.Error()
				return nil
			}
			out[i].Took = time.Since(start)
			if o.Measure {
				d.measure(ctx, &out[i])
			}
			return c.Close()
		})
	}
	_ = g.Wait()
	d.addPaths(out)
	return out
}

// measure records the quality of the path to a node.
func (d meshDialer) measure(ctx context.Context, probe *api.PeerProbe) {
	key, err := mesh.ParsePublicKey(d.plane.Assignments.Get().Nodes[probe.ID].Mesh.PublicKey)
	if err != nil {
		return // it has just been removed
	}
	got := d.plane.Mesh.Measure(ctx, key)
	probe.Pings = got.Sent
	probe.Lost = got.Sent - got.Answered
	probe.RTT = got.RTT
	probe.MTU = got.MTU
}

// addPaths records the paths that the mesh uses to the nodes.
func (d meshDialer) addPaths(probes []api.PeerProbe) {
	nodes := d.plane.Assignments.Get().Nodes
	ownNAT := d.plane.Mesh.NAT().String()
	paths := d.plane.Paths()
	for i := range probes {
		p := &probes[i]
		path := paths[nodes[p.ID].Mesh.PublicKey]
		p.RTT = cmp.Or(p.RTT, path.RTT)
		p.NAT, p.OwnNAT = path.NAT.String(), ownNAT
		p.Avoided = path.Avoided
		if path.Relay != "" {
			p.Relay = cmp.Or(nodes[path.Relay].Hostname, path.Relay)
		} else if path.Endpoint.IsValid() && p.Err == "" {
			p.Direct = path.Endpoint.String()
		}
	}
}

// unreachedEvery is how often a node checks which other nodes it cannot reach.
const unreachedEvery = 2 * time.Second

// reportUnreached tells the leader which nodes are up but unreachable from here, until ctx ends. A node has to be
// unreachable in two checks in a row. Otherwise all nodes would report one that has just come back.
func (d meshDialer) reportUnreached(ctx context.Context, connected func() bool, report func(ids []string)) error {
	for before := []string(nil); ctxtime.Sleep(ctx, ctxtime.UntilAligned(unreachedEvery)) == nil; {
		nodes := d.plane.Assignments.Get().Nodes
		now := slices.DeleteFunc(d.plane.Mesh.Unreached(), func(id string) bool {
			return nodes[id].Down || !connected()
		})
		now = now[:min(len(now), state.MaxUnreached)]
		report(slices.DeleteFunc(slices.Clone(now), func(id string) bool {
			return !slices.Contains(before, id)
		}))
		before = now
	}
	return nil
}
