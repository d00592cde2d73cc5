package imagecopy

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	dockerimage "github.com/docker/docker/api/types/image"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/durable"
)

const (
	pathNeeded = "/v1/needed"
	podmanLoad = "loadfromarchive"

	// keepUnneeded is how long an image stays after the last service has stopped needing it. If the disk is nearly
	// full, it stays for keepIfTight, which still covers the time between the removal of a stack and its next deploy.
	keepUnneeded = 24 * time.Hour
	keepIfTight  = time.Minute
	// keepBuilt is how long a build that no service has got yet stays even on a full disk, because its deploy may still
	// be building others.
	keepBuilt = time.Hour
)

// Remover is an engine that can remove images (client.Client).
type Remover interface {
	Inspector
	ImageList(ctx context.Context, o dockerimage.ListOptions) ([]dockerimage.Summary, error)
	ImageRemove(ctx context.Context, name string, o dockerimage.RemoveOptions) ([]dockerimage.DeleteResponse, error)
	ContainerList(ctx context.Context, o container.ListOptions) ([]container.Summary, error)
	Events(ctx context.Context, o events.ListOptions) (<-chan events.Message, <-chan error)
}

// Fetched is the record of the images that this node has pulled or copied, and that its engine did not have before.
// Only these, those with its Label, and those of deploys and deployers are ever removed. Its methods are safe for
// concurrent use.
type Fetched struct {
	Engine Remover
	// Path is the file that has the record.
	Path string
	// Label, as KEY=VALUE, is on images that count as fetched, whoever has loaded them. It may be empty.
	Label string

	mu       sync.Mutex
	unneeded map[string]time.Time // like fetchedImage.Unneeded, by ID, for a disk that is too full to record it
}

// fetchedImage is an image as it was right after it arrived.
type fetchedImage struct {
	// Name is the one in the service.
	Name   string    `json:"Name"`
	Tags   []string  `json:"Tags,omitempty"`
	Tagged time.Time `json:"Tagged,omitzero"`
	At     time.Time `json:"At"`
	// Unneeded is since when nothing has needed it, or zero.
	Unneeded time.Time `json:"Unneeded,omitzero"`
}

// update changes the record, and returns it. A missing or damaged file is an empty record: no image is lost by that.
func (f *Fetched) update(change func(map[string]fetchedImage)) (map[string]fetchedImage, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	data, err := os.ReadFile(f.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var all map[string]fetchedImage
	if json.Unmarshal(data, &all) != nil || all == nil {
		all = map[string]fetchedImage{}
	}
	if change == nil {
		return all, nil
	}
	change(all)
	return all, durable.WriteJSON(f.Path, all)
}

// has reports whether an image is in the record, and true if the record cannot be read. f may be nil.
func (f *Fetched) has(id string) bool {
	if f == nil {
		return false
	}
	all, err := f.update(nil)
	_, recorded := all[id]
	return recorded || err != nil
}

// onlyFetched reports whether this node has pulled or copied an image, and nobody has tagged it since. f may be nil.
func (f *Fetched) onlyFetched(i Image) bool {
	if f == nil || i.ID == "" {
		return false
	}
	all, _ := f.update(nil) // Collect reports errors of the record
	was, recorded := all[i.ID]
	isClaimed := was.Name == i.ID
	return recorded && !isClaimed && !i.Tagged.After(was.Tagged)
}

// Fetching prepares to record an image as fetched by this node, so that Collect may remove it later. Call it before
// pulling or copying the image for a name in a service. Call arrived with the engine's ID after the image has got its
// tags. An image that the engine had before is not recorded.
func (x *Exchange) Fetching(ctx context.Context, name string) (arrived func(id string)) {
	f := x.cfg.Fetched
	if f == nil {
		return func(string) {}
	}
	before, err := f.Engine.ImageList(ctx, dockerimage.ListOptions{All: true})
	return func(id string) {
		// Podman lists IDs without the algorithm, depending on its version.
		if slices.ContainsFunc(before, func(s dockerimage.Summary) bool { return strings.HasSuffix(id, s.ID) }) {
			return
		}
		var i dockerimage.InspectResponse
		if err == nil {
			i, err = f.Engine.ImageInspect(ctx, id)
		}
		if err == nil {
			_, err = f.update(func(all map[string]fetchedImage) {
				all[id] = fetchedImage{Name: name, Tags: i.RepoTags, Tagged: i.Metadata.LastTagTime, At: time.Now()}
			})
		}
		if err != nil {
			x.log.Warn("record an image that was fetched; it will not be removed", "image", name, "err", err)
		}
	}
}

// naming keeps a fetched image in the record while it gets the tag of another service. Call it before tagging, and its
// result afterwards. Otherwise Collect would assume that a user added the tag, and never remove the image.
func (x *Exchange) naming(ctx context.Context, id string) (named func(id string)) {
	unchanged := func(string) {}
	f := x.cfg.Fetched
	if f == nil {
		return unchanged
	}
	all, _ := f.update(nil) // Collect reports errors of the record
	was, ours := all[id]
	if i, err := f.Engine.ImageInspect(ctx, id); !ours || err != nil || was.adopted(i) {
		return unchanged
	}
	return func(string) {
		i, err := f.Engine.ImageInspect(ctx, id)
		if err == nil && was.adopted(i) {
			_, err = f.update(func(all map[string]fetchedImage) {
				if was, ours := all[id]; ours {
					was.Tags, was.Tagged = i.RepoTags, i.Metadata.LastTagTime
					all[id] = was
				}
			})
		}
		if err != nil {
			x.log.Warn("record a name of an image that was fetched; it will not be removed", "image", id, "err", err)
		}
	}
}

// watch drops an image from the record when somebody loads or pulls it again, until ctx ends. The image itself shows no
// trace of that. It begins with the events that the engine remembers from the time when the node was down.
func (f *Fetched) watch(ctx context.Context) {
	only := events.ListOptions{Since: "1", Filters: filters.NewArgs(filters.Arg("type", string(events.ImageEventType)))}
	for ok := true; ok; ok = ctxtime.Sleep(ctx, 10*time.Second) == nil {
		messages, ended := f.Engine.Events(ctx, only)
		for open := true; open; {
			select {
			case <-ended:
				open = false
			case m := <-messages:
				if m.Action == events.ActionLoad || m.Action == events.ActionPull || m.Action == podmanLoad {
					f.release(ctx, m.Actor.ID, time.Unix(0, m.TimeNano))
				}
			}
		}
	}
}

// release drops an image from the record if this node fetched it before the time at.
func (f *Fetched) release(ctx context.Context, name string, at time.Time) {
	all, _ := f.update(nil) // Collect reports errors of the record
	if len(all) == 0 {
		return
	}
	i, err := f.Engine.ImageInspect(ctx, name)
	if was, ours := all[i.ID]; err == nil && ours && was.At.Before(at) {
		_, _ = f.update(func(all map[string]fetchedImage) { delete(all, i.ID) })
	}
}

// adopted reports whether somebody else has built or tagged the image since it was fetched. It is then never removed.
func (was fetchedImage) adopted(i dockerimage.InspectResponse) bool {
	return i.Metadata.LastTagTime.After(was.Tagged) ||
		slices.ContainsFunc(i.RepoTags, func(tag string) bool { return !slices.Contains(was.Tags, tag) })
}

// Key returns what identifies the image of a service: its digest, or its name if it has none.
func Key(name string) string {
	if d := DigestOf(name); d != "" {
		return d
	}
	hash, isDigestTag := strings.CutPrefix(name[strings.LastIndex(name, "/")+1:], "copy:")
	if isDigestTag && strings.HasSuffix(name, digestRepository+":"+hash) {
		return "sha256:" + hash
	}
	return Name(strings.TrimPrefix(name, "localhost/")) // Podman's prefix for names without a registry
}

// keys returns all keys by which a service may refer to the image.
func (was fetchedImage) keys(i dockerimage.InspectResponse) (keys []string) {
	for _, name := range slices.Concat([]string{was.Name, i.ID}, i.RepoTags, i.RepoDigests) {
		keys = append(keys, Key(name))
	}
	return keys
}
