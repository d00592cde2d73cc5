package apiserver

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// snapshotsTimeout is how long a node may take to list its snapshots of a set.
const snapshotsTimeout = 15 * time.Second

// snapshotRoutes lists and reads the volume snapshots that nodes store. It works on any manager, even without a leader.
type snapshotRoutes struct{ server *Server }

func (s snapshotRoutes) source(n *state.Node, set string) (snapshot.Source, error) {
	m, _ := s.server.cfg.Member()
	switch {
	case m.Snapshots == nil:
		return nil, apierr.NotSupported("snapshots are not supported here")
	case !n.Answers():
		return nil, apierr.Conflict("node %s is down", n.Name())
	}
	return m.Snapshots(n.ID, set)
}

func (s snapshotRoutes) list(ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	_, v, err := s.server.backend.View()
	if err != nil {
		return err
	}
	reach, err := parseReach(r)
	if err != nil {
		return err
	}
	all, err := s.find(ctx, v, s.server.backendFor(r).MayReadSet(v), r.FormValue("volume"), reach)
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, all)
}

// find returns the snapshots that contain a volume, or all snapshots if volume is "". A volume that was removed from
// its volume set is still in the older snapshots of that set. mayRead is control.Backend.MayReadSet.
func (s snapshotRoutes) find(
	ctx context.Context, v state.View, mayRead control.SetFilter, volume string, reach reachQuery,
) (api.SnapshotList, error) {
	isReadable := func(set *state.VolumeSet) bool { return mayRead(set, set.Volumes) }
	sets, own := keep(v.VolumeSets(), isReadable), keep(setsWith(v, volume), isReadable)
	if len(own) > 0 {
		sets = own
	}
	ctx, cancel := context.WithTimeout(ctx, snapshotsTimeout)
	defer cancel()
	lists := make([]api.SnapshotList, len(sets))
	var asking sync.WaitGroup
	for i, set := range sets {
		asking.Go(func() { lists[i] = s.ofSet(ctx, v, set, reach) })
	}
	asking.Wait()
	all := api.SnapshotList{Snapshots: []api.Snapshot{}, Spans: map[string][]snapshot.Span{}}
	for i, list := range lists {
		maps.Copy(all.Spans, list.Spans)
		all.Warnings = append(all.Warnings, list.Warnings...)
		all.Snapshots = append(all.Snapshots, keep(list.Snapshots, func(x api.Snapshot) bool {
			return (volume == "" || x.Has(volume)) && mayRead(sets[i], volumesIn(x))
		})...)
	}
	slices.Sort(all.Warnings)
	all.Warnings = slices.Compact(all.Warnings)
	if volume != "" && len(own) == 0 && len(all.Snapshots) == 0 {
		return all, apierr.NotFound("volume %s has no snapshots in this swarm: the label %s of a service makes "+
			"them, and --outside FILE reads the off-site ones", volume, state.LabelVolumeCopies)
	}
	return all, nil
}

func volumesIn(x api.Snapshot) (names []string) {
	for _, v := range x.Volumes {
		names = append(names, v.Name)
	}
	return names
}

// setsWith returns the sets that have a volume of this name. There are several if nodes each have their own. A set that
// no service uses any more is left out beside one that a service does.
func setsWith(v state.View, volume string) []*state.VolumeSet {
	sets, ordinary := v.InPlaceSets(volume), v.VolumeSetOf(volume)
	if ordinary == nil {
		return sets
	}
	return append(slices.DeleteFunc(sets, func(s *state.VolumeSet) bool { return len(s.Users) == 0 }), ordinary)
}

// ofSet asks the holder and the keepers of a set at once, and merges their answers.
func (s snapshotRoutes) ofSet(
	ctx context.Context, v state.View, set *state.VolumeSet, reach reachQuery,
) (list api.SnapshotList) {
	nodes := slices.DeleteFunc(append([]string{set.Holder}, set.Keepers...),
		func(id string) bool { return v.Node(id) == nil })
	headers := make([][]snapshot.Header, len(nodes))
	errs := make([]error, len(nodes))
	points := make([]map[string]snapshot.WALPoint, len(nodes))
	spans := make([][]snapshot.Span, len(nodes))
	var asking sync.WaitGroup
	for i, id := range nodes {
		asking.Go(func() {
			var src snapshot.Source
			src, errs[i] = s.source(v.Node(id), set.ID)
			if errs[i] == nil {
				headers[i], errs[i] = src.Snapshots(ctx)
			}
			if errs[i] == nil && reach.asked {
				points[i], errs[i] = snapshot.Reaches(ctx, src, headers[i], reach.until)
			}
			if errs[i] == nil && reach.asked && reach.until.IsZero() {
				spans[i], errs[i] = snapshot.Spans(ctx, src, headers[i])
			}
		})
	}
	asking.Wait()
	if joined := snapshot.JoinSpans(slices.Concat(spans...)); len(joined) > 0 {
		list.Spans = map[string][]snapshot.Span{set.ID: joined}
	}
	positions := map[string]int{}
	for i, id := range nodes {
		if errs[i] != nil {
			list.Warnings = append(list.Warnings,
				fmt.Sprintf("the snapshots on node %s are not listed: %v", v.Node(id).Name(), errs[i]))
		}
		for _, h := range headers[i] {
			if slices.Contains(set.Dropped, h.ID) && h.ID != headers[i][0].ID { // it is being deleted
				continue
			}
			if _, seen := positions[h.ID]; !seen {
				positions[h.ID] = len(list.Snapshots)
				list.Snapshots = append(list.Snapshots,
					api.Snapshot{Header: h, Spared: slices.Contains(set.Spared, h.ID)})
			}
			x := &list.Snapshots[positions[h.ID]]
			x.Nodes = append(x.Nodes, id)
			if point, ok := points[i][h.ID]; ok {
				if x.Reach == nil {
					x.Reach = map[string]snapshot.WALPoint{}
				}
				x.Reach[id] = point
			}
		}
	}
	if len(list.Snapshots) == 0 && set.Copy(state.OffSite).Snapshot != "" {
		list.Warnings = append(list.Warnings,
			fmt.Sprintf("volume %s has off-site snapshots: --outside FILE lists them", set.Name()))
	}
	slices.SortFunc(list.Snapshots, func(a, b api.Snapshot) int { return snapshot.NewestFirst(a.Header, b.Header) })
	return list
}

// read streams one volume of a snapshot from a node, by default the holder. A trailer reports whether it succeeded.
func (s snapshotRoutes) read(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	_, v, err := s.server.backend.View()
	if err != nil {
		return err
	}
	volume, id := vars["name"], r.FormValue("id")
	mayRead := s.server.backendFor(r).MayReadSet(v)
	var set *state.VolumeSet
	if sets := setsWith(v, volume); len(sets) == 1 {
		set = sets[0]
	} else {
		all, err := s.find(ctx, v, mayRead, volume, reachQuery{})
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(all.Snapshots, func(x api.Snapshot) bool { return x.ID == id }); i >= 0 {
			set = v.VolumeSet(all.Snapshots[i].Set)
		}
	}
	if set == nil || !mayRead(set, append([]string{volume}, set.Volumes...)) {
		return apierr.NotFound("volume %s has no snapshot %.20q", volume, id)
	}
	node, err := control.FindWorkingNode(v, cmp.Or(r.FormValue("node"), set.Holder))
	if err != nil {
		return err
	}
	src, err := s.source(node, set.ID)
	if err != nil {
		return err
	}
	names := map[string]string{volume: cmp.Or(r.FormValue("as"), volume)}
	sink, err := withWAL(ctx, r, src, names, snapshot.NewEncoder(w))
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Trailer", api.ResultTrailer)
	w.WriteHeader(http.StatusOK)
	result := api.ResultOK
	if err := snapshot.Restore(ctx, src, id, names, sink); err != nil {
		result = strconv.QuoteToASCII(fmt.Sprintf("node %s: %.500s", node.Name(), err))
	}
	w.Header().Set(api.ResultTrailer, result)
	return nil
}
