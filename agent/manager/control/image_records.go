package control

import (
	"maps"
	"slices"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/server/httputils"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

const (
	// keepImageRecord is how long the record of an unused image stays, unless a user's tag means it. That is longer
	// than nodes keep such an image.
	keepImageRecord = 48 * time.Hour
	// maxUnusedImages limits the records of images that nothing uses. The oldest go first.
	maxUnusedImages = 1000
	// maxExpiredImages limits how many records one change removes.
	maxExpiredImages = 50
	// maxImageNames limits each list and map of a record.
	maxImageNames = 2 * api.MaxBuildNames
)

// imageOrigins is the order in which an image keeps its origins. What a user has made comes first, so that it is never
// removed like the images of deploys.
var imageOrigins = []state.ImageOrigin{
	state.ImageBuilt, state.ImageLoaded, state.ImageDeployBuilt, state.ImagePulled, state.ImageFound,
}

// recordImage answers api.RouteRecordImage.
func (r request) recordImage() (any, error) {
	var event api.ImageEvent
	if err := httputils.ReadJSON(r.Request, &event); err != nil {
		return nil, err
	}
	if i := event.Image; i.ID != "" {
		if digest.Digest(i.ID).Validate() != nil || !slices.Contains(imageOrigins, i.Origin) {
			return nil, apierr.Invalid("the record of an image needs a digest and a known origin")
		}
	}
	return nil, r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		return imageOps(v, event, r.Now()), nil
	})
}

// imageOps returns the changes of the records for an event. They also remove records that have expired.
func imageOps(v state.View, event api.ImageEvent, now time.Time) (ops []state.Op) {
	news := event.Image
	taken := slices.AppendSeq(slices.Clone(event.Untagged), maps.Keys(news.Tags))
	record, isNew := &state.Image{ID: news.ID, Origin: news.Origin}, true
	var others []*state.Image
	for _, old := range v.Images() {
		loses := slices.ContainsFunc(taken, func(tag string) bool { _, has := old.Tags[tag]; return has })
		if old.ID != news.ID && !loses {
			others = append(others, old)
			continue
		}
		changed := old.CloneObject().(*state.Image)
		maps.DeleteFunc(changed.Tags, func(tag string, _ time.Time) bool { return slices.Contains(taken, tag) })
		if old.ID == news.ID {
			record, isNew = changed, false
		} else {
			ops = append(ops, updateOp(changed))
		}
	}
	if news.ID == "" {
		return ops
	}
	mergeImage(record, news)
	if isNew {
		ops = append(ops, state.Op{Action: state.Create, Object: record})
	} else {
		ops = append(ops, updateOp(record))
	}
	isNewTag := func(tag string) bool { return v.Image(tag) == nil && !imagename.IsUnique(tag, news.ID) }
	if slices.ContainsFunc(taken, isNewTag) {
		// Of two changes that give a new tag to different images, the second must be decided again.
		ops = append(ops, updateOp(v.Cluster().Clone()))
	}
	for _, expired := range expiredImages(v, others, now) {
		ops = append(ops, deleteOp(expired))
	}
	return ops
}

// mergeImage adds news to an image's record.
func mergeImage(record *state.Image, news state.Image) {
	if slices.Index(imageOrigins, news.Origin) < slices.Index(imageOrigins, record.Origin) {
		record.Origin = news.Origin
	}
	if news.NodeID != "" || record.NodeID == "" {
		record.NodeID, record.At = news.NodeID, news.At
	}
	record.Deployed = news.Deployed || (record.Deployed && len(news.Tags) == 0)
	if news.Platform.OS != "" {
		record.Platform = news.Platform
	}
	record.Digests = withLatest(record.Digests, news.Digests)
	record.Names = withLatest(record.Names, news.Names)
	record.Tags = merged(record.Tags, news.Tags)
	record.Builds = merged(record.Builds, news.Builds)
	record.Repositories = withLatest(record.Repositories, news.Repositories)
	isForgotten := func(name string) bool { return !slices.Contains(record.Names, name) }
	maps.DeleteFunc(record.Tags, func(name string, _ time.Time) bool { return isForgotten(name) })
	maps.DeleteFunc(record.Builds, func(name string, _ state.ImageBuild) bool { return isForgotten(name) })
}

// withLatest moves names to the end of a list, and drops its oldest entries beyond maxImageNames.
func withLatest(list, names []string) []string {
	for _, name := range names {
		list = append(slices.DeleteFunc(list, func(had string) bool { return had == name }), name)
	}
	return list[max(0, len(list)-maxImageNames):]
}

func merged[V any](old, news map[string]V) map[string]V {
	all := map[string]V{}
	maps.Copy(all, old)
	maps.Copy(all, news)
	return all
}

// expiredImages returns those of the records that can go.
func expiredImages(v state.View, records []*state.Image, now time.Time) (expired []*state.Image) {
	isStale := func(i *state.Image) bool {
		hasUsersTag := len(i.Tags) > 0 && i.Origin != state.ImageDeployBuilt
		return !hasUsersTag && now.Sub(i.At) > keepImageRecord
	}
	if len(records) <= maxUnusedImages && !slices.ContainsFunc(records, isStale) {
		return nil
	}
	used := map[*state.Image]bool{}
	for _, name := range ImagesInUse(v) {
		used[v.ServiceImage(name)] = true
	}
	unused := slices.DeleteFunc(slices.Clone(records), func(i *state.Image) bool { return used[i] })
	slices.SortFunc(unused, func(a, b *state.Image) int { return b.At.Compare(a.At) })
	for newer, i := range unused {
		if isStale(i) || newer >= maxUnusedImages {
			expired = append(expired, i)
		}
	}
	return expired[:min(len(expired), maxExpiredImages)]
}

// ImagesInUse returns the images of all services, their hooks and previous specs, the stacks' histories and their
// files. The names are sorted, and in the form of the records.
func ImagesInUse(v state.View) []string {
	names := ImagesOfStacks(v, func(string) bool { return true })
	slices.Sort(names)
	names = slices.Compact(names)
	for i, name := range names {
		if named, err := reference.ParseNormalizedNamed(name); err == nil {
			names[i] = reference.FamiliarString(reference.TagNameOnly(named))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
