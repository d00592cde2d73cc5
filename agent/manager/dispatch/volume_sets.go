package dispatch

import (
	"context"
	"net/http"
	"reflect"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// ReportVolumeSet gives the leader a node's report. It returns nil when the report is in the store or no longer
// applies. After an error, the caller repeats it.
func (c *Client) ReportVolumeSet(ctx context.Context, r state.VolumeSetReport) error {
	return callLeader(ctx, c.cfg.RPC, c.leaderFirst(), rpc.PathVolumeSet, r, &struct{}{})
}

// serveVolumeSet is the handler of POST /v1/volume-set.
func (d *Dispatcher) serveVolumeSet(w http.ResponseWriter, r *http.Request) {
	var report state.VolumeSetReport
	_, err := d.current()
	if err == nil {
		err = rpc.ReadJSON(r, &report)
	}
	if err == nil {
		peer, _ := rpc.PeerFrom(r.Context())
		err = d.storeVolumeSet(r.Context(), peer.NodeID, report)
	}
	if err != nil {
		rpc.WriteError(w, err)
		return
	}
	rpc.WriteJSON(w, struct{}{})
}

func (d *Dispatcher) storeVolumeSet(ctx context.Context, node string, r state.VolumeSetReport) error {
	if v := d.cfg.Store.View(); v.IsNewStoreLoss(node, r) {
		note := v.NoteStoreLoss(v.VolumeSet(r.Set).OffSiteSecret)
		err := state.UpdateVolumeSets(ctx, d.cfg.Store, d.cfg.Proposer.Propose, d.cfg.Clock.Now(), note)
		if err != nil {
			return rpc.Unavailable(err)
		}
	}

	err := state.Transact(ctx, d.cfg.Store, d.cfg.Proposer.Propose, func(v state.View) (state.Batch, error) {
		old := v.VolumeSet(r.Set)
		if old == nil {
			return state.Batch{}, nil
		}

		now := d.cfg.Clock.Now()
		s := old.WithReport(node, r, now.UTC().Round(0))
		if reflect.DeepEqual(old, s) {
			return state.Batch{}, nil
		}
		return state.UpdateBatch(s, now), nil
	})
	if err != nil {
		return rpc.Unavailable(err)
	}
	return nil
}

// grantedOffSite returns the credentials for the off-site snapshots of a volume set. Only the set's holder may have
// them, and the target of its failover, which looks there for the newest snapshot. A restored swarm grants read-only
// access.
func grantedOffSite(v state.View, node, id string) (Content, error) {
	s := v.VolumeSet(id)
	if s == nil || !holdsOrTakesOver(s, node) {
		return Content{}, rpc.ErrForbidden.With("this node does not hold the volume set %q", reason.Clip(id, 64))
	}
	data, err := grantFor(v, s)
	if _, restored := v.Cluster().Restored(); restored && err == nil {
		data = snapshot.ReadOnly(data)
	}
	return Content{Data: data}, err
}

// holdsOrTakesOver reports whether the node is the set's holder, or the target of its failover.
func holdsOrTakesOver(s *state.VolumeSet, node string) bool {
	if s.Holder == node {
		return true
	}
	return s.Change != nil && s.Change.To == node && s.Change.Kind == state.ChangeFailover
}

// grantFor returns the set's credentials in the form that snapshot.OpenGrant reads.
func grantFor(v state.View, s *state.VolumeSet) ([]byte, error) {
	var file []byte
	if b := v.Cluster().Backups; s.Policy.OffSite == state.SwarmStore && b.StoreID() != "" {
		file = b.Store
	} else if secret := v.Secret(s.OffSiteSecret); secret != nil {
		file = secret.Spec.Data
	} else {
		return nil, rpc.ErrNotFound.With("there is no secret %s", s.Policy.OffSite)
	}
	store, err := snapshot.ParseOffSiteOf(file, v.Cluster().ID, v.Cluster().Generation())
	if err != nil {
		return nil, rpc.ErrNotFound.With("secret %s describes no store: %v", s.Policy.OffSite, err)
	}
	return store.Grant(s.ID, snapshot.Keying(s.OwnKey)), nil
}
