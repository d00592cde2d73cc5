package control

import (
	"cmp"
	"slices"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/sched/volumeset"
	"github.com/meshswarm/meshswarm/state"
)

// This file decides which volumes go with a stack, and records them as state.Discard. discards.go has the nodes delete
// them.

// stackVolumes is what the nodes have said about the volumes of one stack.
type stackVolumes struct {
	stack string
	// forDeployer keeps the names of other stacks' services and of containers out of the texts.
	forDeployer bool
	// answered has the nodes' answers to state.VolumesListStack. silent is the set of the IDs of the other nodes.
	answered []api.SwarmVolume
	silent   map[string]bool
}

// askForStackVolumes asks all nodes about the request's stack, if the caller may remove its volumes.
func (r request) askForStackVolumes() (stackVolumes, error) {
	s := stackVolumes{stack: r.object, forDeployer: r.scope != nil, silent: map[string]bool{}}
	if s.forDeployer && (!r.scope.RemoveVolumes || !r.scope.HasStack(s.stack)) {
		return s, apierr.Forbidden("your access does not allow removing volumes: leave out --volumes, or ask an " +
			"admin to run `meshswarm access update --remove-volumes NAME`")
	}
	list, silent := queryNodes(r.Context(), r.cluster, r.view.Nodes(), func(*state.Node) state.VolumeRequest {
		return state.VolumeRequest{Do: state.VolumesListStack, Stack: s.stack}
	})
	s.answered = list.Volumes
	for _, n := range silent {
		s.silent[n.ID] = true
	}
	return s, nil
}

func (r request) listStackVolumes() (any, error) {
	s, err := r.askForStackVolumes()
	if err != nil {
		return nil, err
	}
	return s.list(r.cluster.Store().View()), nil
}

// list returns the volumes that the stack has created or uses, as they are if its services are removed. v is the whole
// swarm.
func (s stackVolumes) list(v state.View) []api.StackVolume {
	mounters := scope.NewMounters(v)
	all := slices.Concat(s.created(v), s.discarded(v))
	for i := range all {
		x := &all[i]
		if x.Discarded {
			continue
		}
		x.Stays = cmp.Or(x.Stays, s.whyNeeded(v, mounters, *x))
		if set := cmp.Or(v.VolumeSetOn(x.NodeID, x.Name), v.VolumeSetOf(x.Name)); set != nil && x.Stays == "" {
			x.Moving = set.Change != nil || set.Arriving
			x.Copies = keepersOf(v, set, x.NodeID)
		}
	}
	all = append(all, s.onlyUsed(v, all)...)
	slices.SortFunc(all, func(a, b api.StackVolume) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node))
	})
	return append([]api.StackVolume{}, all...)
}

// created returns the volumes with the stack's label that are not discarded yet.
func (s stackVolumes) created(v state.View) (all []api.StackVolume) {
	for _, x := range s.answered {
		n := v.Node(x.NodeID)
		found := state.Volume{Name: x.Name, Stack: s.stack, ID: x.Labels[state.LabelVolumeID]}
		if n == nil || state.IsDiscarded(n, found) {
			continue
		}
		stays := state.WhyNoCreator(&x.Volume, v.Cluster().ID)
		if stays == "" && len(x.UsedBy) > 0 {
			stays = s.usedBy("container " + x.UsedBy[0])
		}
		all = append(all, api.StackVolume{
			Name: x.Name, ID: found.ID, NodeID: n.ID, Node: n.Name(), Service: x.Labels[state.LabelService],
			Stays: stays,
		})
	}
	for id := range s.silent {
		n := cmp.Or(v.Node(id), &state.Node{})
		for _, x := range n.Volumes {
			if x.Stack == s.stack {
				all = append(all, api.StackVolume{
					Name: x.Name, ID: x.ID, NodeID: id, Node: n.Name(), Away: true, Service: x.Service,
				})
			}
		}
	}
	for _, l := range v.Cluster().LostVolumes {
		lost := api.StackVolume{Name: l.Name, ID: l.ID, Node: l.Node, Service: l.Service}
		if l.Stack == s.stack && !slices.ContainsFunc(all, lost.Is) {
			all = append(all, lost)
		}
	}
	return all
}

// markDiscarded sets Discarded in what the nodes have listed.
func markDiscarded(nodes []*state.Node, listed []api.SwarmVolume) {
	for _, n := range nodes {
		for i := 0; len(n.Discards) > 0 && i < len(listed); i++ {
			x := &listed[i]
			found := state.Volume{Name: x.Name, Stack: x.Labels[state.LabelStack], ID: x.Labels[state.LabelVolumeID]}
			if x.NodeID == n.ID && state.IsDiscarded(n, found) {
				x.Discarded = true
			}
		}
	}
}

// discarded returns the stack's volumes that nodes have yet to delete.
func (s stackVolumes) discarded(v state.View) (all []api.StackVolume) {
	for _, n := range v.Nodes() {
		for _, d := range n.Discards {
			if d.Stack != s.stack || d.Done {
				continue
			}
			if d.Err != "" && s.forDeployer {
				d.Err = scope.CauseForAdmins
			}
			all = append(all, api.StackVolume{
				Name: d.Name, ID: d.ID, NodeID: n.ID, Node: n.Name(), Away: s.silent[n.ID], Service: d.Service,
				Discarded: true, Err: d.Err,
			})
		}
	}
	return all
}

// onlyUsed returns the other volumes of the stack's services, so that the user learns why they stay.
func (s stackVolumes) onlyUsed(v state.View, listed []api.StackVolume) (all []api.StackVolume) {
	var mounted []string
	for _, service := range servicesOf(v, s.stack) {
		mounted = append(mounted, state.LocalVolumes(service.Spec.TaskTemplate.ContainerSpec)...)
	}
	slices.Sort(mounted)

	inventory := state.NewInventory(v)
	for _, name := range slices.Compact(mounted) {
		for _, h := range inventory.Named(name) {
			isListed := func(l api.StackVolume) bool { return l.Name == name && l.NodeID == h.Node.ID }
			if h.Volume != nil && h.Volume.Stack != s.stack && !slices.ContainsFunc(listed, isListed) {
				all = append(all,
					api.StackVolume{Name: name, NodeID: h.Node.ID, Node: h.Node.Name(), Stays: state.NotCreatedByStack})
			}
		}
	}
	for _, c := range v.ClusterVolumes() {
		if c.Spec.Labels[state.LabelStack] == s.stack && !c.PendingDelete {
			all = append(all, api.StackVolume{Name: c.Spec.Name, Stays: "is a cluster volume"})
		}
	}
	return all
}

// whyNeeded returns why a volume that the stack has created outlives the stack's services, or "".
func (s stackVolumes) whyNeeded(v state.View, mounters scope.Mounters, x api.StackVolume) string {
	for _, spec := range mounters.Of(state.Volume{Name: x.Name, Service: x.Service}) {
		if spec.Labels[state.LabelStack] != s.stack {
			return s.usedBy("service " + spec.Name)
		}
		if scope.IsExternal(spec, x.Name) {
			return "is external to service " + spec.Name
		}
	}
	if n := v.Node(x.NodeID); n != nil && slices.Contains(n.External, x.Name) {
		return "was external to the stack"
	}
	ofOtherStack := func(o state.Owner) bool {
		return o.Kind == state.KindVolume && o.Name == x.Name && o.Stack != s.stack
	}
	if s.forDeployer && slices.ContainsFunc(v.Cluster().Owners, ofOtherStack) {
		return "belongs to another stack"
	}
	return ""
}

// noteExternal records, before a service is removed, which of its stack's own volumes it mounts as external. Nothing
// else would tell a later `stack rm --volumes`.
func (b *Backend) noteExternal(serviceID string) error {
	_, v, err := b.View()
	if err != nil || b.action != nil { // a deploy changes no nodes, and its stack goes on
		return err
	}
	s, err := FindService(v, serviceID)
	if err != nil || s.Spec.Labels[state.LabelStack] == "" {
		return nil // the removal reports an error
	}
	return b.unscoped().transaction(func(_ Cluster, v state.View) (ops []state.Op, _ error) {
		for _, old := range v.Nodes() {
			var names []string
			for _, x := range old.Volumes {
				isOwn := x.Stack == s.Spec.Labels[state.LabelStack]
				if isOwn && scope.IsExternal(&s.Spec, x.Name) && !slices.Contains(old.External, x.Name) {
					names = append(names, x.Name)
				}
			}
			if len(names) > 0 {
				n := old.Clone()
				n.External = append(n.External, names...)
				ops = append(ops, updateOp(n))
			}
		}
		return ops, nil
	})
}

// unscoped returns the backend for a change of nodes or volume sets, which no deployer makes itself. The caller has
// checked that the change is only about the deployer's stacks.
func (b *Backend) unscoped() *Backend {
	whole := *b
	whole.scope = nil
	return &whole
}

func (s stackVolumes) usedBy(user string) string {
	if s.forDeployer {
		return "is mounted outside the stack"
	}
	return "is mounted by " + user
}

// keepersOf returns the names of the keepers of a set, unless another node than this one has its volumes.
func keepersOf(v state.View, set *state.VolumeSet, nodeID string) (names []string) {
	if set.Holder != nodeID && v.Node(set.Holder) != nil {
		return nil
	}
	for _, id := range set.Keepers {
		if n := v.Node(id); n != nil {
			names = append(names, n.Name())
		}
	}
	slices.Sort(names)
	return names
}

// discardVolumes removes those of the stack's volumes that the request names, and returns the ones that stay.
func (r request) discardVolumes() (any, error) {
	var asked []api.StackVolume
	s, err := r.askForStackVolumes()
	if err != nil {
		return nil, err
	}
	if err := httputils.ReadJSON(r.Request, &asked); err != nil {
		return nil, err
	}
	var stay []api.StackVolume
	err = r.unscoped().transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		stay = []api.StackVolume{}
		var going []api.StackVolume
		mounters := scope.NewMounters(v)
		for _, x := range s.list(v) {
			if x.Discarded || !slices.ContainsFunc(asked, x.Is) {
				continue
			}
			if users := mounters.Of(state.Volume{Name: x.Name, Service: x.Service}); len(users) > 0 {
				x.Stays = cmp.Or(x.Stays, "is mounted by service "+users[0].Name) // of a new deploy
			}
			if x.Moving {
				x.Stays = cmp.Or(x.Stays, "is being moved or restored")
			}
			if x.Stays != "" {
				stay = append(stay, x)
			} else {
				going = append(going, x)
			}
		}
		return discardOps(v, s.stack, going), nil
	})
	return stay, err
}

// discardOps returns the changes after which nothing follows, restores or waits for the volumes.
func discardOps(v state.View, stack string, going []api.StackVolume) (ops []state.Op) {
	if len(going) == 0 {
		return nil
	}
	goes := func(nodeID, name string) bool {
		return slices.ContainsFunc(going, func(x api.StackVolume) bool {
			return x.Name == name && (x.NodeID == nodeID || v.Node(nodeID) == nil)
		})
	}
	for _, old := range v.Nodes() {
		n := old
		for _, x := range going {
			if x.NodeID != old.ID {
				continue
			}
			if n == old {
				n = old.Clone()
			}
			n.Discards = append(n.Discards, state.Discard{Name: x.Name, Stack: stack, ID: x.ID, Service: x.Service})
		}
		if n != old {
			state.HideDiscarded(n)
			ops = append(ops, updateOp(n))
		}
	}
	for _, old := range v.VolumeSets() {
		if set := volumeset.Without(old, goes); set != nil {
			ops = append(ops, updateOp(set))
		}
	}
	// The swarm's object is always updated, so that a deployer's new use of a name is not decided on the same view.
	c := v.Cluster().Clone()
	c.LostVolumes = slices.DeleteFunc(c.LostVolumes, func(l state.LostVolume) bool {
		return slices.ContainsFunc(going, api.StackVolume{Name: l.Name, ID: l.ID}.Is)
	})
	return append(ops, updateOp(c))
}
