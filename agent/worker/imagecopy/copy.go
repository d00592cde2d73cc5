package imagecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// requestTimeout bounds a small request to another node.
	requestTimeout = 5 * time.Second
	// maxWorkers bounds how many workers are asked for an image.
	maxWorkers = 64
	// maxRequests is how many requests are made at a time.
	maxRequests = 16
	// returnTime is how long a node waits for a source after an interruption: it may be restarting.
	returnTime = time.Minute
	// maxTries is how often a source is tried without progress.
	maxTries = 2
	// maxAnswer bounds small answers, in bytes.
	maxAnswer = 64 << 10
)

// sourcesPause is how soon a node tries its sources again.
var sourcesPause = ctxtime.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second, Jitter: 0.5}

// ErrNowhere: none of the nodes that were asked has the image.
var ErrNowhere = errors.New("no other node has it")

func (x *Exchange) request(ctx context.Context, method string, node netip.Addr, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+netip.AddrPortFrom(node, Port).String()+path, nil)
	if err != nil {
		return nil, err
	}
	return x.http.Do(req)
}

// Copy copies the image with an ID from another node to this node's engine, unless the engine has it, and returns the
// engine's ID for it. After that, Lookup finds it by the name in the service. Copy calls report with its progress.
// Calls for the same image share one transfer.
func (x *Exchange) Copy(ctx context.Context, id, name string, report func(string)) (own string, err error) {
	if !validID(id) {
		return "", fmt.Errorf("%q is not the full ID of an image", id)
	}
	tooSlow := fmt.Errorf("the copy took more than %v", transferTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, transferTimeout, tooSlow)
	defer cancel()
	turn, err := x.copying.take(ctx, id, report)
	if err != nil {
		return "", err
	}
	defer turn.release()
	found, _, err := Lookup(ctx, x.cfg.Engine, id)
	if err != nil {
		return "", err
	}
	var arrived func(id string)
	own = found.ID
	if own != "" {
		arrived = x.naming(ctx, own)
	} else {
		arrived = x.Fetching(ctx, name)
		if own, err = x.copy(ctx, id, turn.reporting(report)); err != nil {
			x.transfers.WithLabelValues("in", "failed").Inc()
			return "", err
		}
		x.transfers.WithLabelValues("in", "ok").Inc()
	}
	if err := Tag(ctx, x.cfg.Engine, own, name, id); err != nil {
		x.log.Warn("name an image that was copied", "image", name, "err", err)
	}
	arrived(own)
	return own, nil
}

// copy tries the sources in turn. It waits while all are busy, and for a while if they are gone after an interruption.
// The swarm's backups are the last resort.
func (x *Exchange) copy(ctx context.Context, id string, report func(string)) (own string, err error) {
	select {
	case x.downloads <- struct{}{}:
		defer func() { <-x.downloads }()
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
	tries := map[netip.Addr]int{}
	var last error
	var interrupted time.Time
	for round := 0; ; round++ {
		sources := x.sources(ctx, id)
		busy := false
		for i := 0; i < len(sources); i++ {
			from := sources[i]
			if tries[from.addr] >= maxTries {
				continue
			}
			own, err := x.copyFrom(ctx, from, id, report)
			var wait *busyError
			var ownFault *engineError
			var partial *interruptedError
			switch {
			case err == nil:
				return own, nil
			case ctx.Err() != nil:
				return "", context.Cause(ctx)
			case errors.As(err, &ownFault): // it would fail with every source
				return "", err
			case errors.As(err, &wait):
				busy = true
				sources = x.withHolders(sources, wait.others)
				continue
			case errors.As(err, &partial):
				interrupted = time.Now()
			default:
				tries[from.addr]++
			}
			last = err
			x.log.Warn("copying an image from another node", "image", id, "addr", from.addr, "err", err)
		}
		switch {
		case busy:
			report("waiting for a node that has the image and is not busy giving it to others")
		case len(sources) == 0 && time.Since(interrupted) < returnTime:
			report("waiting for a node that has the image, to resume the copy")
		case !slices.ContainsFunc(sources, func(h holder) bool { return tries[h.addr] < maxTries }):
			return x.lastResort(ctx, id, cmp.Or(last, ErrNowhere), report)
		}
		if err := ctxtime.Sleep(ctx, sourcesPause.Pause(round)); err != nil {
			return "", err
		}
	}
}

// withHolders adds others to the sources. They are the nodes that a busy source has named as already having the image.
func (x *Exchange) withHolders(sources []holder, others []netip.Addr) []holder {
	for _, a := range others {
		listed := slices.ContainsFunc(sources, func(h holder) bool { return h.addr == a })
		if _, known := x.peer(a); known && !listed {
			sources = append(sources, x.holderAt(a))
		}
	}
	return sources
}

func (x *Exchange) holderAt(addr netip.Addr) holder {
	p, _ := x.peer(addr)
	return holder{addr: addr, name: cmp.Or(p.Hostname, addr.String())}
}

// sources returns the nodes that have an image: managers, or some workers if no manager has it. If no node has all of
// it, it returns those that have a part, so that the transfer fails with that cause.
func (x *Exchange) sources(ctx context.Context, id string) (incomplete []holder) {
	var managers, others []netip.Addr
	for _, p := range x.cfg.Peers() {
		if p.Manager {
			managers = append(managers, p.Addr)
		} else {
			others = append(others, p.Addr)
		}
	}
	for _, group := range [][]netip.Addr{managers, others} {
		rand.Shuffle(len(group), func(i, j int) { group[i], group[j] = group[j], group[i] })
		whole, partial := x.askHolders(ctx, group[:min(len(group), max(maxWorkers, len(managers)))], id)
		if len(whole) > 0 {
			return whole
		}
		incomplete = append(incomplete, partial...)
	}
	return incomplete
}

// holders returns those of the nodes that have an image, beginning with the ones that serve single layers.
func (x *Exchange) holders(ctx context.Context, nodes []netip.Addr, id string) []holder {
	whole, _ := x.askHolders(ctx, nodes, id)
	return whole
}

// askHolders is holders, and also returns the nodes that have only a part of the image.
func (x *Exchange) askHolders(ctx context.Context, nodes []netip.Addr, id string) (whole, incomplete []holder) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	answers := make([]*http.Response, len(nodes)) // nil if the node lacks the image
	each(len(nodes), func(i int) {
		resp, err := x.request(ctx, http.MethodHead, nodes[i], pathImages+id)
		if err != nil {
			return
		}
		resp.Body.Close()
		if resp.StatusCode == http.StatusOK || resp.StatusCode == statusIncomplete {
			answers[i] = resp
		}
	})
	for i, a := range nodes {
		if answers[i] == nil {
			continue
		}
		h := x.holderAt(a)
		h.diffIDs = strings.Fields(answers[i].Header.Get(headerDiffIDs))
		h.incomplete = answers[i].StatusCode == statusIncomplete
		if h.incomplete {
			incomplete = append(incomplete, h)
		} else {
			whole = append(whole, h)
		}
	}
	return whole, incomplete
}

// each calls do n times, several at a time, and waits for all calls.
func each(n int, do func(i int)) {
	var g errgroup.Group
	g.SetLimit(maxRequests)
	for i := range n {
		g.Go(func() error { do(i); return nil })
	}
	_ = g.Wait()
}

// sizeOf returns the size of an image in the source's answer.
func sizeOf(h http.Header) (int64, error) {
	size, err := strconv.ParseInt(h.Get(headerSize), 10, 64)
	if err != nil || size < 0 || size > maxSize {
		return 0, fmt.Errorf("the image would have %q bytes", h.Get(headerSize))
	}
	return size, nil
}
