package imagecopy

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"
	"golang.org/x/net/netutil"
)

const (
	// minPushSize is the size below which Docker saves an image about as fast as it pushes one layer.
	minPushSize = 32 << 20
	// maxPushAge is how long after its build an image may be pushed. A push changes the time of the image's last tag,
	// and that time decides whether a deploy prefers this node's image to the one that a service runs.
	maxPushAge = 10 * time.Minute
	// saveRate is how many bytes Docker saves in a second, roughly.
	saveRate = 100 << 20
	// quickPush is how long the push of a few small layers may take.
	quickPush = 2 * time.Second
	// maxQueuedPushes is how many images wait for their push.
	maxQueuedPushes = 16

	anyLoopbackPort = "127.0.0.1:0"
	pushTagSuffix   = "/" + pushRepository + ":temporary"
)

var errOtherLoopback = errors.New("the engine does not reach this node's loopback address")

// pushEngine is an engine that can push images (client.Client).
type pushEngine interface {
	Engine
	lister
	ImagePush(ctx context.Context, name string, o dockerimage.PushOptions) (io.ReadCloser, error)
	ImageRemove(ctx context.Context, name string, o dockerimage.RemoveOptions) ([]dockerimage.DeleteResponse, error)
	DistributionInspect(ctx context.Context, name, auth string) (registry.DistributionInspect, error)
}

// pusher reads the upper layers of images from Docker's classic store, one image at a time. doc.go explains how.
type pusher struct {
	engine  pushEngine
	staging *staging
	log     *slog.Logger
	queue   chan pushJob
	// began is when the current push began; nil between pushes.
	began atomic.Pointer[time.Time]

	// Docker records each address and token for each layer, in a short list. So both stay the same if possible.
	addr, token string
}

// pushJob asks for the layers of an image, except for the lowest omitted ones.
type pushJob struct {
	image   ownImage
	omitted int
	// result gets the layers, or nil after a failure, unless abandoned is closed.
	result    chan *savedImage
	abandoned chan struct{}
}

// newPusher returns nil if the node cannot use pushes, or has no need for them.
func newPusher(cfg Config, staging *staging, log *slog.Logger) *pusher {
	engine, canPush := cfg.Engine.(pushEngine)
	if !canPush || cfg.Layers != nil {
		return nil
	}
	return &pusher{
		engine: engine, staging: staging, log: log, queue: make(chan pushJob, maxQueuedPushes),
		addr: anyLoopbackPort, token: rand.Text(),
	}
}

// pushable returns an image with its layers if a push is the better way to read it: the image is large, and Docker's
// classic store has just built or loaded it. Podman and containerd's store list a digest for each name, so their images
// never qualify.
func (x *Exchange) pushable(ctx context.Context, found Image) (_ ownImage, ok bool) {
	isNew := len(found.Digests) == 0 && time.Since(found.Tagged) < maxPushAge
	if x.pusher == nil || !isNew || found.Size < minPushSize {
		return ownImage{}, false
	}
	if x.cfg.Fetched.has(found.ID) { // Collect would assume that a user added the push's tag
		return ownImage{}, false
	}
	i, err := x.cfg.Engine.ImageInspect(ctx, found.ID)
	return ownImage{found, i.RootFS.Layers}, err == nil && len(i.RepoTags) > 0
}

// enqueue drops the job if the queue is full.
func (p *pusher) enqueue(image ownImage, omitted int) (job pushJob, queued bool) {
	job = pushJob{image: image, omitted: omitted, result: make(chan *savedImage), abandoned: make(chan struct{})}
	select {
	case p.queue <- job:
		return job, true
	default:
		return job, false
	}
}

// upperLayers returns the layers above the lowest ones, or nil if the push fails or takes as long as a save would. A
// slow push goes on, so that Docker can skip its layers the next time.
func (p *pusher) upperLayers(ctx context.Context, image ownImage, omitted int) *savedImage {
	if began := p.began.Load(); began != nil && time.Since(*began) > quickPush {
		p.warmUp(image) // Docker is compressing large layers, which takes much longer than a save
		return nil
	}
	job, queued := p.enqueue(image, omitted)
	if !queued {
		return nil
	}
	defer close(job.abandoned)
	ctx, cancel := context.WithTimeout(ctx, quickPush+time.Duration(image.Size/saveRate)*time.Second)
	defer cancel()
	select {
	case s := <-job.result:
		return s
	case <-ctx.Done():
		return nil
	}
}

// warmUp makes Docker push an image in the background. Docker then remembers its layers, and can skip them when it
// pushes the image's next build.
func (p *pusher) warmUp(image ownImage) {
	job, _ := p.enqueue(image, len(image.layers))
	close(job.abandoned)
}

func (p *pusher) run(ctx context.Context) {
	p.removeOldTags(ctx)
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-p.queue:
			p.serve(ctx, job)
		}
	}
}

// serve runs a job. It delivers the result before it removes the temporary tag, so that the other node does not wait
// for that.
func (p *pusher) serve(ctx context.Context, job pushJob) {
	start := time.Now()
	p.began.Store(&start)
	s, tag, err := p.read(ctx, job)
	p.began.Store(nil)
	p.log.Debug("read the new layers of an image by a push", "image", job.image.ID, "dur", time.Since(start),
		"err", err)
	select {
	case job.result <- s:
	case <-job.abandoned:
		if s != nil {
			s.file.Close()
		}
	}
	if tag != "" {
		p.untag(ctx, tag)
	}
}

// read runs the loopback registry for one job. It returns the tag that it may have made, even after an error.
func (p *pusher) read(ctx context.Context, job pushJob) (_ *savedImage, tag string, err error) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	s, err := newSavedImage(p.staging, job.image.Size)
	if err != nil {
		return nil, "", err
	}
	defer func() {
		if err != nil {
			s.file.Close()
		}
	}()
	s.omitted = job.omitted
	g := &loopbackRegistry{
		token: p.token, id: job.image.ID, wanted: job.image.layers[job.omitted:],
		saved: s, contents: contents{Sizes: map[string]int64{}}, claims: func(string) bool { return true },
	}
	stop, err := p.listen(g)
	if err != nil {
		return nil, "", err
	}
	defer stop()
	auth, err := registry.EncodeAuthConfig(registry.AuthConfig{RegistryToken: p.token})
	if err != nil {
		return nil, "", err
	}
	// If Docker runs in another network namespace, as rootless Docker does, the port may belong to anyone there. So the
	// first request carries no image data, and only shows whether Docker reaches this registry. It always fails.
	tag = p.addr + pushTagSuffix
	_, _ = p.engine.DistributionInspect(ctx, tag, auth)
	if !g.reached.Load() {
		p.token = rand.Text()
		return nil, "", errOtherLoopback
	}
	if err := p.engine.ImageTag(ctx, job.image.ID, tag); err != nil {
		return nil, tag, err
	}
	pushErr := p.push(ctx, tag, auth)
	if g.claimOnlyUnneeded(job.image.layers) {
		pushErr = p.push(ctx, tag, auth)
	}
	o, complete := g.finish(job.image.layers)
	if !complete {
		return nil, tag, cmp.Or(pushErr, errors.New("the push has left out a layer"))
	}
	s.outline = o
	return s, tag, nil
}

// listen serves a registry until stop is called.
func (p *pusher) listen(g *loopbackRegistry) (stop func(), err error) {
	listener, err := net.Listen("tcp", p.addr)
	if err != nil {
		listener, err = net.Listen("tcp", anyLoopbackPort)
	}
	if err != nil {
		return nil, err
	}
	p.addr = listener.Addr().String()
	server := &http.Server{
		Handler: g.routes(), ReadHeaderTimeout: requestTimeout, IdleTimeout: requestTimeout,
		ErrorLog: slog.NewLogLogger(p.log.Handler(), slog.LevelDebug),
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		_ = server.Serve(netutil.LimitListener(listener, maxRequests)) // if it ends early, the push fails
	}()
	return func() {
		server.Close()
		<-stopped
	}, nil
}

// push always returns an error with a real engine, because the registry refuses the manifest.
func (p *pusher) push(ctx context.Context, tag, auth string) error {
	messages, err := p.engine.ImagePush(ctx, tag, dockerimage.PushOptions{RegistryAuth: auth})
	if err != nil {
		return err
	}
	defer messages.Close()
	return ReadMessages(messages, nil)
}

// removeOldTags removes the tags that a crash has left.
func (p *pusher) removeOldTags(ctx context.Context) {
	list, _ := p.engine.ImageList(ctx, dockerimage.ListOptions{}) // an engine that is away is reported elsewhere
	for _, listed := range list {
		for _, tag := range listed.RepoTags {
			if strings.HasPrefix(tag, "127.0.0.1:") && strings.HasSuffix(tag, pushTagSuffix) {
				p.untag(ctx, tag)
			}
		}
	}
}

// untag removes a temporary tag without deleting its image: it moves the tag to an empty image, and removes that.
// Docker deletes an image with its last tag, and a newer build may have taken the other tags by now, but a rollback
// still needs the image.
func (p *pusher) untag(ctx context.Context, tag string) {
	timeout := answerTimeout
	if ctx.Err() != nil { // the node is stopping
		timeout = requestTimeout
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	loaded, err := p.engine.ImageLoad(ctx, emptyImage(tag), client.ImageLoadWithQuiet(true))
	if err == nil {
		err = ReadMessages(loaded.Body, nil)
		loaded.Body.Close()
	}
	if err == nil {
		_, err = p.engine.ImageRemove(ctx, tag, dockerimage.RemoveOptions{})
	}
	if err != nil {
		p.log.Warn("remove a temporary tag", "image", tag, "err", err)
	}
}

// emptyImage returns the archive of an image without layers.
func emptyImage(tag string) io.Reader {
	const configFile = "config.json"
	config := fmt.Appendf(nil, `{"architecture":%q,"os":"linux","rootfs":{"type":"layers"}}`, runtime.GOARCH)
	manifests, _ := json.Marshal([]manifest{{Config: configFile, RepoTags: []string{tag}}})
	var archive bytes.Buffer
	out := tar.NewWriter(&archive)
	_ = writeFiles(out, map[string][]byte{configFile: config, fileManifest: manifests}) // a buffer does not fail
	_ = out.Close()
	return &archive
}
