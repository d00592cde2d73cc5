package volumeset

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// recordUse stores what the holder and `status` have to know about the services of a set.
func (p *Planner) recordUse(s *state.VolumeSet) {
	if !s.Policy.Active() {
		s.Passive, s.Migrating = nil, nil
		return
	}
	p.findPassive(s)
	p.followMigrations(s)
}

// findPassive sets Passive, which only matters for the WAL of a set with several volumes.
func (p *Planner) findPassive(s *state.VolumeSet) {
	before := s.Passive
	s.Passive = nil
	holder := p.View.Node(s.Holder)
	if holder == nil || len(s.Volumes) < 2 || s.Policy.WAL == state.WALOff {
		return
	}
	for _, name := range s.Volumes {
		v := holder.Volume(name)
		isWritable := slices.ContainsFunc(p.mounters[name], func(r *state.Replica) bool { return r.Writes(name) })
		isWritable = isWritable || isKeptData(holder, name)
		isPassive := !isWritable || (v != nil && v.Unchanged) || p.isBesideDatabase(name)
		// A new holder reports every volume as changed, until a task has brought the seed to compare it with.
		if !isPassive && slices.Contains(before, name) && !p.runsWith(name, holder) {
			isPassive, p.plan.Tasks = true, true
		}
		if isPassive {
			s.Passive = append(s.Passive, name)
		}
	}
}

// isBesideDatabase reports whether a volume is kept for a PostgreSQL server. Unless it has the database, whatever else
// the server leaves there must not stop its WAL.
func (p *Planner) isBesideDatabase(volume string) bool {
	return state.IsKept(volume) && slices.ContainsFunc(p.mounters[volume], func(r *state.Replica) bool {
		return dbimage.IsPostgres(r.Service.Spec.TaskTemplate.ContainerSpec.Image)
	})
}

// isKeptData reports whether a slot keeps a node's volume for more than a cache. A new holder may not have said yet.
func isKeptData(n *state.Node, volume string) bool {
	isCache := func(path state.DataPath) bool { return path.Volume == volume && path.IsCacheFor(nil) }
	return state.IsKept(volume) && !slices.ContainsFunc(n.Paths, isCache)
}

// runsWith reports whether a service that mounts a volume has a running task on a node.
func (p *Planner) runsWith(volume string, n *state.Node) bool {
	runs := func(t *state.Task) bool { return t.NodeID == n.ID && t.Status.State == swarm.TaskStateRunning }
	return slices.ContainsFunc(p.mounters[volume],
		func(r *state.Replica) bool { return slices.ContainsFunc(p.View.TasksByService(r.Service.ID), runs) })
}

// followMigrations notes the end of pre_start hooks that may have changed the volumes. Unless the WAL carries their
// changes, it asks for a snapshot: a failover would take them back, while the new version keeps running.
func (p *Planner) followMigrations(s *state.VolumeSet) {
	before, users := s.Migrating, p.services(s)
	s.Migrating = nil
	for _, service := range p.View.Services() {
		name := service.Spec.Name
		switch {
		case service.PendingDelete:
		case service.PreStart != nil:
			_, isExposed := exposure(p.View, s, service, slices.Contains(users, service))["hooks of "+name]
			if isExposed && !service.PreStart.Failed {
				s.Migrating = append(s.Migrating, name)
			}
		case slices.Contains(before, name):
			s.Migration = state.Migration{Service: name, Ended: p.Now}
			needsSnapshot := s.Status.WAL == "" && hasSnapshots(s) && cannotSnapshot(p.View, s) == ""
			if needsSnapshot && p.request(s, "", "after the pre_start hooks of "+name) {
				s.Requests[len(s.Requests)-1].AfterHooks = true
			}
		}
	}
	slices.Sort(s.Migrating)
}
