package imagecopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"

	"github.com/docker/go-units"
	"github.com/klauspost/compress/zstd"

	"github.com/meshswarm/meshswarm/internal/jsonbody"
)

// maxParts is how many layers one request asks for: its header has a limit.
const maxParts = 128

// refusalError is a source's reason for sending no single layers.
type refusalError struct{ reason string }

func (e *refusalError) Error() string {
	return fmt.Sprintf("it sends no single layers: %.300s", e.reason)
}

// interruptedError is the end of a transfer that has brought a part of the layers. The next one goes on from there.
type interruptedError struct{ err error }

func (e *interruptedError) Error() string { return e.err.Error() }
func (e *interruptedError) Unwrap() error { return e.err }

// errStale means that a resumed layer had the wrong hash. The part from the earlier transfer may be to blame, so the
// layer was deleted, and the transfer starts it again.
var errStale = errors.New("a resumed layer was wrong")

// copyLayers copies the layers of an image that this node lacks, and returns the image's ID in this node's engine.
func (x *Exchange) copyLayers(ctx context.Context, from holder, id string, report func(string)) (string, error) {
	var o *outline
	var declined int // how many of the lowest layers o may lack
	for mayOmit := true; ; {
		have, err := x.inventory(ctx)
		if err != nil {
			return "", &engineError{err}
		}
		reusable := have
		if !mayOmit {
			reusable.images = nil
		}
		if omittable := reusable.omittable(from.diffIDs); o == nil || omittable < declined {
			declined = omittable
			if o, err = x.askOutline(ctx, from, id, declined, report); err != nil {
				return "", err
			}
			continue // the engine may have got layers meanwhile
		}
		plan := planLoad(o, reusable)
		claim, ok := x.staging.claims.try(plan.keys()...)
		if !ok { // the engine may have those layers when the other transfer has ended
			if err := claim.wait(ctx, report); err != nil {
				return "", err
			}
			continue
		}
		own, err := x.carryOut(ctx, from, plan, have, claim.reporting(report))
		claim.release()
		_, refused := errors.AsType[*engineError](err)
		switch {
		case errors.Is(err, errStale):
		case refused && plan.omitted > 0 && ctx.Err() == nil:
			x.log.Warn("load the new layers of an image; trying again with all its layers", "image", id, "err", err)
			mayOmit = false
		default:
			return own, err
		}
	}
}

func (x *Exchange) askOutline(
	ctx context.Context, from holder, id string, omitted int, report func(string),
) (*outline, error) {
	var c contents
	waiting := func(*source) { report(from.name + " prepares the image") }
	path := fmt.Sprintf("%s%s?%s=%d", pathContents, id, paramOmit, omitted)
	err := x.download(ctx, from, path, waiting, func(_ context.Context, src *source) error {
		return jsonbody.Decode(src, maxContents, &c)
	})
	if err != nil {
		return nil, err
	}
	if c.Incomplete {
		return nil, errIncomplete
	}
	if c.Refusal != "" {
		return nil, &refusalError{c.Refusal}
	}
	return outlineOf(id, c)
}

// carryOut downloads the layers of a plan, which the caller has claimed, and loads the image into the engine.
func (x *Exchange) carryOut(
	ctx context.Context, from holder, plan loadPlan, have inventory, report func(string),
) (own string, err error) {
	err = x.staging.makeRoom(remaining(x.missingParts(plan.needed)))
	if err == nil {
		if err := x.stageOwn(ctx, have, plan.needed, report); err != nil && ctx.Err() == nil {
			x.log.Warn("read layers that this node has; they are copied instead", "image", plan.id, "err", err)
		}
		err = x.stage(ctx, from, plan, report)
	}
	if _, ours := errors.AsType[*diskError](err); err != nil && !ours {
		return "", err // the next attempt resumes
	}
	defer x.staging.remove(plan.needed...)
	if err != nil {
		return "", err
	}
	report(unpacking(from))
	return x.load(ctx, plan.id, func(w io.Writer) (string, error) {
		return plan.image.config, plan.write(w, &x.staging)
	})
}

// missingParts returns the parts of the layers that have not arrived yet.
func (x *Exchange) missingParts(layers []layer) (parts []part) {
	for _, l := range layers {
		if offset := x.staging.arrived(l); offset < l.size {
			parts = append(parts, part{l, offset})
		}
	}
	return parts
}

func remaining(parts []part) (size int64) {
	for _, p := range parts {
		size += p.size - p.offset
	}
	return size
}

// stage downloads what is missing of a plan's layers, and verifies all of them.
func (x *Exchange) stage(ctx context.Context, from holder, plan loadPlan, report func(string)) error {
	for _, l := range plan.needed {
		if x.staging.arrived(l) < l.size {
			continue
		}
		if err := x.staging.complete(l, l.size, nil); err != nil && !errors.Is(err, errWrongLayer) {
			return err
		}
	}
	parts := x.missingParts(plan.needed)
	size := remaining(parts)
	left := func() int64 { return remaining(x.missingParts(layersOf(parts))) }
	x.log.Info("copying layers of an image from another node", "image", plan.id, "peer", from.name,
		"layers", len(parts), "size", size)
	tell := func(*source) {
		report(fmt.Sprintf("copying %d of the image's %d layers from %s: %d%% of %s", len(parts), len(plan.layers()),
			from.name, min(99, 100*(size-left())/max(size, 1)), units.HumanSize(float64(size))))
	}
	for some := range slices.Chunk(parts, maxParts) {
		query := url.Values{paramOmit: {strconv.Itoa(plan.omitted)}}
		for _, p := range some {
			query.Add("layer", p.String())
		}
		receive := func(_ context.Context, src *source) error { return x.receive(src, some) }
		err := x.download(ctx, from, pathLayers+plan.id+"?"+query.Encode(), tell, receive)
		if err == nil {
			continue
		}
		if !errors.Is(err, errWrongLayer) && left() < size {
			return &interruptedError{err}
		}
		return err
	}
	return nil
}

func layersOf(parts []part) (layers []layer) {
	for _, p := range parts {
		layers = append(layers, p.layer)
	}
	return layers
}

// receive reads the answer to a request for parts.
func (x *Exchange) receive(r io.Reader, parts []part) error {
	in, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8*zstdWindow))
	if err != nil {
		return err
	}
	defer in.Close()
	for _, p := range parts {
		err := x.staging.complete(p.layer, p.offset, in)
		if errors.Is(err, errWrongLayer) && p.offset > 0 {
			return errStale
		}
		if err != nil {
			return err
		}
	}
	return nil
}
