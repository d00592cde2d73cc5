package imagecopy

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
)

const (
	pathFind   = "/v1/find"
	pathImages = "/v1/images/"
	headerSize = "Image-Size"
	// statusIncomplete answers for an image that the engine cannot save whole. That node is not a holder.
	statusIncomplete = http.StatusConflict

	// writeTimeout is how long the other node may accept no data.
	writeTimeout = time.Minute
	// transferTimeout bounds a transfer.
	transferTimeout = 2 * time.Hour
	// maxRecipients bounds the recipients of an image that are remembered, maxRecipientImages the images.
	maxRecipients      = 16
	maxRecipientImages = 64
)

func (x *Exchange) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+pathFind, x.serveFind)
	mux.HandleFunc("GET "+pathImages+"{id}", x.serveImage) // and HEAD
	mux.HandleFunc("GET "+pathContents+"{id}", x.serveContents)
	mux.HandleFunc("GET "+pathLayers+"{id}", x.serveLayers)
	mux.HandleFunc("POST "+pathKeep, x.serveCopy(x.keep))
	mux.HandleFunc("POST "+pathPrefetch, x.serveCopy(x.prefetch))
	mux.HandleFunc("GET "+pathNeeded, x.serveNeeded)
	x.offSiteRoutes(mux)
	return mux
}

// caller returns the calling node, which the mesh has authenticated.
func (x *Exchange) caller(r *http.Request) (Peer, bool) {
	from, ok := meshport.Caller(r)
	if !ok {
		return Peer{}, false
	}
	return x.peer(from)
}

// callerWithID returns the caller, if it is a node that names an image by its full ID. Otherwise it writes an error.
func (x *Exchange) callerWithID(w http.ResponseWriter, r *http.Request) (from Peer, ok bool) {
	from, known := x.caller(r)
	if !known || !validID(r.PathValue("id")) {
		http.Error(w, "only nodes of the swarm get images, and by their full ID", http.StatusForbidden)
		return from, false
	}
	return from, true
}

// requested returns the caller and the image of a request, if the caller is a node that knows the image's full ID.
// Otherwise it writes an error and returns false. missing is the HTTP status for an image that the engine does not
// have.
func (x *Exchange) requested(w http.ResponseWriter, r *http.Request, missing int) (from Peer, found Image, ok bool) {
	id := r.PathValue("id")
	from, ok = x.callerWithID(w, r)
	if !ok {
		return from, found, false
	}
	found, _, err := Lookup(r.Context(), x.cfg.Engine, id)
	switch {
	case err != nil:
		http.Error(w, err.Error(), http.StatusBadGateway)
	case found.ID != id:
		http.Error(w, "the engine does not have it", missing)
	}
	return from, found, found.ID == id
}

// admit takes an upload slot for a transfer to a node. If none is free, it answers with 503 and the nodes that already
// have the image, and returns false.
func (x *Exchange) admit(w http.ResponseWriter, from Peer, id string) bool {
	if x.startUpload(from.Addr) {
		return true
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusServiceUnavailable)
	_ = json.NewEncoder(w).Encode(x.others(id, from.Addr))
	return false
}

// serveImage sends the whole archive of an image to a node that knows its ID.
func (x *Exchange) serveImage(w http.ResponseWriter, r *http.Request) {
	from, found, ok := x.requested(w, r, http.StatusNotFound)
	if !ok {
		return
	}
	if x.isIncomplete(r.Context(), found.ID) {
		http.Error(w, errIncomplete.Error(), statusIncomplete)
		return
	}
	if r.Method == http.MethodHead {
		w.Header().Set(headerSize, strconv.FormatInt(found.Size, 10))
		if image, ok := x.pushable(r.Context(), found); ok && len(image.layers) <= maxParts {
			w.Header().Set(headerDiffIDs, strings.Join(image.layers, " "))
		}
		return
	}
	if !x.admit(w, from, found.ID) {
		return
	}
	defer x.endUpload(from.Addr)
	w.Header().Set(headerSize, strconv.FormatInt(x.archiveSize(r.Context(), found), 10))
	x.log.Info("giving an image to another node", "image", found.ID, "peer", from.Hostname)
	x.finishUpload(from, found.ID, x.save(r.Context(), w, found.ID))
}

// finishUpload records the result of a transfer to another node. After an error it aborts the answer, so that the other
// node notices that it is incomplete.
func (x *Exchange) finishUpload(to Peer, id string, err error) {
	if err != nil {
		x.transfers.WithLabelValues("out", "failed").Inc()
		x.log.Warn("giving an image to another node", "image", id, "peer", to.Hostname, "err", err)
		panic(http.ErrAbortHandler)
	}
	x.transfers.WithLabelValues("out", "ok").Inc()
	x.addRecipient(id, to.Addr)
}

// archiveSize returns the approximate size of the image's archive. An engine with containerd's store saves an image for
// all platforms that it has, and reports the size for one of them.
func (x *Exchange) archiveSize(ctx context.Context, found Image) int64 {
	var all int64
	// Older engines have no manifests.
	if i, err := x.cfg.Engine.ImageInspect(ctx, found.ID, client.ImageInspectWithManifests(true)); err == nil {
		for _, m := range i.Manifests {
			all += m.Size.Content
		}
	}
	return max(found.Size, all)
}

// save streams the image from the engine.
func (x *Exchange) save(ctx context.Context, w http.ResponseWriter, id string) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	archive, err := x.cfg.Engine.ImageSave(ctx, []string{id})
	if err != nil {
		return err
	}
	defer archive.Close()
	_, err = io.Copy(deadlineWriter{w, http.NewResponseController(w)}, archive)
	return err
}

// deadlineWriter limits the time for each write, and not for all of them together.
type deadlineWriter struct {
	w http.ResponseWriter
	c *http.ResponseController
}

func (p deadlineWriter) Write(b []byte) (int, error) {
	if err := p.c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	return p.w.Write(b)
}

// startUpload takes a slot for a transfer to a node, if there is one.
func (x *Exchange) startUpload(node netip.Addr) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.uploadsTo[node] >= maxPerNode {
		return false
	}
	select {
	case x.uploads <- struct{}{}:
		x.uploadsTo[node]++
		return true
	default:
		return false
	}
}

func (x *Exchange) endUpload(node netip.Addr) {
	x.mu.Lock()
	defer x.mu.Unlock()
	<-x.uploads
	x.uploadsTo[node]--
	if x.uploadsTo[node] == 0 {
		delete(x.uploadsTo, node)
	}
}

// addRecipient remembers that a node has the image now.
func (x *Exchange) addRecipient(id string, node netip.Addr) {
	x.mu.Lock()
	defer x.mu.Unlock()
	list := slices.DeleteFunc(x.recipients[id], func(a netip.Addr) bool { return a == node })
	if _, known := x.recipients[id]; !known && len(x.recipients) >= maxRecipientImages {
		clear(x.recipients) // this only costs other nodes some requests
	}
	x.recipients[id] = append(list[max(0, len(list)+1-maxRecipients):], node)
}

// others returns the nodes that have got the image from here, except the calling one.
func (x *Exchange) others(id string, but netip.Addr) []netip.Addr {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(x.recipients[id]), func(a netip.Addr) bool { return a == but })
}
