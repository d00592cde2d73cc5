package apiserver

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/registry"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

const (
	// originsEvery is the time between two looks for images without a record. While nothing changes, the time is
	// resolverLead.
	originsEvery = 2 * time.Second
	// resolverLead is how long the leader leaves the record of an image to the manager that has resolved its tag.
	resolverLead = 10 * time.Second
	// keepResolved is how long a manager remembers an answer for a deploy that does not come, and maxResolved how many.
	keepResolved = time.Hour
	maxResolved  = 1024
)

// imageOrigins records where the images of services come from, unless a build or a load has done so. A manager
// remembers what it has answered about tags, and stores that once a service has the image. So a dry run stores nothing.
// The leader finds out about other images once, such as those from before an upgrade.
type imageOrigins struct {
	*Server

	mu       sync.Mutex
	resolved map[string]state.Image // by originKey

	// unknown has the time since when a service's image has been without a record. It is zero once the leader has
	// asked.
	unknown map[string]time.Time
	inUse   state.Derived[[]string]
}

// originKey identifies an image in a repository.
func originKey(name, digest string) string {
	return state.RepositoryOf(imagecopy.Name(name)) + "@" + digest
}

// recordOf returns the record for what a registry has said about a name, or with a.err for a manager's own image.
func (o *imageOrigins) recordOf(name string, a registryAnswer) state.Image {
	record := state.Image{
		ID: a.found.Descriptor.Digest.String(), Origin: state.ImageFound, At: o.cfg.Now(),
		Names: []string{imagecopy.Name(name)},
	}
	if len(a.found.Platforms) == 1 {
		p := a.found.Platforms[0]
		record.Platform = state.ImagePlatform{OS: p.OS, Architecture: p.Architecture, Variant: p.Variant}
	}
	if a.err == nil {
		record.Origin = state.ImagePulled
		record.Repositories = []string{state.RepositoryOf(imagecopy.Name(name))}
	}
	return record
}

// remember keeps an answer about a name until a service has that image.
func (o *imageOrigins) remember(name string, a registryAnswer) {
	record := o.recordOf(name, a)
	key := originKey(name, record.ID)
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.resolved) < maxResolved && o.resolved[key].Origin != state.ImagePulled {
		o.resolved[key] = record
	}
}

// take returns and forgets the answer for a service's image.
func (o *imageOrigins) take(name string) (state.Image, bool) {
	key := originKey(name, imagecopy.DigestOf(name))
	o.mu.Lock()
	defer o.mu.Unlock()
	record, found := o.resolved[key]
	delete(o.resolved, key)
	return record, found
}

func (o *imageOrigins) run(ctx context.Context) {
	var index uint64
	var lastRound time.Time
	for tick := range ctxtime.AlignedTicks(ctx, originsEvery) {
		now := o.cfg.Now()
		o.mu.Lock()
		maps.DeleteFunc(o.resolved, func(_ string, i state.Image) bool { return now.Sub(i.At) > keepResolved })
		waits := len(o.resolved)+len(o.unknown) > 0
		o.mu.Unlock()
		v, recording := o.imageRecords()
		if recording && (waits || v.Index() != index || tick.Sub(lastRound) >= resolverLead) {
			index, lastRound = v.Index(), tick
			o.round(ctx, v, now)
		}
	}
}

// round records the images of services that have no record, or that a registry has confirmed since. It also
// records which builds have been deployed.
func (o *imageOrigins) round(ctx context.Context, v state.View, now time.Time) {
	c, manager := o.cfg.Node.Cluster()
	leads := manager && c.IsLeader()
	unknown := map[string]time.Time{}
	for _, name := range o.inUse.Get(v, servicesImages) {
		known := v.ServiceImage(name)
		news, isResolved := o.take(name)
		isConfirmed := news.InRegistry(name) && !known.InRegistry(name)
		if isResolved && (known == nil || isConfirmed) {
			if known != nil {
				news.ID = known.ID
			}
			o.noteImage(ctx, api.ImageEvent{Image: news})
			continue
		}
		if leads && known.Unpushed(name) && !known.Deployed {
			o.noteImage(ctx, api.ImageEvent{Image: state.Image{ID: known.ID, Origin: known.Origin, Deployed: true}})
		}
		if known != nil || imagename.IsReserved(name) {
			continue
		}
		since, seen := o.unknown[name]
		if !seen {
			since = now
		}
		if !since.IsZero() && now.Sub(since) >= resolverLead && leads {
			o.findOut(ctx, v, name)
			since = time.Time{}
		}
		unknown[name] = since
	}
	o.unknown = unknown
}

// servicesImages returns the images of all services, in the form of the records.
func servicesImages(v state.View) (names []string) {
	for _, s := range v.Services() {
		if c := s.Spec.TaskTemplate.ContainerSpec; c != nil && !s.PendingDelete {
			names = append(names, c.Image)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	for i, name := range names {
		names[i] = imagecopy.Name(name)
	}
	return names
}

// findOut records where an image has come from. It asks the registry only if no manager's engine can tell.
func (o *imageOrigins) findOut(ctx context.Context, v state.View, name string) {
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	own := o.describeAll(ctx, []string{name})
	a := registryAnswer{err: imagecopy.ErrNowhere}
	if len(own) == 0 || !isMadeInSwarm(name, own[0]) {
		m, _ := o.cfg.Member()
		a = o.askWithLogins(ctx, m.AskRegistry, "", name, "", storedLogins(v, name))
	}
	if a.err != nil && (len(own) == 0 || a.withheld) {
		return // the next deploy tells
	}
	if a.err != nil {
		a.found = own[0]
	}
	record := o.recordOf(name, a)
	if pinned := imagecopy.DigestOf(name); pinned != "" {
		record.ID = pinned
	}
	o.noteImage(ctx, api.ImageEvent{Image: record})
}

// isMadeInSwarm reports whether a service's image, which a manager has described, was built or loaded. A copy of a
// pulled image looks like that, too, but its ID is not the digest that the service is pinned to.
func isMadeInSwarm(name string, described registry.DistributionInspect) bool {
	i, id := imagecopy.Described(described.Descriptor), described.Descriptor.Digest.String()
	return imagename.IsUnique(name, id) || (i.Local && strings.HasSuffix(name, "@"+id))
}
