package imagecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	dockerimage "github.com/docker/docker/api/types/image"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// noTag is what old engines list for an image without tags.
const noTag = "<none>:<none>"

// Collect removes the fetched images, and the builds of deploys, that no service and no container has needed for a
// while, and the layers of transfers that were not resumed. If tight is set, the disk is nearly full, and they are
// removed sooner. Calls must not overlap.
func (x *Exchange) Collect(ctx context.Context, tight bool, now time.Time) error {
	f := x.cfg.Fetched
	errs := []error{f.claimLabelled(ctx), x.claimBuilt(ctx)}
	all, err := f.update(nil)
	if err != nil {
		return err
	}
	patience, stagedPatience := keepUnneeded, keepStaged
	if tight {
		patience, stagedPatience = keepIfTight, keepIfTight
	}
	errs = append(errs, x.staging.prune(now.Add(-stagedPatience)))
	if len(all) == 0 || x.isInDoubt(ctx) { // the grace periods go on, because no use is known
		return errors.Join(errs...)
	}
	unneeded := map[string]time.Time{}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		was := all[id]
		i, err := f.Engine.ImageInspect(ctx, id)
		switch {
		case cerrdefs.IsNotFound(err), err == nil && was.adopted(i):
			_, err = f.update(func(all map[string]fetchedImage) { delete(all, id) })
		case err == nil && !x.needed(ctx, was.keys(i)):
			since := cmp.Or(f.unneeded[id], was.Unneeded, now)
			unneeded[id] = since
			awaitsDeploy := x.isUndeployed(i, was) && now.Sub(since) < keepBuilt
			if now.Sub(since) >= patience && !awaitsDeploy {
				err = x.remove(ctx, i, was)
			}
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("image %s: %w", was.Name, err))
		}
	}
	f.unneeded = unneeded
	return errors.Join(append(errs, f.recordUnneeded(all))...)
}

// isUndeployed reports whether this node has built or loaded an image for a deploy that has not used it yet.
func (x *Exchange) isUndeployed(i dockerimage.InspectResponse, was fetchedImage) bool {
	if was.Name != i.ID {
		return false // it was pulled or copied
	}
	if record := x.recorded(i.ID); record != nil {
		return !record.Deployed
	}
	return onlyInStacks(i.RepoTags)
}

// recordUnneeded stores since when the images of the record, as it was before, have not been needed. So a node that
// restarts every day still removes them.
func (f *Fetched) recordUnneeded(before map[string]fetchedImage) error {
	isCurrent := true
	for id, was := range before {
		isCurrent = isCurrent && was.Unneeded.Equal(f.unneeded[id])
	}
	if isCurrent {
		return nil
	}
	_, err := f.update(func(all map[string]fetchedImage) {
		for id, is := range all {
			is.Unneeded = f.unneeded[id]
			all[id] = is
		}
	})
	return err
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

// claimBuilt adds the images of deploys and of deployers to the record. It also removes shared tags that have ended.
func (x *Exchange) claimBuilt(ctx context.Context) error {
	f := x.cfg.Fetched
	list, err := f.Engine.ImageList(ctx, dockerimage.ListOptions{})
	if err != nil {
		return fmt.Errorf("list images: %w", err)
	}
	var errs []error
	for _, listed := range list {
		for _, tag := range listed.RepoTags {
			errs = append(errs, x.withdraw(ctx, tag))
		}
	}
	// Deployers cannot remove their images themselves.
	isUsers := func(s dockerimage.Summary) bool { return !onlyInStacks(s.RepoTags) && !x.onlyOfDeploys(s) }
	return errors.Join(append(errs, f.claim(ctx, slices.DeleteFunc(list, isUsers)))...)
}

// onlyOfDeploys reports whether deploys have built an image, and nobody else has given it a name.
func (x *Exchange) onlyOfDeploys(s dockerimage.Summary) bool {
	record := x.recorded("sha256:" + strings.TrimPrefix(s.ID, "sha256:")) // Podman may leave out the algorithm
	if record == nil || record.Origin != state.ImageDeployBuilt {
		return false
	}
	return !slices.ContainsFunc(s.RepoTags, func(tag string) bool {
		isGiven := slices.ContainsFunc(record.Names, func(name string) bool { return Key(name) == Key(tag) })
		return !isGiven && Key(tag) != record.ID && tag != noTag
	})
}

// onlyInStacks reports whether an image has names, and all of them belong to stacks.
func onlyInStacks(tags []string) bool {
	return len(tags) > 0 && !slices.ContainsFunc(tags, func(tag string) bool { return imagename.StackOf(tag) == "" })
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

// isInDoubt reports whether a manager does not say what is needed. Only that makes an image without keys needed.
func (x *Exchange) isInDoubt(ctx context.Context) bool { return x.needed(ctx, nil) }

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
func (x *Exchange) remove(ctx context.Context, i dockerimage.InspectResponse, was fetchedImage) error {
	engine := x.cfg.Fetched.Engine
	list, err := engine.ContainerList(ctx, container.ListOptions{All: true})
	usesImage := func(c container.Summary) bool { return c.ImageID != "" && strings.HasSuffix(i.ID, c.ImageID) }
	if err != nil || slices.ContainsFunc(list, usesImage) {
		return err
	}
	for _, ref := range append(slices.Clone(i.RepoTags), i.ID) {
		// The untagged parents of a build are its cached steps.
		_, err := engine.ImageRemove(ctx, ref, dockerimage.RemoveOptions{PruneChildren: was.Name == i.ID})
		if cerrdefs.IsConflict(err) {
			return nil // another image is built on it, or a container has just been made
		}
		if err != nil && !cerrdefs.IsNotFound(err) {
			return err
		}
	}
	x.log.Info("removed an image that no service needs", "image", cmp.Or(append(i.RepoTags, was.Name)...))
	return nil
}
