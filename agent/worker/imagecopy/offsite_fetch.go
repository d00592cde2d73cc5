package imagecopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strconv"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// pathOffSite, followed by an image's ID, asks a manager for that image in the swarm's backups. Below it are the usual
// paths for the image's contents, layers and archive.
const pathOffSite = "/v1/off-site/"

// offSiteAnswer has the hash from which a stored image's documents are reached, or why the image cannot be read.
type offSiteAnswer struct {
	Root string `json:"Root,omitempty"`
	Err  string `json:"Err,omitempty"`
}

// lastResort gets an image from the swarm's backups, after the nodes have failed to give it. If no backup names the
// image, the error is their failure.
func (x *Exchange) lastResort(ctx context.Context, id string, failure error, report func(string)) (string, error) {
	own, err := x.copyOffSite(ctx, id, report)
	_, ownFault := errors.AsType[*engineError](err)
	switch {
	case err == nil, ownFault:
		return own, err
	case errors.Is(err, ErrNowhere):
		return "", failure
	}
	return "", fmt.Errorf("%v, and %w", failure, err) // not ErrNowhere, whose callers would hide the store's error
}

// copyOffSite gets an image from the swarm's backups. A manager reads the store itself. Other nodes lack its key, so a
// manager passes the layers on. The error is ErrNowhere if no backup names the image.
func (x *Exchange) copyOffSite(ctx context.Context, id string, report func(string)) (own string, _ error) {
	own, failure := x.loadOffSite(ctx, id, report)
	for _, p := range x.cfg.Peers() {
		if _, ownFault := errors.AsType[*engineError](failure); failure == nil || ownFault {
			break
		}
		if !p.Manager {
			continue
		}
		var err error
		if own, err = x.copyThrough(ctx, p, id, report); !errors.Is(err, ErrNowhere) {
			failure = err
		}
	}
	return own, failure
}

// openOffSite opens an image in the swarm's backups, if this node is a manager.
func (x *Exchange) openOffSite(ctx context.Context, id string) (*opened, error) {
	if x.cfg.OffSite == nil {
		return nil, ErrNowhere
	}
	r, err := x.cfg.OffSite(ctx, id)
	if errors.Is(err, snapshot.ErrNoImage) {
		return nil, ErrNowhere
	} else if err != nil {
		return nil, x.offSiteError(id, err)
	}
	image, err := openStored(r)
	if err != nil {
		return nil, err
	}
	write := image.write
	image.write = func(ctx context.Context, w io.Writer, l layer, offset int64) error {
		ctx = snapshot.WithPatience(ctx, func(err error) { x.log.Warn("read the off-site store", "err", err) })
		to := &failureWriter{w: w}
		err := write(ctx, to, l, offset)
		if err == nil || to.failed {
			return err
		}
		return x.offSiteError(id, err)
	}
	return image, nil
}

// isOffSite reports whether this manager finds all objects of an image in the swarm's backups.
func (x *Exchange) isOffSite(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	image, err := x.openOffSite(ctx, id)
	if err != nil {
		return false
	}
	image.close()
	return true
}

// failureWriter remembers whether a write has failed.
type failureWriter struct {
	w      io.Writer
	failed bool
}

func (f *failureWriter) Write(b []byte) (int, error) {
	n, err := f.w.Write(b)
	f.failed = f.failed || err != nil
	return n, err
}

// offSiteError returns what a task may show of the store's error. Workers and deployers must not learn the store's
// address, so an error that may have it goes to the log.
func (x *Exchange) offSiteError(id string, err error) error {
	const remedy = "deploy the stack again, roll it back, or load the image"
	if errors.Is(err, snapshot.ErrNotUploaded) {
		return fmt.Errorf("%w: %s", err, remedy)
	}
	if errors.Is(err, snapshot.ErrDamaged) || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the off-site backup has only a part of it (%w): %s", err, remedy)
	}
	x.log.Warn("read an image from the off-site store", "image", id, "err", err)
	return errors.New("the off-site store cannot be read: see the managers' logs")
}

func (x *Exchange) loadOffSite(ctx context.Context, id string, report func(string)) (own string, _ error) {
	image, err := x.openOffSite(ctx, id)
	if err != nil {
		return "", err
	}
	defer image.close()
	have, err := x.inventory(ctx)
	if err != nil {
		return "", &engineError{err}
	}
	x.log.Info("reading an image from the off-site store", "image", id)
	plan := planLoad(image.outline, have)
	own, err = x.loadOpened(ctx, image, plan, report)
	if _, refused := errors.AsType[*engineError](err); refused && plan.omitted > 0 && ctx.Err() == nil {
		return x.loadOpened(ctx, image, planLoad(image.outline, inventory{}), report)
	}
	return own, err
}

// copyThrough copies an image from the swarm's backups through a manager.
func (x *Exchange) copyThrough(ctx context.Context, p Peer, id string, report func(string)) (own string, _ error) {
	from := holder{addr: p.Addr, name: "the off-site backup on " + p.Hostname, prefix: pathOffSite + id}
	for round := 0; ; round++ {
		answer, err := x.askOffSite(ctx, from, report)
		if err == nil {
			own, err = x.copyFrom(ctx, from, answer.Root, report)
		}
		_, busy := errors.AsType[*busyError](err)
		_, partial := errors.AsType[*interruptedError](err)
		if !busy && !partial {
			return own, err
		}
		if err := ctxtime.Sleep(ctx, sourcesPause.Pause(round)); err != nil {
			return "", err
		}
	}
}

func (x *Exchange) askOffSite(ctx context.Context, from holder, report func(string)) (a offSiteAnswer, _ error) {
	answered := false
	waiting := func(*source) { report("looking for the image in " + from.name) }
	err := x.download(ctx, from, "", waiting, func(_ context.Context, src *source) error {
		answered = true
		return json.NewDecoder(io.LimitReader(src, maxAnswer)).Decode(&a)
	})
	switch {
	case !answered, err == nil && a == offSiteAnswer{}: // also a manager that is silent
		return a, ErrNowhere
	case err == nil && !validID(a.Root):
		return a, errors.New(a.Err)
	}
	return a, err
}

func (x *Exchange) offSiteRoutes(mux *http.ServeMux) {
	const below = "GET " + pathOffSite + "{id}"
	mux.HandleFunc(below, x.serveOffSiteRoot)
	mux.HandleFunc(below+pathContents+"{root}", x.serveOffSite(func(w io.Writer, _ *http.Request, image *opened) error {
		return json.NewEncoder(w).Encode(image.contents())
	}))
	mux.HandleFunc(below+pathLayers+"{root}", x.serveOffSite(func(w io.Writer, r *http.Request, image *opened) error {
		return image.writeParts(r.Context(), w, r.URL.Query()["layer"])
	}))
	mux.HandleFunc(below+pathImages+"{root}", x.serveOffSite(func(w io.Writer, r *http.Request, image *opened) error {
		return planLoad(image.outline, inventory{hasManifests: true}).writeWith(w, func(w io.Writer, l layer) error {
			return image.write(r.Context(), w, l, 0)
		})
	}))
}

// serveOffSiteRoot answers a node that knows an image's ID. The header is sent at once, because the store may be slow.
func (x *Exchange) serveOffSiteRoot(w http.ResponseWriter, r *http.Request) {
	if _, ok := x.callerWithID(w, r); !ok {
		return
	}
	_ = http.NewResponseController(w).Flush()
	var answer offSiteAnswer
	if image, err := x.openOffSite(r.Context(), r.PathValue("id")); err == nil {
		answer.Root = image.id
		image.close()
	} else if !errors.Is(err, ErrNowhere) {
		answer.Err = err.Error()
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// serveOffSite passes on what write takes from an image in the swarm's backups, to a node that knows the image's ID.
func (x *Exchange) serveOffSite(write func(io.Writer, *http.Request, *opened) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		id := r.PathValue("id")
		from, ok := x.callerWithID(w, r)
		if !ok || !x.admit(w, from, id) {
			return
		}
		defer x.endUpload(from.Addr)
		image, err := x.openOffSite(r.Context(), id)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer image.close()
		w.Header().Set(headerSize, strconv.FormatInt(image.size(), 10))
		_ = http.NewResponseController(w).Flush()
		if err := write(deadlineWriter{w, http.NewResponseController(w)}, r, image); err != nil {
			x.finishUpload(from, id, err)
		}
	}
}

// backedUp is the offer for a name that no record explains, and whose image only the swarm's backups have.
func (x *Exchange) backedUp(name string) (offer, error) {
	if x.cfg.BackupID == nil {
		return offer{}, errNotThere
	}
	id := x.cfg.BackupID(Name(name))
	if id == "" {
		return offer{}, errNotThere
	}
	return offer{ID: id, Local: true, Fetched: true, Absent: true}, nil
}
