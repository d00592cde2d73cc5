// Package imageupkeep decides from the swarm's store which images a node has to keep. On managers it also keeps images
// that are in no registry on two nodes and in backups, checks the registry logins of services, and has nodes fetch the
// image of an update early. Package imagecopy moves the images.
//
// KeepOnTwoNodes, WatchLogins and PrefetchImages are loops, each for a goroutine of its own. The other methods may be
// called concurrently.
package imageupkeep

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// Config has the parts of the node that an Upkeep works with.
type Config struct {
	NodeID   string
	Executor *executor.Executor
	Exchange *imagecopy.Exchange
	// AskRegistry returns an error if a registry does not give an image to a login.
	AskRegistry func(ctx context.Context, name, auth string) error
	// Cluster returns nil while no manager runs.
	Cluster func() *manager.Cluster
}

// Upkeep maintains a node's images according to the swarm's store.
type Upkeep struct {
	nodeID      string
	exchange    *imagecopy.Exchange
	twoNodes    *imagecopy.SecondNodes
	logins      *imagecopy.Logins
	unpublished *imagecopy.Unpublished
	cluster     func() *manager.Cluster
	needs       needs
}

// New returns an Upkeep. The caller runs its loops.
func New(cfg Config) *Upkeep {
	logins := &imagecopy.Logins{Exchange: cfg.Exchange, Pull: cfg.Executor.Fetch, Ask: cfg.AskRegistry}
	return &Upkeep{
		nodeID:   cfg.NodeID,
		exchange: cfg.Exchange,
		twoNodes: &imagecopy.SecondNodes{
			Exchange:    cfg.Exchange,
			Self:        cfg.NodeID,
			NeedsLogin:  logins.Needed,
			HidesOrigin: cfg.Executor.HidesOrigin,
		},
		logins:      logins,
		unpublished: &imagecopy.Unpublished{Exchange: cfg.Exchange, HidesOrigin: cfg.Executor.HidesOrigin},
		cluster:     cfg.Cluster,
	}
}

// RunsImage reports whether a node has a task with an image, or may take over the volumes of such a task. It reads this
// manager's store, so on workers it is always false.
func (u *Upkeep) RunsImage(nodeID, name string) bool {
	c := u.cluster()
	if c == nil {
		return false
	}
	v := c.Store().View()
	return slices.ContainsFunc(v.VolumeSets(), func(s *state.VolumeSet) bool {
		return slices.Contains(s.Nodes(), nodeID) &&
			slices.ContainsFunc(s.Users, func(u state.VolumeUser) bool {
				return imagecopy.Name(u.Image) == imagecopy.Name(name)
			})
	}) || slices.ContainsFunc(v.TasksByNode(nodeID), func(t *state.Task) bool {
		r := v.Revision(t.ServiceID, t.SpecVersion)
		return r != nil && r.Spec.ContainerSpec != nil &&
			imagecopy.Name(r.Spec.ContainerSpec.Image) == imagecopy.Name(name)
	})
}

const (
	// twoNodesEvery is the time between two rounds.
	twoNodesEvery = 15 * time.Second
	// loginsEvery is short, because a registry login may expire with the CI job that deployed the service.
	loginsEvery = 2 * time.Second
)

// view returns this manager's store, and false on a worker.
func (u *Upkeep) view() (state.View, bool) {
	if c := u.cluster(); c != nil {
		return c.Store().View(), true
	}
	return state.View{}, false
}

// Recorded implements imagecopy.Config.Recorded.
func (u *Upkeep) Recorded(name string) *state.Image {
	if v, isManager := u.view(); isManager {
		return v.Image(name)
	}
	return nil
}

// HasBuilt reports whether a deploy has built one of the recorded images in this node's engine.
func (u *Upkeep) HasBuilt() bool {
	v, isManager := u.view()
	return isManager && slices.ContainsFunc(v.Images(), func(i *state.Image) bool {
		isAdmins := !slices.ContainsFunc(i.Names, imagename.IsReserved) // deployers have a builder of their own
		return i.NodeID == u.nodeID && i.Origin == state.ImageDeployBuilt && isAdmins
	})
}

// isPullable reports whether a registry has a service's image, if the engine cannot tell. It asks no registry. Until
// the image has its record, a digest in its name counts as a registry's.
func isPullable(v state.View, name string) bool {
	if record := v.ServiceImage(name); record != nil {
		return record.InRegistry(name)
	}
	inNoRegistry := strings.HasPrefix(name, projectfiles.Repository+":") || imagename.IsReserved(name)
	return imagecopy.DigestOf(name) != "" && !inNoRegistry
}

// KeepOnTwoNodes keeps the images that no registry has on two nodes, while this node is a manager.
func (u *Upkeep) KeepOnTwoNodes(ctx context.Context) error {
	var toKeep state.Derived[[]string]
	for range ctxtime.AlignedTicks(ctx, twoNodesEvery) {
		var names []string
		if v, isManager := u.view(); isManager {
			names = toKeep.Get(v, imagesToKeep)
			u.twoNodes.Pullable = func(_ context.Context, name string) bool { return isPullable(v, name) }
		}
		u.twoNodes.Check(ctx, names, time.Now())
	}
	return nil
}

// imagesToKeep returns the images that may need a second node: those of services, their previous specs and their
// files, the shared ones, and the builds that a rollback needs.
func imagesToKeep(v state.View) []string {
	names := append(filesImages(v), sharedImages(v)...)
	for _, s := range v.Services() {
		if s.PendingDelete {
			continue
		}
		names = append(names, imageOf(&s.Spec.TaskTemplate))
		if s.PreviousSpec != nil {
			names = append(names, imageOf(&s.PreviousSpec.TaskTemplate))
		}
	}
	for _, name := range control.ImagesInUse(v) {
		if v.Image(name).OnlyInSwarm(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}

// sharedImages returns the images that admins have shared with deployers, each with its ID.
func sharedImages(v state.View) (names []string) {
	for _, i := range v.Images() {
		for tag := range i.Tags {
			if imagename.IsShared(tag) {
				names = append(names, tag+"@"+i.ID)
			}
		}
	}
	return names
}

// WatchLogins checks the registry logins of services while this node is a manager. The leader also pulls their images
// before the logins expire (imagecopy.Logins).
func (u *Upkeep) WatchLogins(ctx context.Context) error {
	var tries sync.WaitGroup
	defer tries.Wait()

	var stored state.Derived[map[imagecopy.Login]bool]
	for now := range ctxtime.AlignedTicks(ctx, loginsEvery) {
		var logins map[imagecopy.Login]bool
		var leader string
		if c := u.cluster(); c != nil {
			leader, _ = c.Leader()
			logins = stored.Get(c.Store().View(), loginsOf)
		}
		u.logins.Check(ctx, logins, leader == u.nodeID, now, tries.Go)
	}
	return nil
}

// loginsOf returns the set of the logins with which services pull their images.
func loginsOf(v state.View) map[imagecopy.Login]bool {
	logins := map[imagecopy.Login]bool{}
	for _, s := range v.Services() {
		if s.RegistryAuth == "" || s.PendingDelete {
			continue
		}
		if l := loginOf(s); l.Name != "" && !isOwnBuild(v, l.Name) {
			logins[l] = true
		}
	}
	return logins
}

// isOwnBuild reports whether an image is one that no registry is asked for.
func isOwnBuild(v state.View, name string) bool {
	return imagename.IsReserved(name) || v.Image(name).Unpushed(name)
}

func loginOf(s *state.Service) imagecopy.Login {
	return imagecopy.Login{Name: imageOf(&s.Spec.TaskTemplate), Auth: s.RegistryAuth}
}

func imageOf(t *swarm.TaskSpec) string {
	if t.ContainerSpec == nil {
		return ""
	}
	return imagecopy.Name(t.ContainerSpec.Image)
}

// filesImages returns the names of the images that carry the files of Compose projects. Each is named by a label of a
// secret.
func filesImages(v state.View) (names []string) {
	for _, s := range v.Secrets() {
		if name := s.Spec.Labels[projectfiles.LabelImage]; name != "" {
			names = append(names, name)
		}
	}
	return names
}

// AddProblems adds the problems with images to a manager's metrics: those on one node, images that a backup could not
// restore, and refused registry logins.
func (u *Upkeep) AddProblems(s *api.Stats) {
	for _, l := range u.twoNodes.Lone(time.Now()) {
		s.LoneImages = append(s.LoneImages, api.LoneImage{
			Image: l.Name, NodeID: l.NodeID, Error: l.Err, Reasons: l.Reasons,
		})
	}

	v, isManager := u.view()
	if !isManager {
		return
	}
	s.BackupGaps = u.BackupGaps(v)
	for _, service := range v.Services() {
		if why := u.logins.Refusal(loginOf(service)); why != "" {
			s.RefusedLogins = append(s.RefusedLogins, api.RefusedLogin{ServiceID: service.ID, Error: why})
		}
	}
}
