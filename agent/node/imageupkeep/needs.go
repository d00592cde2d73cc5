package imageupkeep

import (
	"slices"
	"sync"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
)

// NeedsImage implements imagecopy.Config.Needs. known is false on workers, and on a manager without a leader, which may
// not know the newest services unless it is the only one.
func (u *Upkeep) NeedsImage(keys []string) (needed, known bool) {
	c := u.cluster()
	if c == nil {
		return false, false
	}

	leader, _ := c.Leader()
	return u.needs.hasAny(c.Store().View(), keys), leader != "" || len(c.Members()) == 1
}

// needs remembers the result of neededKeys, because a prune asks about each image of each node.
type needs struct {
	mu    sync.Mutex
	index uint64 // of the store
	keys  map[string]bool
}

func (n *needs) hasAny(v state.View, keys []string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.keys == nil || n.index != v.Index() {
		n.index, n.keys = v.Index(), neededKeys(v)
	}
	return slices.ContainsFunc(keys, func(key string) bool { return n.keys[key] })
}

// neededKeys returns the keys (imagecopy.Key) of the images that a spec, a previous spec, a task that has not ended or
// a secret refers to. Those of hooks and of the history count if no registry is known to have them, because they could
// not be brought back for a rollback.
func neededKeys(v state.View) map[string]bool {
	isUsed := map[string]bool{} // by name, so that each is parsed once
	mention := func(spec *swarm.ServiceSpec) {
		isUsed[imageOf(&spec.TaskTemplate)] = false
		for _, h := range state.PreStartHooks(spec) {
			isUsed[h.Image] = false
		}
	}
	for _, d := range v.Deploys("") {
		for i := range d.Services {
			mention(&d.Services[i].Spec)
		}
	}

	used := slices.Concat(filesImages(v), sharedImages(v))
	for _, s := range v.Services() {
		mention(&s.Spec)
		used = append(used, imagesOf(v, s)...)
	}
	for _, name := range used {
		isUsed[name] = true
	}

	keys := map[string]bool{}
	for name := range isUsed {
		if isUsed[name] || !isPullable(v, imagecopy.Name(name)) {
			keys[imagecopy.Key(name)] = true
		}
	}
	return keys
}

// imagesOf returns the images of a service's spec, of its previous spec, and of its tasks that have not ended.
func imagesOf(v state.View, s *state.Service) []string {
	names := []string{imageOf(&s.Spec.TaskTemplate)}
	if s.PreviousSpec != nil {
		names = append(names, imageOf(&s.PreviousSpec.TaskTemplate))
	}

	for _, t := range v.TasksByService(s.ID) {
		if r := v.Revision(s.ID, t.SpecVersion); r != nil && !state.Terminal(t.Status.State) {
			names = append(names, imageOf(&r.Spec))
		}
	}
	return names
}
