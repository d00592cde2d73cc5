package executor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state/imagename"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Images copies images from other nodes (imagecopy.Exchange).
type Images interface {
	// Find asks the managers which image a name refers to.
	Find(ctx context.Context, name string) (imagecopy.Image, error)
	// Copy copies the image with an ID to this node's engine, and returns the engine's ID for it. It calls report with
	// its progress, from any goroutine.
	Copy(ctx context.Context, id, name string, report func(string)) (own string, err error)
}

// progressEvery is the shortest time between two messages about an image that is being fetched.
const progressEvery = 5 * time.Second

// progressFunc gets the messages about a fetch, from any goroutine.
type progressFunc func(reason.Message)

// wantedImage is the key of a fetch. Tasks with different credentials do not share a fetch.
type wantedImage struct{ name, auth string }

// fetch is the transfer of an image to this node, for all tasks that wait for it. It is cancelled when none does.
type fetch struct {
	cancel   context.CancelFunc
	waiting  int // guarded by imageFetcher.mu
	progress atomic.Pointer[reason.Message]

	done chan struct{}
	got  engineImage // after done
	err  error
}

func (f *fetch) report(message reason.Message) { f.progress.Store(&message) }

// engineImage is an image in the engine. A name may move to another image later; the ID does not.
type engineImage struct{ name, id string }

// imageFetcher gets the images of tasks into the engine, from a registry or from other nodes.
type imageFetcher struct {
	api     *client.Client
	log     *slog.Logger
	peers   Images                                                           // may be nil
	pulling func(ctx context.Context, name string) (arrived func(id string)) // Config.Pulling
	pulls   *prometheus.CounterVec

	mu      sync.Mutex
	fetches map[wantedImage]*fetch // images that are being fetched
}

func newImageFetcher(cfg Config, log *slog.Logger) *imageFetcher {
	return &imageFetcher{
		api: cfg.Client, log: log, peers: cfg.Images, pulling: cfg.Pulling,
		pulls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "meshswarm_docker_pulls_total", Help: "Images pulled, by result.",
		}, []string{"result"}),
		fetches: map[wantedImage]*fetch{},
	}
}

// lookup finds an image in the engine. The result is the zero value if the engine does not have it.
func (im *imageFetcher) lookup(ctx context.Context, name string) (engineImage, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	found, use, err := imagecopy.Lookup(ctx, im.api, name)
	return engineImage{use, found.ID}, wrap("ask the engine for images", err)
}

// fetch fetches an image that the engine does not have, or joins the fetch of other tasks.
func (im *imageFetcher) fetch(ctx context.Context, name, auth string) (engineImage, error) {
	key := wantedImage{name, auth}
	f := im.join(key)
	defer im.leave(key, f)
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
				worker.ProgressMessage(ctx, *m)
			}
		}
	}
}

func (im *imageFetcher) join(key wantedImage) *fetch {
	im.mu.Lock()
	defer im.mu.Unlock()
	f := im.fetches[key]
	if f == nil {
		ctx, cancel := context.WithCancel(context.Background()) // ends with the last task that waits for the image
		f = &fetch{cancel: cancel, done: make(chan struct{})}
		im.fetches[key] = f
		go func() {
			defer close(f.done)
			f.got, f.err = im.obtain(ctx, key, f.report)
		}()
	}
	f.waiting++
	return f
}

func (im *imageFetcher) leave(key wantedImage, f *fetch) {
	im.mu.Lock()
	f.waiting--
	last := f.waiting == 0
	if last && im.fetches[key] == f {
		delete(im.fetches, key)
	}
	im.mu.Unlock()
	if last {
		f.cancel()
		<-f.done
	}
}

// obtain pulls an image, or copies it from another node. If the managers know that the image is in no registry, it was
// built or loaded, and copying comes first, so that all nodes run the same image. For the same reason, the registry is
// asked for the digest of the managers' image rather than for the name: some engines do not report whether an image
// came from a registry, so a manager may have built it.
func (im *imageFetcher) obtain(ctx context.Context, want wantedImage, report progressFunc) (engineImage, error) {
	if have, err := im.lookup(ctx, want.name); err != nil || have.name != "" {
		return have, err // it arrived after this task had looked
	}
	if im.peers == nil {
		got, err := im.pull(ctx, want.name, want, 0, report)
		return got, wrap(cannotPull(want.name), err)
	}
	found, err := im.peers.Find(ctx, want.name)
	if err != nil {
		found = imagecopy.Image{ID: imagecopy.DigestOf(want.name)} // a worker may have it
	}
	copyErr := imagecopy.ErrNowhere
	if found.Local {
		var got engineImage
		if got, copyErr = im.copyImage(ctx, found.ID, want.name, report); copyErr == nil {
			return got, nil
		}
	}
	if found.Unpushed && errors.Is(copyErr, imagecopy.ErrNowhere) {
		return engineImage{}, reason.Errorf("image %s: it was built in this swarm, and no node that is up has it: "+
			"build it again, as `meshswarm deploy` does for a service with a build section", want.name)
	} else if found.Unpushed {
		return engineImage{}, reason.Errorf("image %s: not on this node and cannot be copied: %w", want.name, copyErr)
	}
	others := !found.Local && found.ID != "" // other nodes may have it, too
	patience := time.Duration(0)
	if others {
		patience = registryTimeout
	}
	got, pullErr := im.pull(ctx, found.Reference(want.name), want, patience, report)
	if pullErr == nil || ctx.Err() != nil {
		return got, pullErr
	}
	if others {
		if got, copyErr = im.copyImage(ctx, found.ID, want.name, report); copyErr == nil {
			im.log.Warn("an image that could not be pulled came from another node", "image", want.name, "err", pullErr)
			return got, nil
		}
		if errors.Is(pullErr, errSilent) {
			got, pullErr = im.pull(ctx, found.Reference(want.name), want, 0, report)
			if pullErr == nil || ctx.Err() != nil {
				return got, pullErr
			}
		}
	}
	switch {
	case errors.Is(copyErr, imagecopy.ErrNowhere):
		err = reason.Errorf("%w; and no manager has it: %s",
			wrap(cannotPull(want.name), pullErr), pullRemedy(pullErr))
	case found.Local: // the registry was only the last resort, so its error is not the reason
		err = reason.Errorf("image %s: not on this node and cannot be copied: %w", want.name, copyErr)
	default:
		err = reason.Errorf("%w; and it cannot be copied: %w", wrap(cannotPull(want.name), pullErr), copyErr)
	}
	return engineImage{}, err
}

func cannotPull(name string) string {
	return fmt.Sprintf("image %s: not on this node and cannot be pulled", name)
}

// copyImage copies an image from another node. If the engine does not find it by its name afterwards, the ID is used.
func (im *imageFetcher) copyImage(ctx context.Context, id, name string, report progressFunc) (engineImage, error) {
	own, err := im.peers.Copy(ctx, id, name, func(text string) { report(reason.Public(text)) })
	if err != nil {
		return engineImage{}, err
	}
	if got, err := im.lookup(ctx, name); err != nil || got.id == own {
		return got, err
	}
	return engineImage{own, own}, nil
}

// registryTimeout is how long a registry may be silent before other nodes are asked for the image. An engine waits for
// half a minute and longer if packets to the registry are dropped.
const registryTimeout = 5 * time.Second

var errSilent = reason.Errorf("the registry has said nothing for %v", registryTimeout)

// pull pulls an image by ref, which is the wanted name or a digest of its image. Unless patience is 0, it gives up with
// errSilent if the registry does not answer within that time.
func (im *imageFetcher) pull(
	ctx context.Context, ref string, want wantedImage, patience time.Duration, report progressFunc,
) (got engineImage, err error) {
	if imagename.IsReserved(ref) {
		return got, reason.Errorf("no registry has the images of deployers")
	}
	im.log.Info("pulling image", "image", ref)
	arrived := func(string) {}
	if im.pulling != nil {
		arrived = im.pulling(ctx, want.name)
	}
	err = im.pullOnce(ctx, ref, want.auth, patience, report)
	switch {
	case err == nil:
		im.pulls.WithLabelValues("ok").Inc()
	case ctx.Err() == nil:
		im.pulls.WithLabelValues("failed").Inc()
	}
	if err != nil {
		return got, loginHint(err, want.auth)
	}
	if got, err = im.lookup(ctx, ref); err != nil {
		return got, err
	}
	if got.name == "" {
		return got, worker.Temporary(fmt.Errorf("image %s was removed as soon as it was here", ref))
	}
	if ref != want.name {
		if err := imagecopy.Tag(ctx, im.api, got.id, want.name); err != nil {
			im.log.Warn("name an image that was pulled", "image", want.name, "err", err)
		}
	}
	arrived(got.id)
	return got, nil
}

func (im *imageFetcher) pullOnce(
	ctx context.Context, ref, auth string, patience time.Duration, report progressFunc,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	answered := func() bool { return true }
	if patience > 0 {
		answered = time.AfterFunc(patience, func() { cancel(errSilent) }).Stop
	}
	defer answered()
	err := im.readPull(ctx, ref, auth, func() { answered() }, report)
	if err != nil && errors.Is(context.Cause(ctx), errSilent) {
		return errSilent
	}
	return err
}

// readPull pulls an image, and calls answered for each message of the engine.
func (im *imageFetcher) readPull(ctx context.Context, ref, auth string, answered func(), report progressFunc) error {
	body, err := im.api.ImagePull(ctx, ref, dockerimage.PullOptions{RegistryAuth: auth})
	if err != nil {
		return err
	}
	defer body.Close()
	layers := map[string]imagecopy.Message{}
	return imagecopy.ReadMessages(body, func(m imagecopy.Message) {
		answered()
		if m.ProgressDetail.Total <= 0 || m.ID == "" || m.Status != "Downloading" {
			return
		}
		layers[m.ID] = m
		var n, all int64
		for _, l := range layers {
			n += l.ProgressDetail.Current
			all += l.ProgressDetail.Total
		}
		report(reason.Sprintf("pulling the image: %s of %s",
			units.HumanSize(float64(n)), units.HumanSize(float64(all))))
	})
}

// fetchFilesImage copies the image that carries a project's large archive from another node, unless the engine has it,
// and returns the engine's ID for it. No registry has such an image.
func (im *imageFetcher) fetchFilesImage(ctx context.Context, name string) (id string, _ error) {
	if imagecopy.DigestOf(name) == "" { // a name, or the beginning of an ID, could find the files of another stack
		return "", fmt.Errorf("the name of their image, %.200q, has no ID: deploy the stack again", name)
	}
	if have, err := im.lookup(ctx, name); err != nil || have.id != "" {
		return have.id, err
	}
	err := imagecopy.ErrNowhere
	if im.peers != nil {
		worker.ProgressMessage(ctx, reason.Public("copying the project's files from another node"))
		id, err = im.peers.Copy(ctx, imagecopy.DigestOf(name), name, func(string) {})
	}
	if err != nil {
		return "", fmt.Errorf("they are not on this node, and cannot be copied (%w): deploy the stack again", err)
	}
	return id, nil
}
