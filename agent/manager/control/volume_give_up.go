package control

import (
	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
)

// setToGiveUp returns the set in place that a request to remove a volume is about, if there is no volume that a node
// could remove: the set has paths, or its volume is lost. Otherwise it returns nil.
func (r request) setToGiveUp() (*state.VolumeSet, error) {
	volume, node := state.SplitVolumeRef(r.object)
	namesSet := node != ""

	ref := r.object
	if on := r.FormValue("node"); on != "" && !namesSet {
		ref += "@" + on
	}

	s, err := findVolumeSet(r.view, ref)
	if err != nil {
		if namesSet || len(r.view.InPlaceSets(volume)[0].Paths) > 0 {
			return nil, err
		}
		return nil, nil // the removal of the volume asks for its node
	}
	if s == nil || !s.InPlace {
		return nil, nil
	}

	holder := r.view.Node(s.Holder)
	hasVolume := holder != nil && holder.Volume(volume) != nil

	switch {
	case s.Change != nil || s.Arriving:
		return nil, apierr.Conflict("a restore of %s is in progress: wait for it to finish", s.Name())
	case len(s.Paths) > 0 && holder.Answers() && len(s.Users) > 0:
		return nil, apierr.Conflict("%s belongs to its machine, and the swarm never removes it: to end its backup, "+
			"give its mount `x-backup: false`; if it has vanished, `meshswarm volume rm --force %[1]s@%s` lets its "+
			"tasks start empty", s.Member(volume), holder.Name())
	case hasVolume && holder.Answers() && namesSet:
		return nil, apierr.Conflict("node %s has volume %s: remove it with `meshswarm volume rm --node %[1]s %[2]s`",
			holder.Name(), volume)
	case hasVolume && !namesSet:
		return nil, nil
	}

	// Another node may have a volume of this name that is not backed up.
	for _, n := range r.view.Nodes() {
		if ref == volume && n.Volume(volume) != nil {
			return nil, nil
		}
	}
	return s, nil
}

// giveUpSet ends a set in place. It deletes no files, and no off-site snapshots.
func (r request) giveUpSet(s *state.VolumeSet) error {
	if !httputils.BoolValue(r.Request, "force") {
		return apierr.Conflict("%s has snapshots: `meshswarm volume restore %s` brings it back, and --force lets its "+
			"services go on without it", s.Name(), s.Ref())
	}

	return r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		now := v.VolumeSet(s.ID)
		if now == nil || now.Holder != s.Holder || now.Change != nil {
			return nil, apierr.Conflict("%s has changed meanwhile: see `meshswarm status`", s.Name())
		}
		return sched.VolumePlanner(v, r.Now()).GiveUp(now), nil
	})
}
