package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	dockerimage "github.com/docker/docker/api/types/image"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/internal/stackimage"
	"github.com/meshswarm/meshswarm/secrets/durable"
)

const (
	pathNeeded = "/v1/needed"
	podmanLoad = "loadfromarchive"

	// keepUnneeded is how long an image stays after the last service has stopped needing it. If the disk is nearly
	// full, it stays for keepIfTight, which still covers the time between the removal of a stack and its next deploy.
	keepUnneeded = 24 * time.Hour
	keepIfTight  = time.Minute
	// keepBuilt is how long a deployer's image stays even on a full disk, because its deploy may still be building
	// others.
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
// Only these, those with its Label and those of deployers are ever removed. Its methods are safe for concurrent use.
type Fetched struct {
	Engine Remover
	// Path is the file that has the record.
	Path string
	// Label, as KEY=VALUE, is on images that count as fetched, whoever has loaded them. It may be empty.
	Label string

	mu       sync.Mutex
	unneeded map[string]time.Time // since when, by ID
}

// fetchedImage is an image as it was right after it arrived.
type fetchedImage struct {
	// Name is the one in the service.
	Name   string    `json:"Name"`
	Tags   []string  `json:"Tags,omitempty"`
	Tagged time.Time `json:"Tagged,omitzero"`
	At     time.Time `json:"At"`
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

// claimLabelled adds the images with the Label to the record.
func (f *Fetched) claimLabelled(ctx context.Context) error {
	if f.Label == "" {
		return nil
	}
	labelled := filters.NewArgs(filters.Arg("label", f.Label))
	list, err := f.Engine.ImageList(ctx, dockerimage.ListOptions{Filters: labelled})
	if err != nil {
		return fmt.Errorf("list images: %w", err)
	}
	return f.claim(ctx, list)
}

// claimOfStacks adds the images whose tags all belong to stacks to the record. Deployers have built or loaded them, and
// cannot remove images themselves.
func (f *Fetched) claimOfStacks(ctx context.Context) error {
	list, err := f.Engine.ImageList(ctx, dockerimage.ListOptions{})
	if err != nil {
		return fmt.Errorf("list images: %w", err)
	}
	return f.claim(ctx, slices.DeleteFunc(list, func(s dockerimage.Summary) bool { return !onlyInStacks(s.RepoTags) }))
}

// onlyInStacks reports whether an image has names, and all of them belong to stacks.
func onlyInStacks(tags []string) bool {
	return len(tags) > 0 && !slices.ContainsFunc(tags, func(tag string) bool { return stackimage.StackOf(tag) == "" })
}

// claim adds images to the record.
func (f *Fetched) claim(ctx context.Context, list []dockerimage.Summary) error {
	known, err := f.update(nil)
	if err != nil {
		return err
	}
	for _, listed := range list {
		i, err := f.Engine.ImageInspect(ctx, listed.ID)
		if _, recorded := known[i.ID]; recorded || cerrdefs.IsNotFound(err) {
			continue
		}
		if err == nil {
			_, err = f.update(func(all map[string]fetchedImage) {
				all[i.ID] = fetchedImage{Name: i.ID, Tags: i.RepoTags, Tagged: i.Metadata.LastTagTime, At: time.Now()}
			})
		}
		if err != nil {
			return fmt.Errorf("image %s: %w", listed.ID, err)
		}
	}
	return nil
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

// Collect removes the fetched images that no service and no container has needed for a while, and the layers of copies
// that were not resumed. If tight is set, the disk is nearly full, and they are removed sooner. Calls must not overlap.
func (x *Exchange) Collect(ctx context.Context, tight bool, now time.Time) error {
	f := x.cfg.Fetched
	errs := []error{f.claimLabelled(ctx), f.claimOfStacks(ctx)}
	all, err := f.update(nil)
	if err != nil {
		return err
	}
	patience, stagedPatience := keepUnneeded, keepStaged
	if tight {
		patience, stagedPatience = keepIfTight, keepIfTight
	}
	errs = append(errs, x.staging.prune(now.Add(-stagedPatience)))
	unneeded := map[string]time.Time{}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		was := all[id]
		i, err := f.Engine.ImageInspect(ctx, id)
		switch {
		case cerrdefs.IsNotFound(err), err == nil && was.adopted(i):
			_, err = f.update(func(all map[string]fetchedImage) { delete(all, id) })
		case err == nil && !x.needed(ctx, was.keys(i)):
			since, known := f.unneeded[id]
			if !known {
				since = now
			}
			unneeded[id] = since
			awaitsDeploy := onlyInStacks(i.RepoTags) && now.Sub(since) < keepBuilt
			if now.Sub(since) >= patience && !awaitsDeploy {
				err = x.remove(ctx, i, was.Name)
			}
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("image %s: %w", was.Name, err))
		}
	}
	f.unneeded = unneeded
	return errors.Join(errs...)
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
	hash, isCopy := strings.CutPrefix(name[strings.LastIndex(name, "/")+1:], "copy:")
	if isCopy && strings.HasSuffix(name, copies+":"+hash) {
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

// needed asks all managers whether a service needs an image with one of the keys. In doubt, it returns true.
func (x *Exchange) needed(ctx context.Context, keys []string) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	needed, answered := x.cfg.Needs(keys)
	for _, p := range x.cfg.Peers() {
		if !p.Manager || needed {
			continue
		}
		resp, err := x.request(ctx, http.MethodGet, p.Addr, pathNeeded+"?"+url.Values{"key": keys}.Encode())
		if err != nil {
			return true
		}
		resp.Body.Close()
		needed = resp.StatusCode != http.StatusGone
		answered = true
	}
	return needed || !answered
}

// serveNeeded answers 410 if no service needs the image. Nodes that do not know the request answer 404.
func (x *Exchange) serveNeeded(w http.ResponseWriter, r *http.Request) {
	if _, known := x.caller(r); !known || x.cfg.Needs == nil {
		http.Error(w, "managers tell the nodes of the swarm, and nobody else does", http.StatusForbidden)
		return
	}
	needed, known := x.cfg.Needs(r.URL.Query()["key"])
	switch {
	case !known:
		http.Error(w, "this node does not know the services now", http.StatusServiceUnavailable)
	case !needed:
		w.WriteHeader(http.StatusGone)
	}
}

// remove removes an image unless any container uses it, including those that are not this node's. It never uses force.
func (x *Exchange) remove(ctx context.Context, i dockerimage.InspectResponse, name string) error {
	engine := x.cfg.Fetched.Engine
	list, err := engine.ContainerList(ctx, container.ListOptions{All: true})
	usesImage := func(c container.Summary) bool { return c.ImageID != "" && strings.HasSuffix(i.ID, c.ImageID) }
	if err != nil || slices.ContainsFunc(list, usesImage) {
		return err
	}
	for _, ref := range append(slices.Clone(i.RepoTags), i.ID) {
		_, err := engine.ImageRemove(ctx, ref, dockerimage.RemoveOptions{})
		if cerrdefs.IsConflict(err) {
			return nil // another image is built on it, or a container has just been made
		}
		if err != nil && !cerrdefs.IsNotFound(err) {
			return err
		}
	}
	x.log.Info("removed an image that no service needs", "image", name)
	return nil
}
