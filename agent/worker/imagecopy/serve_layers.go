package imagecopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"
)

const (
	pathContents = "/v1/contents/"
	pathLayers   = "/v1/layers/"
	// headerDiffIDs, in the answer to HEAD, lists the image's layers if the node can serve it faster without the lowest
	// ones. The caller then says in paramOmit how many of those it has.
	headerDiffIDs = "Image-Diff-Ids"
	paramOmit     = "omit"

	// zstdWindow is the memory that each side of a transfer needs for its compression.
	zstdWindow = 1 << 20
)

// part is the rest of a layer, from an offset on.
type part struct {
	layer
	offset int64
}

// String returns the part as it is in a request.
func (p part) String() string { return fmt.Sprintf("%s@%d", p.digest, p.offset) }

// parseParts finds the parts of a request among the layers of an image. Knowing a layer's digest is therefore not
// enough to get it: the caller must know the image's ID.
func parseParts(texts []string, layers []layer) (parts []part, err error) {
	for _, text := range texts {
		digest, number, _ := strings.Cut(text, "@")
		i := slices.IndexFunc(layers, func(l layer) bool { return l.digest == digest })
		offset, err := strconv.ParseInt(number, 10, 64)
		if i < 0 || err != nil {
			return nil, fmt.Errorf("the image has no layer %.100q", text)
		}
		if offset < 0 || offset > layers[i].size {
			return nil, fmt.Errorf("the layer %s has no byte %d", digest, offset)
		}
		parts = append(parts, part{layers[i], offset})
	}
	return parts, nil
}

// omittedIn returns how many of the lowest layers the caller declines.
func omittedIn(r *http.Request) int {
	count, _ := strconv.Atoi(r.FormValue(paramOmit)) // none by default
	return max(0, count)
}

// serveContents describes an image to a node that knows its ID. The header is sent at once, because the engine may have
// to save the image first.
func (x *Exchange) serveContents(w http.ResponseWriter, r *http.Request) {
	from, found, ok := x.requested(w, r, http.StatusGone)
	if !ok || !x.admit(w, from, found.ID) {
		return
	}
	defer x.endUpload(from.Addr)
	w.Header().Set("Content-Type", "application/json")
	_ = http.NewResponseController(w).Flush()
	ctx, cancel := context.WithTimeout(r.Context(), firstTimeout)
	defer cancel()
	var answer contents
	if image, err := x.open(ctx, found, omittedIn(r)); err != nil {
		answer.Refusal, answer.Incomplete = err.Error(), errors.Is(err, errIncomplete)
	} else {
		answer = image.contents()
		image.close()
	}
	_ = json.NewEncoder(deadlineWriter{w, http.NewResponseController(w)}).Encode(answer)
}

// serveLayers sends parts of an image's layers to a node that knows its ID, one after another in a zstd stream.
func (x *Exchange) serveLayers(w http.ResponseWriter, r *http.Request) {
	from, found, ok := x.requested(w, r, http.StatusGone)
	if !ok || !x.admit(w, from, found.ID) {
		return
	}
	defer x.endUpload(from.Addr)
	_ = http.NewResponseController(w).Flush()
	wanted := r.URL.Query()["layer"]
	x.log.Info("giving layers of an image to another node", "image", found.ID, "peer", from.Hostname,
		"layers", len(wanted))
	err := x.writeLayers(r.Context(), deadlineWriter{w, http.NewResponseController(w)}, found, omittedIn(r), wanted)
	x.finishUpload(from, found.ID, err)
}

func (x *Exchange) writeLayers(ctx context.Context, w io.Writer, found Image, omitted int, wanted []string) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	image, err := x.open(ctx, found, omitted)
	if err != nil {
		return err
	}
	defer image.close()
	return image.writeParts(ctx, w, wanted)
}

// writeParts writes the parts that a request names, in one zstd stream.
func (image *opened) writeParts(ctx context.Context, w io.Writer, wanted []string) error {
	parts, err := parseParts(wanted, image.layers())
	if err != nil {
		return err
	}
	out, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(zstdWindow),
		zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
	if err != nil {
		return err
	}
	for _, p := range parts {
		// Without its ReadFrom, which would end the stream after one layer.
		if err := image.write(ctx, struct{ io.Writer }{out}, p.layer, p.offset); err != nil {
			return err
		}
	}
	return out.Close()
}
