package project

import (
	"path"
	"slices"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// recordBinds labels each service with the project's paths that stay bind mounts, so that the swarm's backup includes
// them. A deployer adds no bind mounts.
func (a *adapter) recordBinds() {
	if a.swarm.ForDeployer {
		return
	}

	for i := range a.Services {
		s := &a.Services[i]
		var sources []string
		for _, m := range state.Binds(s.Spec.TaskTemplate.ContainerSpec) {
			if a.isOwnMount(s.Key, m.Target) {
				sources = append(sources, m.Source)
			}
		}
		state.SetProjectBinds(&s.Spec, sources)
	}
}

// isOwnMount reports whether a service mounts a path of the project at a target, other than one of the user's logins.
func (a *adapter) isOwnMount(service, target string) bool {
	isIt := func(b compose.Bind) bool { return b.Service == service && path.Clean(b.Target) == path.Clean(target) }
	return slices.ContainsFunc(a.places, func(p *place) bool {
		return slices.ContainsFunc(p.binds, isIt) && a.isOwn(p) && !state.IsLogin(p.Source)
	})
}

// recordPaths fills in Report.Paths. A path that nobody has yet is still undecided.
func (a *adapter) recordPaths() {
	a.Paths = map[string]state.PathRecord{}
	for _, p := range a.places {
		switch {
		case p.err != nil, p.missing:
		case p.kind != compose.MountNode:
			a.Paths[p.Path] = state.PathRecord{Kind: p.kind}
		case a.isOwn(p):
			a.Paths[p.Path] = state.PathRecord{Kind: p.kind, Source: p.boundSource()}
		}
	}
}

// predatesRecord reports whether a service has the volume of a place that has no record, as after an upgrade from 0.7.
// Rules that 0.7 lacked then restart and refuse nothing unless the files have changed.
func (a *adapter) predatesRecord(p *place, volume string) bool {
	_, isRecorded := a.swarm.Paths[p.Path]
	return !isRecorded && a.isInUse(volume)
}

// whenSent says when a file arrives that an upgrade has not sent.
func (a *adapter) whenSent() string {
	if feature.CheckoutFiles.At(a.swarm.Level) {
		return "deploy again to send it, which replaces the tasks"
	}
	return "a later deploy sends it, once all nodes have " + feature.CheckoutFiles.Release()
}

// byRecord returns the kind that the stack's record has for a path, or "" if it has none that still applies. A rollback
// or Docker's command may have given the services another form of the path since, and then the data is there.
func (a *adapter) byRecord(p *place) (kind string) {
	root := a.existingRoot(p.Path)
	usesVolume := root == p.Path && a.isInUse(a.volumeName(root))
	isSent := a.wasSent(p.Path)

	switch a.swarm.Paths[p.Path].Kind {
	case compose.MountNode:
		if !usesVolume && !isSent && !a.mountsVolume(p) {
			a.keepSource(p)
			return compose.MountNode
		}
	case compose.MountSend:
		canBeSent := !a.isWritten(p) && (isSent || !isMissing(p.Source))
		if canBeSent && !usesVolume && !a.mountsVolume(p) && !a.isBound(p) {
			p.known = true
			return compose.MountSend
		}
	case compose.MountCopy, compose.MountVolume:
		if root != "" && !isSent && !a.isBound(p) {
			return a.byExistingVolume(p, root)
		}
	}
	return ""
}

// mountsVolume reports whether a deployed service has a project's volume where it is to mount a place.
func (a *adapter) mountsVolume(p *place) bool {
	return slices.ContainsFunc(p.binds, func(b compose.Bind) bool {
		return state.ProjectPath(a.swarm.deployedMount(a.Service(b.Service), b.Target)) != ""
	})
}

// byExistingVolume returns the kind of a path that has become a part of the volume of root.
func (a *adapter) byExistingVolume(p *place, root string) (kind string) {
	switch {
	case a.seeded[a.volumeName(root)] != "":
		return a.bySeededVolume(p, root)
	case isFile(p.Source):
		return "" // a plain volume cannot stand for it
	}
	p.known = true
	return compose.MountVolume
}

// keepSource lets a bind mount keep the source that a deploy on the node has given it, if this one comes from
// elsewhere.
func (a *adapter) keepSource(p *place) {
	source := a.swarm.Paths[p.Path].Source
	if a.isBound(p) || !a.Machine.Remote || source == "" || source == p.Source {
		return
	}

	p.former = &mount.Mount{Source: source}
	a.replaceMount(p.Bind, func(m *mount.Mount) { p.former.BindOptions = m.BindOptions })
}
