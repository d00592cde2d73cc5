package control

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// volumeTimeout limits how long one node may take to answer.
	volumeTimeout = 10 * time.Second
	// maxQueries limits how many nodes are queried at the same time.
	maxQueries = 32
)

// queryNodes sends a request to many nodes in parallel, and merges the responses. Nodes that do not answer are in the
// warnings, and in silent.
func queryNodes(
	ctx context.Context, c Cluster, nodes []*state.Node, request func(n *state.Node) state.VolumeRequest,
) (out api.VolumeList, silent []*state.Node) {
	var mu sync.Mutex
	var wait sync.WaitGroup
	var warnings []reason.Message
	warn := func(n *state.Node, why reason.Message) {
		mu.Lock()
		defer mu.Unlock()
		silent, warnings = append(silent, n), append(warnings, why)
	}
	slots := make(chan struct{}, maxQueries)
	for _, n := range nodes {
		if n.Status.State == swarm.NodeStateDown {
			warn(n, reason.Sprintf("node %s is down", n.Name()))
			continue
		}
		slots <- struct{}{}
		wait.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(ctx, volumeTimeout)
			defer cancel()
			got, err := c.Volumes(ctx, n.ID, request(n))
			if err != nil {
				warn(n, reason.Sprintf("node %s: %v", n.Name(), err))
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out.SpaceReclaimed += got.Reclaimed
			for _, v := range got.Volumes {
				out.Volumes = append(out.Volumes, api.SwarmVolume{EngineVolume: v, NodeID: n.ID, Node: n.Name()})
			}
		})
	}
	wait.Wait()
	slices.SortFunc(warnings, func(a, b reason.Message) int { return cmp.Compare(a.String(), b.String()) })
	for _, w := range warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	out.Reasons = reason.TableOf(warnings...)
	return out, silent
}

func sortVolumes(list []api.SwarmVolume) {
	slices.SortFunc(list, func(a, b api.SwarmVolume) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Node, b.Node),
			strings.Compare(a.NodeID, b.NodeID))
	})
}

// swarmVolumes lists the volumes of nodes. For nodes that do not answer, it lists what they last reported.
func swarmVolumes(ctx context.Context, c Cluster, nodes []*state.Node, list state.VolumeRequest) api.VolumeList {
	out, silent := queryNodes(ctx, c, nodes, func(*state.Node) state.VolumeRequest { return list })
	markDiscarded(nodes, out.Volumes)
	for _, n := range silent {
		for _, v := range n.Volumes {
			known := volume.Volume{Name: v.Name, Driver: "local", Scope: "local"}
			if !v.Created.IsZero() {
				known.CreatedAt = v.Created.Format(time.RFC3339)
			}
			out.Volumes = append(out.Volumes, api.SwarmVolume{
				Volume: known,
				NodeID: n.ID,
				Node:   n.Name(),
				Away:   true,
			})
		}
	}
	sortVolumes(out.Volumes)
	return out
}

// volumeNodes returns the nodes that a request is about: those named by the filter "node", or all.
func volumeNodes(v state.View, names []string) ([]*state.Node, error) {
	if len(names) == 0 {
		return v.Nodes(), nil
	}
	var out []*state.Node
	for _, name := range names {
		n, err := FindNode(v, name)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(out, n) {
			out = append(out, n)
		}
	}
	return out, nil
}

func volumeFilters(r *http.Request, known ...string) (filters.Args, error) {
	f, err := filters.FromJSON(r.FormValue("filters"))
	if err != nil {
		return f, err
	}
	accepted := map[string]bool{"node": true, "label": true}
	for _, k := range known {
		accepted[k] = true
	}
	return f, checkFilters(f, accepted)
}

// volumeOwner names a service that has data in a volume of a node, even if no container uses it at present because the
// service is scaled down or waits for the node. A volume belongs to any service that mounts it, regardless of who
// created it. It returns "" if there is no such service.
func volumeOwner(v state.View, n *state.Node, name string) string {
	if users := state.NewUsage(v).ServicesIn(n, name); len(users) > 0 {
		return users[0].Spec.Name
	}
	return ""
}

// mountsVolume reports whether a service mounts a volume of this name.
func mountsVolume(s *state.Service, name string) bool {
	isIn := func(d state.Data) bool { return d.Volume == name }
	return !s.PendingDelete && slices.ContainsFunc(state.DataOf(&s.Spec, nil), isIn)
}

func (r request) listSwarmVolumes() (any, error) {
	f, err := volumeFilters(r.Request, "dangling", "driver", "name")
	if err != nil {
		return nil, err
	}
	dangling, err := f.GetBoolOrDefault("dangling", false)
	if err != nil {
		return nil, err
	}
	nodes, err := volumeNodes(r.view, f.Get("node"))
	if err != nil {
		return nil, err
	}
	list := state.VolumeRequest{Do: state.VolumesList, Sizes: httputils.BoolValue(r.Request, "size")}
	out := swarmVolumes(r.Context(), r.cluster, nodes, list)
	out.Volumes = withSets(r.view, r.visibleVolumes(r.view, out.Volumes), !f.Contains("node"))
	out.Volumes = slices.DeleteFunc(out.Volumes, func(x api.SwarmVolume) bool {
		unused := len(x.UsedBy) == 0
		if f.Contains("dangling") && (x.Away || unused != dangling) {
			return true
		}
		return !matchVolumeSpec(f, x.Driver, x.Name, x.Labels)
	})
	if !f.Contains("node") {
		out.Volumes = append(out.Volumes, swarmVolumesOf(r.view, f)...)
		sortVolumes(out.Volumes)
	}
	if out.Volumes == nil {
		out.Volumes = []api.SwarmVolume{}
	}
	return out, nil
}

func (r request) createSwarmVolume() (any, error) {
	var o volume.CreateOptions
	if err := httputils.ReadJSON(r.Request, &o); err != nil {
		return nil, err
	}
	if o.ClusterVolumeSpec != nil {
		return nil, apierr.Invalid("a cluster volume is on no node of its own: create it at /volumes/create")
	}
	n, err := FindWorkingNode(r.view, r.FormValue("node"))
	if err != nil {
		return nil, err
	}
	got, err := r.cluster.Volumes(r.Context(), n.ID, state.VolumeRequest{
		Do:      state.VolumesCreate,
		Name:    o.Name,
		Driver:  o.Driver,
		Options: o.DriverOpts,
		Labels:  o.Labels,
	})
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", n.Name(), err)
	}
	if len(got.Volumes) != 1 {
		return nil, fmt.Errorf("node %s did not report what it created", n.Name())
	}
	if err := cmp.Or(r.adoptVolume(n, got.Volumes[0].Name), r.replaceLostVolume(n.ID, got.Volumes[0])); err != nil {
		return nil, err
	}
	// Nodes report only the named volumes on their own disks.
	if v := got.Volumes[0]; o.Name != "" && v.Driver == "local" && v.Options["device"]+v.Options["type"] == "" {
		awaitReport(r.Context(), r.cluster.Store(), n.ID, v.Name)
	}
	return api.SwarmVolume{EngineVolume: got.Volumes[0], NodeID: n.ID, Node: n.Name()}, nil
}

// awaitReport waits until a node has reported a volume. Until then, a task that mounts the volume could start with an
// empty one elsewhere, and a move would not find it. The wait is limited, because a node with very many volumes does
// not report them all.
func awaitReport(ctx context.Context, store *state.Store, node, name string) {
	ctx, cancel := context.WithTimeout(ctx, volumeTimeout)
	defer cancel()
	for {
		v := store.View()
		if n := v.Node(node); n == nil || n.Volume(name) != nil || store.WaitIndex(ctx, v.Index()+1) != nil {
			return
		}
	}
}

func (r request) removeSwarmVolume() (any, error) {
	if isPath, err := r.giveUpVanishedPath(); isPath || err != nil {
		return nil, err
	}
	if s, err := r.setToGiveUp(); err != nil {
		return nil, err
	} else if s != nil {
		return nil, r.giveUpSet(s)
	}

	var names []string
	if name := r.FormValue("node"); name != "" {
		names = []string{name}
	}
	nodes, err := volumeNodes(r.view, names)
	if err != nil {
		return nil, err
	}
	name, force := r.object, httputils.BoolValue(r.Request, "force")
	r.view = r.afterFinalSnapshot(name)
	list := swarmVolumes(r.Context(), r.cluster, nodes, state.VolumeRequest{Do: state.VolumesList})
	list.Volumes = slices.DeleteFunc(list.Volumes, func(x api.SwarmVolume) bool { return x.Name != name })
	var on []string
	for _, x := range list.Volumes {
		on = append(on, x.Node)
	}
	if cluster, err := FindClusterVolume(r.view, name); len(on) == 0 && err == nil && names == nil {
		return nil, r.RemoveClusterVolume(cluster.ID, force)
	}
	if len(on) == 0 && r.giveUpVanished(nodes, name) {
		return nil, nil
	}
	if s := r.view.VolumeSetOf(name); s != nil && s.Change != nil {
		return nil, apierr.Conflict("a %s of volume %s is in progress: wait for it to finish", s.Change.Kind, name)
	} else if s != nil && len(on) == 0 && names == nil {
		return nil, r.giveUpVolume(name, force)
	}
	if len(on) == 0 && names == nil && force { // tasks stop waiting for a volume of a removed node
		if found, err := r.changeLostVolumes(name, func(*state.LostVolume) bool { return false }); found || err != nil {
			return nil, err
		}
	}
	switch {
	case len(on) == 0 && len(list.Warnings) > 0:
		return nil, apierr.NotFound("no such volume: %s (%s)", name, strings.Join(list.Warnings, "; "))
	case len(on) == 0:
		return nil, apierr.NotFound("no such volume: %s", name)
	case len(on) > 1:
		return nil, apierr.Conflict("volume %s is on %d nodes (%s): say which one with --node",
			name, len(on), strings.Join(on, ", "))
	}
	return nil, r.removeNodeVolume(list.Volumes[0], force)
}

// giveUpVanished lets tasks start without a volume that nodes report, although their engines do not have it. It reports
// whether a node had such a volume. One with snapshots is left to giveUpVolume.
func (r request) giveUpVanished(nodes []*state.Node, name string) bool {
	if s := r.view.VolumeSetOf(name); s != nil && (s.HasSnapshots() || s.Change != nil) {
		return false
	}

	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *state.Node) bool { return n.Volume(name) == nil })
	_, failed := queryNodes(r.Context(), r.cluster, nodes, func(*state.Node) state.VolumeRequest {
		return state.VolumeRequest{Do: state.VolumesRemove, Name: name}
	})
	return len(failed) < len(nodes)
}

func (r request) removeNodeVolume(x api.SwarmVolume, force bool) error {
	n, name := r.view.Node(x.NodeID), x.Name
	switch owner := volumeOwner(r.view, n, name); {
	case r.view.VolumeSetOf(name) != nil && r.view.VolumeSetOf(name).Arriving:
		return apierr.Conflict("volume %s is being transferred to another node: try again", name)
	case x.Away:
		return apierr.Unavailable("volume %s is on node %s, which does not answer", name, x.Node)
	case onlyEnded(x.UsedBy) && force: // the node removes the containers of ended tasks, and refuses for others
	case len(x.UsedBy) > 0 && owner != "" && !onlyEnded(x.UsedBy):
		return apierr.Conflict("volume %s on node %s holds data of service %s, and is in use by %s: remove the "+
			"service first", name, x.Node, owner, strings.Join(x.UsedBy, ", "))
	case len(x.UsedBy) > 0 && owner == "":
		return apierr.Conflict("volume %s on node %s is in use by %s", name, x.Node, strings.Join(x.UsedBy, ", "))
	case !force && r.deletesSnapshots(n.ID, name):
		return apierr.Conflict("removing volume %s also deletes its snapshots on all nodes: to go back to one, use "+
			"`meshswarm volume restore %[1]s --snapshot ID --as NAME`; --force deletes the volume and them", name)
	case owner != "":
		return apierr.Conflict("volume %s on node %s holds data of service %s: remove the service first, or remove "+
			"the volume with --force", name, x.Node, owner)
	}
	req := state.VolumeRequest{Do: state.VolumesRemove, Name: name, Force: force}
	if _, err := r.cluster.Volumes(r.Context(), n.ID, req); err != nil {
		return apierr.Conflict("node %s: %w", x.Node, err)
	}
	_, err := r.changeLostVolumes(name, func(l *state.LostVolume) bool { return !l.Is(n) })
	return cmp.Or(err, r.leaveSets(n.ID, name))
}

func (r request) pruneSwarmVolumes() (any, error) {
	f, err := volumeFilters(r.Request, "all", "label!")
	if err != nil {
		return nil, err
	}
	all, err := f.GetBoolOrDefault("all", false)
	if err != nil {
		return nil, err
	}
	nodes, err := volumeNodes(r.view, f.Get("node"))
	if err != nil {
		return nil, err
	}
	labels := map[string][]string{"label": f.Get("label"), "label!": f.Get("label!")}
	usage := state.NewUsage(r.view)
	out, _ := queryNodes(r.Context(), r.cluster, nodes, func(n *state.Node) state.VolumeRequest {
		req := state.VolumeRequest{Do: state.VolumesPrune, All: all, Filters: labels}
		req.Keep = usage.NeededVolumes(n)
		if !all { // the node then removes a kept volume only if it finds it unchanged
			req.Keep = slices.DeleteFunc(req.Keep, state.IsKept)
		}
		return req
	})
	sortVolumes(out.Volumes)
	return out, nil
}
