package imagecopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/client"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// answerTimeout is how long a source may take to answer: its engine may write the whole archive to disk first.
	answerTimeout = 30 * time.Second
	// firstTimeout is how long the first byte may take, silentTimeout each later one.
	firstTimeout  = 10 * time.Minute
	silentTimeout = time.Minute
	// downTimeout replaces both for a node that is down. It may only be cut off from the managers, and still send.
	downTimeout = 5 * time.Second
	// maxSize is the size of the largest image that is copied.
	maxSize = 256 << 30
	// progressEvery is how often the progress is reported.
	progressEvery = time.Second
)

// busyError means that the source is busy sending images to other nodes. others are nodes that already have the image.
type busyError struct{ others []netip.Addr }

func (*busyError) Error() string { return "the node is busy giving images to others" }

// engineError is an error of this node's own engine.
type engineError struct{ err error }

func (e *engineError) Error() string { return e.err.Error() }
func (e *engineError) Unwrap() error { return e.err }

var errSilent = errors.New("the node has gone silent")

// holder is a node that has an image.
type holder struct {
	addr netip.Addr
	name string
	// prefix precedes the paths of requests, if the node is a manager that reads the image from the off-site store.
	prefix string
	// diffIDs are the image's layers, if the node has offered to omit the lowest. They are not verified.
	diffIDs []string
	// incomplete: the node can run the image, but cannot send it.
	incomplete bool
}

// copyFrom copies an image from one node, and returns its ID in this node's engine.
func (x *Exchange) copyFrom(ctx context.Context, from holder, id string, report func(string)) (own string, err error) {
	if from.incomplete {
		return "", fmt.Errorf("copy from %s: %w", from.name, errIncomplete)
	}

	own, err = x.copyLayers(ctx, from, id, report)
	_, refused := errors.AsType[*refusalError](err)
	_, noRoom := errors.AsType[*diskError](err)
	if refused || noRoom {
		x.log.Warn("copying a whole image instead of its new layers", "image", id, "peer", from.name, "err", err)
		own, err = x.copyArchive(ctx, from, id, report)
	}
	if err != nil {
		return "", fmt.Errorf("copy from %s: %w", from.name, err)
	}
	return own, nil
}

// copyArchive passes the whole archive of an image from another node to the engine.
func (x *Exchange) copyArchive(
	ctx context.Context, from holder, id string, report func(string),
) (own string, err error) {
	tell := func(src *source) { report(archiveProgress(from, src)) }
	err = x.download(ctx, from, pathImages+id, tell, func(ctx context.Context, src *source) error {
		size, err := sizeOf(src.header)
		if err != nil {
			return err
		}
		x.log.Info("copying an image from another node", "image", id, "peer", from.name, "size", size)
		own, err = x.load(ctx, id, func(w io.Writer) (string, error) { return repack(w, src, id) })
		return err
	})
	return own, err
}

// download makes a request, and calls use with the answer. Meanwhile it calls tell regularly to report the progress,
// and cancels use's context if the node goes silent.
func (x *Exchange) download(
	ctx context.Context, from holder, path string, tell func(*source), use func(context.Context, *source) error,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	resp, err := x.request(ctx, http.MethodGet, from.addr, from.prefix+path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusServiceUnavailable:
		busy := &busyError{}
		_ = json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&busy.others)
		return busy
	case statusIncomplete:
		return errIncomplete
	default:
		return fmt.Errorf("it answers %s", resp.Status)
	}
	src := &source{r: resp.Body, header: resp.Header}
	var watching sync.WaitGroup
	isUp := func() bool {
		_, isPeer := x.peer(from.addr)
		return isPeer
	}
	watching.Go(func() { src.watch(ctx, cancel, isUp, tell) })
	err = use(ctx, src)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, errSilent) {
		err = cause
	}
	cancel(nil)
	watching.Wait()
	x.received.Add(float64(src.n.Load()))
	return err
}

func archiveProgress(from holder, src *source) string {
	size, _ := sizeOf(src.header) // an invalid size ends the transfer
	n, total := src.n.Load(), units.HumanSize(float64(size))
	switch {
	case src.ended.Load():
		return unpacking(from)
	case n == 0:
		return fmt.Sprintf("%s prepares the image (%s)", from.name, total)
	}
	return fmt.Sprintf("copying the image from %s: %d%% of %s", from.name, min(99, 100*n/max(size, 1)), total)
}

func unpacking(from holder) string { return "unpacking the image, which came from " + from.name }

// loadedID is the prefix of an engine's message about a loaded image without a name.
const loadedID = "Loaded image ID: "

// load loads the archive that write produces into the engine, and returns the image's ID there. If the engine has
// another kind of store than the source's, that ID differs from id: it is the hash of the configuration, which write
// returns, or of a manifest that the engine has created.
func (x *Exchange) load(
	ctx context.Context, id string, write func(io.Writer) (config string, err error),
) (own string, err error) {
	r, w := io.Pipe()
	packed := make(chan error, 1)
	var config, loaded string
	go func() {
		var err error
		config, err = write(w)
		w.CloseWithError(err)
		packed <- err
	}()
	resp, err := x.cfg.Engine.ImageLoad(ctx, r, client.ImageLoadWithQuiet(true))
	if err == nil {
		err = ReadMessages(resp.Body, func(m Message) {
			if text, ok := strings.CutPrefix(m.Stream, loadedID); ok {
				loaded = strings.TrimSpace(text)
			}
		})
		resp.Body.Close()
	}
	r.CloseWithError(errStopped)
	// The client closes r if the engine answers early.
	if failed := <-packed; failed != nil && !errors.Is(failed, errStopped) && !errors.Is(failed, io.ErrClosedPipe) {
		return "", failed // the source's fault, whatever the engine reports
	}
	if err != nil {
		return "", &engineError{fmt.Errorf("this node's engine does not take it: %w", err)}
	}
	for _, known := range []string{id, config, loaded} {
		if !validID(known) {
			continue
		}
		found, _, err := Lookup(ctx, x.cfg.Engine, known)
		if err != nil {
			return "", &engineError{err}
		}
		if found.ID != "" {
			return found.ID, nil
		}
	}
	return "", &engineError{fmt.Errorf("this node's engine took the image %s, and does not say what it calls it", id)}
}

var errStopped = errors.New("the engine stopped reading")

// source reads from another node, with a limit, and counts the bytes.
type source struct {
	r      io.Reader
	header http.Header
	n      atomic.Int64
	ended  atomic.Bool
}

func (s *source) Read(b []byte) (int, error) {
	n, err := s.r.Read(b)
	if err != nil {
		s.ended.Store(true)
	}
	if s.n.Add(int64(n)) > maxSize {
		return n, fmt.Errorf("it sends more than %s", units.BytesSize(maxSize))
	}
	return n, err
}

// watch reports the progress, and cancels the transfer if the source is silent. A node that the swarm counts as down
// gets no time to prepare the image.
func (s *source) watch(ctx context.Context, cancel context.CancelCauseFunc, isUp func() bool, report func(*source)) {
	last, moved := int64(0), time.Now()
	report(s)
	for now := range ctxtime.Ticks(ctx, progressEvery) {
		limit := silentTimeout
		switch n := s.n.Load(); {
		case n != last || s.ended.Load(): // after the last byte, the engine may take its time
			last, moved = n, now
		case !isUp():
			limit = downTimeout
		case n == 0:
			limit = firstTimeout
		}
		if now.Sub(moved) > limit {
			cancel(errSilent)
			return
		}
		report(s)
	}
}
