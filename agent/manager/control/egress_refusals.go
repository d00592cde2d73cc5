package control

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// refusalMargin is how long before a deploy a refusal may have happened, and still be named in its failure.
const refusalMargin = time.Minute

const (
	// refusalsWait limits the time for all nodes to answer.
	refusalsWait = 5 * time.Second
	// maxAskedAtOnce also limits how many nodes without a task of the service are asked. They may have had a one-off
	// command, whose task is gone.
	maxAskedAtOnce = 32
	// maxRefused limits the destinations in an answer, and maxRefusedInNote those in the note of a failed deploy.
	maxRefused       = 100
	maxRefusedInNote = 8
)

// serviceEgress answers api.RouteEgress.
func (r request) serviceEgress() (any, error) {
	s, err := FindService(r.view, r.object)
	if err != nil {
		return nil, err
	}
	return r.egressOf(r.Context(), r.view, s), nil
}

// egressOf asks the nodes about a service.
func (b *Backend) egressOf(ctx context.Context, v state.View, s *state.Service) api.Egress {
	e := api.Egress{List: s.Spec.Labels[egress.Label], PublicOnly: s.Confinement.PublicOnly}
	e.OnHold = b.isOnHold(v)
	all, unanswered := b.askNodes(ctx, v, s)

	var unlisted []api.RefusedDestination
	e.Machine, unlisted = machinePorts(all)
	if !e.IsLimited() {
		return e
	}

	e.Unanswered = unanswered
	e.Refused = mergeRefusals(unlisted)
	if e.OnHold { // no entry would help
		return e
	}

	list := egress.In(s.Spec.Labels)
	for i, r := range e.Refused {
		entry, ok := entryFor(r)
		if e.PublicOnly {
			ok = ok && !r.Private && helpsWhenConfined(list, entry)
		}
		if ok {
			e.Refused[i].Entry = entry.String()
		}
	}
	return e
}

// isOnHold reports whether the swarm of the caller's view is on hold. A deployer's view lacks the labels that say so.
func (b *Backend) isOnHold(v state.View) bool {
	if b.scope == nil {
		return v.Cluster().IsOnHold()
	}

	_, whole, err := b.wholeView()
	return err == nil && whole.Cluster().IsOnHold()
}

// askNodes returns the nodes' records of a service, and the names of the nodes that have not answered.
func (b *Backend) askNodes(
	ctx context.Context, v state.View, s *state.Service,
) (all []api.RefusedDestination, unanswered []string) {
	ctx, cancel := context.WithTimeout(ctx, refusalsWait)
	defer cancel()
	nodes := nodesToAsk(v, s)
	answers, answered := make([][]api.RefusedDestination, len(nodes)), make([]bool, len(nodes))
	var asking errgroup.Group
	asking.SetLimit(maxAskedAtOnce)
	for i, n := range nodes {
		if n.Status.State == swarm.NodeStateDown {
			continue
		}
		asking.Go(func() (err error) {
			answers[i], err = b.AskRefusals(ctx, n, s.ID)
			answered[i] = err == nil
			return nil
		})
	}
	_ = asking.Wait() // they return no errors

	for i, n := range nodes {
		if !answered[i] {
			unanswered = append(unanswered, n.Name())
		}
	}
	return slices.Concat(answers...), unanswered
}

// nodesToAsk returns the nodes with a task of a service, and then some others that are up.
func nodesToAsk(v state.View, s *state.Service) (nodes []*state.Node) {
	hasTask := map[string]bool{}
	for _, t := range v.TasksByService(s.ID) {
		hasTask[t.NodeID] = true
	}
	var others []*state.Node
	for _, n := range v.Nodes() {
		if hasTask[n.ID] {
			nodes = append(nodes, n)
		} else if n.Status.State == swarm.NodeStateReady && len(others) < maxAskedAtOnce {
			others = append(others, n)
		}
	}
	return append(nodes, others...)
}

// mergeRefusals adds up the nodes' counts, and returns the latest destinations. It makes their texts safe to print.
func mergeRefusals(all []api.RefusedDestination) (merged []api.RefusedDestination) {
	printable := func(text string, limit int) string {
		return strings.Map(func(r rune) rune {
			if r <= ' ' || r > '~' {
				return '?'
			}
			return r
		}, text[:min(len(text), limit)])
	}
	slices.SortStableFunc(all, func(a, b api.RefusedDestination) int { return b.Last.Compare(a.Last) })
	index := map[api.RefusedDestination]int{}
	for _, r := range all {
		key := api.RefusedDestination{Host: printable(r.Host, 255), Port: r.Port, Protocol: printable(r.Protocol, 8)}
		if i, found := index[key]; found {
			merged[i].Count += r.Count
		} else if len(merged) < maxRefused {
			index[key] = len(merged)
			key.Addr, key.Private = printable(r.Addr, 45), r.Private
			key.Count, key.Last = r.Count, r.Last
			merged = append(merged, key)
		}
	}
	return merged
}

// entryFor returns the entry for exactly one destination. A task can look up any text, so a name that would be read as
// a wildcard, a subnet or a keyword gets none.
func entryFor(r api.RefusedDestination) (_ egress.Entry, ok bool) {
	e, err := egress.ParseEntry(r.Host)
	e.First, e.Last = r.Port, r.Port
	addr, _ := netip.ParseAddr(r.Host)
	isName := e.Name != "" && strings.EqualFold(e.Name, strings.TrimSuffix(r.Host, ".")) && e.Name[0] != '*'
	isAddr := addr.IsValid() && e.Subnet.Addr() == addr && r.Protocol != "dns"
	return e, err == nil && (isName || isAddr)
}

// helpsWhenConfined reports whether the service's own list has refused an entry's destination, and not the confinement.
func helpsWhenConfined(own *egress.List, e egress.Entry) bool {
	to := egress.Target{Addr: e.Subnet.Addr(), Port: e.First, Public: true}
	mayBePublic := e.Name != "" || egress.IsPublic(to.Addr)
	return mayBePublic && !own.Allows(to) && !own.AllowsAs(e.Name, to)
}

// noteRefusals tells the user of a failed deploy what the failed service was refused. Afterwards, an undo may remove
// the service or its list, and so the nodes' record.
func (b *Backend) noteRefusals(ctx context.Context, v state.View, d *state.Deploy) {
	s := v.ServiceByName(d.Run.Failure.Service)
	if s == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastLinesWait)
	defer cancel()

	list := b.egressOf(ctx, v, s)
	refused := slices.DeleteFunc(list.Machine, func(p api.MachinePort) bool { return p.StillOpen })
	noteMachinePorts(d, s, refused)

	var texts []string
	for _, r := range list.Refused {
		text := cmp.Or(r.Entry, r.Host)
		if !r.Last.Before(d.CreatedAt.Add(-refusalMargin)) && !slices.Contains(texts, text) {
			texts = append(texts, text)
		}
	}
	if len(texts) == 0 {
		return
	}
	because := "x-egress does not list them"
	switch {
	case list.OnHold:
		because = api.WhyOnHold
	case list.PublicOnly:
		because = "they are not public, or " + because
	}
	deploy.Say(d, state.DeployMessage{Note: true, Text: fmt.Sprintf(
		"note: service %s was refused these destinations, because %s: %s", s.Spec.Name, because,
		strings.Join(texts[:min(len(texts), maxRefusedInNote)], ", "))})
}
