package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/image"
	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/internal/stackimage"
)

// Images copies images from other nodes (image.Exchange).
type Images interface {
	// Find asks the managers which image a name refers to.
	Find(ctx context.Context, name string) (image.Image, error)
	// Copy copies the image with an ID to this node's engine, and returns the engine's ID for it. It calls report with
	// its progress, from any goroutine.
	Copy(ctx context.Context, id, name string, report func(string)) (own string, err error)
}

// progressEvery is the shortest time between two messages about an image that is being fetched.
const progressEvery = 5 * time.Second

// wantedImage is the key of a fetch. Tasks with different credentials do not share a fetch.
type wantedImage struct{ name, auth string }

// fetch is the transfer of an image to this node, for all tasks that wait for it. It is cancelled when none does.
type fetch struct {
	cancel   context.CancelFunc
	waiting  int // guarded by Executor.mu
	progress atomic.Pointer[string]

	done chan struct{}
	got  engineImage // after done
	err  error
}

func (f *fetch) report(message string) { f.progress.Store(&message) }

// engineImage is an image in the engine. A name may move to another image later; the ID does not.
type engineImage struct{ name, id string }

// lookupImage finds an image in the engine. The result is the zero value if the engine does not have it.
func (e *Executor) lookupImage(ctx context.Context, name string) (engineImage, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	found, use, err := image.Lookup(ctx, e.api, name)
	return engineImage{use, found.ID}, wrap("ask the engine for images", err)
}

// Prefetch fetches the image of a task that may come to this node, without a login, and loads that of its sandbox.
func (e *Executor) Prefetch(ctx context.Context, name string) error {
	if _, err := e.ensureSandboxImage(ctx); err != nil {
		return err
	}
	_, err := e.fetchImage(ctx, image.Name(name), "")
	return err
}

// Fetch fetches an image with a login, unless the engine has it.
func (e *Executor) Fetch(ctx context.Context, name, auth string) error {
	_, err := e.fetchImage(ctx, name, auth)
	return err
}

// fetchImage fetches an image that the engine does not have, or joins the fetch of other tasks.
func (e *Executor) fetchImage(ctx context.Context, name, auth string) (engineImage, error) {
	key := wantedImage{name, auth}
	f := e.joinFetch(key)
	defer e.leaveFetch(key, f)
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for {
		select {
		case <-f.done:
			return f.got, f.err
		case <-ctx.Done():
			return engineImage{}, context.Cause(ctx)
		case <-tick.C:
			if m := f.progress.Load(); m != nil {
				task.Progress(ctx, *m)
			}
		}
	}
}

func (e *Executor) joinFetch(key wantedImage) *fetch {
	e.mu.Lock()
	defer e.mu.Unlock()
	f := e.fetches[key]
	if f == nil {
		ctx, cancel := context.WithCancel(context.Background()) // ends with the last task that waits for the image
		f = &fetch{cancel: cancel, done: make(chan struct{})}
		e.fetches[key] = f
		go func() {
			defer close(f.done)
			f.got, f.err = e.obtain(ctx, key, f.report)
		}()
	}
	f.waiting++
	return f
}

func (e *Executor) leaveFetch(key wantedImage, f *fetch) {
	e.mu.Lock()
	f.waiting--
	last := f.waiting == 0
	if last && e.fetches[key] == f {
		delete(e.fetches, key)
	}
	e.mu.Unlock()
	if last {
		f.cancel()
		<-f.done
	}
}

// obtain pulls an image, or copies it from another node. An image that the managers know to be in no registry was built
// or loaded. It is copied without a try to pull it, so that all nodes run the same image. For the same reason a
// registry is asked for the managers' image, and not for the name: an engine that does not report whether an image came
// from a registry may have built it.
func (e *Executor) obtain(ctx context.Context, want wantedImage, report func(string)) (engineImage, error) {
	if have, err := e.lookupImage(ctx, want.name); err != nil || have.name != "" {
		return have, err // it arrived after this task had looked
	}
	if e.cfg.Images == nil {
		got, err := e.pull(ctx, want.name, want, 0, report)
		return got, wrap(cannotPull(want.name), err)
	}
	found, err := e.cfg.Images.Find(ctx, want.name)
	if err != nil {
		found = image.Image{ID: image.DigestOf(want.name)} // a worker may have it
	}
	copyErr := image.ErrNowhere
	if found.Local {
		var got engineImage
		if got, copyErr = e.copyImage(ctx, found.ID, want.name, report); copyErr == nil {
			return got, nil
		}
	}
	others := !found.Local && found.ID != "" // other nodes may have it, too
	patience := time.Duration(0)
	if others {
		patience = registryTimeout
	}
	got, pullErr := e.pull(ctx, found.Reference(want.name), want, patience, report)
	if pullErr == nil || ctx.Err() != nil {
		return got, pullErr
	}
	if others {
		if got, copyErr = e.copyImage(ctx, found.ID, want.name, report); copyErr == nil {
			e.log.Warn("an image that could not be pulled came from another node", "image", want.name, "err", pullErr)
			return got, nil
		}
		if errors.Is(pullErr, errSilent) {
			if got, pullErr = e.pull(ctx, found.Reference(want.name), want, 0, report); pullErr == nil ||
				ctx.Err() != nil {
				return got, pullErr
			}
		}
	}
	switch {
	case errors.Is(copyErr, image.ErrNowhere):
		err = fmt.Errorf("%w; and no manager has it: %s", wrap(cannotPull(want.name), pullErr), pullRemedy(pullErr))
	case found.Local: // the registry was only the last resort, so its error is not the reason
		err = fmt.Errorf("image %s: not on this node and cannot be copied: %w", want.name, copyErr)
	default:
		err = fmt.Errorf("%w; and it cannot be copied: %w", wrap(cannotPull(want.name), pullErr), copyErr)
	}
	return engineImage{}, err
}

func cannotPull(name string) string {
	return fmt.Sprintf("image %s: not on this node and cannot be pulled", name)
}

// copyImage copies an image from another node. If the engine does not find it by its name afterwards, the ID is used.
func (e *Executor) copyImage(ctx context.Context, id, name string, report func(string)) (engineImage, error) {
	own, err := e.cfg.Images.Copy(ctx, id, name, report)
	if err != nil {
		return engineImage{}, err
	}
	if got, err := e.lookupImage(ctx, name); err != nil || got.id == own {
		return got, err
	}
	return engineImage{own, own}, nil
}

// registryTimeout is how long a registry may be silent before other nodes are asked for the image. An engine waits for
// half a minute and longer if packets to the registry are dropped.
const registryTimeout = 5 * time.Second

var errSilent = fmt.Errorf("the registry has said nothing for %v", registryTimeout)

// pull pulls an image by ref, which is the wanted name or a digest of its image. With patience, it gives up with
// errSilent if the registry is silent for that long.
func (e *Executor) pull(
	ctx context.Context, ref string, want wantedImage, patience time.Duration, report func(string),
) (got engineImage, err error) {
	if stackimage.IsReserved(ref) {
		return got, errors.New("no registry has the images of deployers")
	}
	e.log.Info("pulling image", "image", ref)
	arrived := func(string) {}
	if e.cfg.Pulling != nil {
		arrived = e.cfg.Pulling(ctx, want.name)
	}
	err = e.pullOnce(ctx, ref, want.auth, patience, report)
	switch {
	case err == nil:
		e.pulls.WithLabelValues("ok").Inc()
	case ctx.Err() == nil:
		e.pulls.WithLabelValues("failed").Inc()
	}
	if err != nil {
		return got, loginHint(err, want.auth)
	}
	if got, err = e.lookupImage(ctx, ref); err != nil {
		return got, err
	}
	if got.name == "" {
		return got, task.Temporary(fmt.Errorf("image %s was removed as soon as it was here", ref))
	}
	if ref != want.name {
		if err := image.Tag(ctx, e.api, got.id, want.name); err != nil {
			e.log.Warn("name an image that was pulled", "image", want.name, "err", err)
		}
	}
	arrived(got.id)
	return got, nil
}

// HidesOrigin reports whether the engine lists a registry's digest even for images that were built or loaded.
func (e *Executor) HidesOrigin(ctx context.Context) bool {
	info, err := e.engine(ctx)
	return err == nil && (info.Podman || slices.Contains(info.DriverStatus,
		[2]string{"driver-type", "io.containerd.snapshotter.v1"}))
}

// RootDir returns the directory in which the engine keeps its images, or "" while that is unknown.
func (e *Executor) RootDir() string {
	if info := e.cachedInfo(); info != nil {
		return info.DockerRootDir
	}
	return ""
}

func (e *Executor) pullOnce(ctx context.Context, ref, auth string, patience time.Duration, report func(string)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	answered := func() bool { return true }
	if patience > 0 {
		answered = time.AfterFunc(patience, func() { cancel(errSilent) }).Stop
	}
	defer answered()
	err := e.readPull(ctx, ref, auth, func() { answered() }, report)
	if err != nil && errors.Is(context.Cause(ctx), errSilent) {
		return errSilent
	}
	return err
}

// readPull pulls an image, and calls answered for each message of the engine.
func (e *Executor) readPull(ctx context.Context, ref, auth string, answered func(), report func(string)) error {
	body, err := e.api.ImagePull(ctx, ref, dockerimage.PullOptions{RegistryAuth: auth})
	if err != nil {
		return err
	}
	defer body.Close()
	layers := map[string]image.Message{}
	return image.ReadMessages(body, func(m image.Message) {
		answered()
		if m.ProgressDetail.Total <= 0 || m.ID == "" || m.Status != "Downloading" {
			return
		}
		layers[m.ID] = m
		var n, all int64
		for _, l := range layers {
			n, all = n+l.ProgressDetail.Current, all+l.ProgressDetail.Total
		}
		report(fmt.Sprintf("pulling the image: %s of %s", units.HumanSize(float64(n)), units.HumanSize(float64(all))))
	})
}
