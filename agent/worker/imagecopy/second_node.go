package imagecopy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	pathKeep = "/v1/keep"
	// kept is the answer of a node that has the image now. Any other text is the error.
	kept = "kept"

	// recheck is how long an image counts as safe without another check, unless the set of nodes changes.
	recheck = 5 * time.Minute
	// lonePatience is how long the first transfer to a second node may take before the image is reported as lone.
	lonePatience = time.Minute
	// maxKeepers is how many nodes are asked in one round to keep an image.
	maxKeepers = 3
)

// Lone is an image that one node has, and no registry.
type Lone struct {
	// Name is the image's name in services, and NodeID the node that has it.
	Name, NodeID string
	// Err is why no second node has it; "" while it is being copied.
	Err string
	// Reasons has the private parts of Err.
	Reasons reason.Table

	since time.Time
}

// SecondNodes keeps the images of services on two nodes if no registry has them, or if the registry needs a login.
// Each manager runs one. All managers choose the same nodes, so it does not matter which of them asks first.
type SecondNodes struct {
	Exchange *Exchange
	// Self is this node's ID.
	Self string
	// HidesOrigin reports whether the engine lists a registry's digest for all images. Then Pullable is asked whether a
	// registry has one.
	HidesOrigin func(ctx context.Context) bool
	Pullable    func(ctx context.Context, name string) bool
	// NeedsLogin, if set, reports whether an image can only be pulled with a login, which may expire.
	NeedsLogin func(name string) bool

	peers []Peer
	due   map[string]time.Time // when a name is checked again

	mu   sync.Mutex
	lone map[string]Lone
}

// Lone returns the images that lack their second node, by name. It may be called during Check.
func (s *SecondNodes) Lone(now time.Time) []Lone {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := slices.SortedFunc(maps.Values(s.lone), func(a, b Lone) int { return cmp.Compare(a.Name, b.Name) })
	return slices.DeleteFunc(all, func(l Lone) bool { return l.Err == "" && now.Sub(l.since) < lonePatience })
}

// Check makes one round over the images of all services. A new name waits for the next round, because its tasks may be
// copying the image right now.
func (s *SecondNodes) Check(ctx context.Context, names []string, now time.Time) {
	peers := slices.SortedFunc(slices.Values(s.Exchange.cfg.Peers()), keeperOrder)
	peersChanged := !slices.Equal(peers, s.peers)
	due := make(map[string]time.Time, len(names))
	s.mu.Lock()
	maps.DeleteFunc(s.lone, func(name string, _ Lone) bool { return len(peers) == 0 || !slices.Contains(names, name) })
	s.mu.Unlock()
	for _, name := range names {
		at, known := s.due[name]
		isDue := peersChanged || !at.After(now)
		if known && isDue && len(peers) > 0 {
			at = now
			if s.ensure(ctx, name, peers, now) {
				at = now.Add(recheck)
				s.setLone(name, nil)
			}
		}
		due[name] = at
	}
	s.peers, s.due = peers, due
}

// keeperOrder puts managers first: they know all images anyway.
func keeperOrder(a, b Peer) int {
	switch {
	case a.Manager == b.Manager:
		return cmp.Compare(a.ID, b.ID)
	case a.Manager:
		return -1
	}
	return 1
}

// ensure gives an image a second node if it needs one. It reports whether nothing is left to do: the image is on two
// nodes, in a public registry, or on no node at all.
func (s *SecondNodes) ensure(ctx context.Context, name string, peers []Peer, now time.Time) bool {
	x := s.Exchange
	found, use, err := Lookup(ctx, x.cfg.Engine, name)
	var holders []string
	switch {
	case err != nil:
		return false // this node's engine is away, which is reported by itself
	case use != "":
		holders = []string{s.Self}
	default:
		found = Image{ID: DigestOf(name), Local: true} // workers may have it by this ID
		if offered, err := x.findOnce(ctx, name); err == nil {
			found = offered.Image
		}
	}
	private := s.NeedsLogin != nil && s.NeedsLogin(name)
	seemsPublic := !found.Local && !private
	if found.ID == "" {
		return true
	}
	if seemsPublic && !s.HidesOrigin(ctx) {
		return true
	}
	for group := range slices.Chunk(peers[:min(len(peers), maxWorkers)], maxRequests) {
		if len(holders) < 2 {
			holders = append(holders, x.holderIDs(ctx, group, found.ID)...)
		}
	}
	if len(holders) > 1 && holders[0] == s.Self && x.isIncomplete(ctx, found.ID) {
		holders = holders[1:] // alone, it stays in the list, so that the failing copy is reported
	}
	if len(holders) == 0 && private {
		s.setLone(name, nil)
		return false // the leader is still pulling it
	}
	if len(holders) != 1 {
		return true
	}
	if seemsPublic && s.Pullable(ctx, name) {
		return true
	}
	lone := Lone{Name: name, NodeID: holders[0], since: now}
	s.setLone(name, &lone)
	keepers := slices.DeleteFunc(append(slices.Clone(peers), Peer{ID: s.Self, Hostname: "this node", Manager: true}),
		func(p Peer) bool { return p.ID == holders[0] })
	slices.SortFunc(keepers, keeperOrder)
	for _, p := range keepers[:min(len(keepers), maxKeepers)] {
		if p.ID == s.Self {
			err = x.keep(ctx, found.ID, name)
		} else {
			err = x.askToCopy(ctx, p, pathKeep, found.ID, name)
		}
		if err == nil {
			return true
		}
		if lone.Err == "" {
			failure := reason.Sprintf("the copy to %s failed: %v", p.Hostname, err)
			lone.Err, lone.Reasons = failure.String(), reason.TableOf(failure)
		}
	}
	s.setLone(name, &lone)
	return false
}

// setLone records that an image lacks its second node, or with nil that it does not.
func (s *SecondNodes) setLone(name string, l *Lone) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lone == nil {
		s.lone = map[string]Lone{}
	}
	if l == nil {
		delete(s.lone, name)
	} else if _, known := s.lone[name]; !known || l.Err != "" {
		s.lone[name] = *l
	}
}

// holderIDs returns the IDs of those nodes that have an image.
func (x *Exchange) holderIDs(ctx context.Context, nodes []Peer, id string) (ids []string) {
	var addrs []netip.Addr
	for _, p := range nodes {
		addrs = append(addrs, p.Addr)
	}
	has := x.holders(ctx, addrs, id)
	for _, p := range nodes {
		if slices.ContainsFunc(has, func(h holder) bool { return h.addr == p.Addr }) {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

func (x *Exchange) askToCopy(ctx context.Context, p Peer, path, id, name string) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	resp, err := x.request(ctx, http.MethodPost, p.Addr, path+"?"+url.Values{"id": {id}, "name": {name}}.Encode())
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 512))
	switch {
	case err != nil:
		return err
	case string(text) != kept:
		return errors.New(strings.TrimSpace(string(text)))
	}
	return nil
}

// serveCopy copies an image to this node for a manager. The header is sent at once, the result at the end.
func (x *Exchange) serveCopy(fetch func(ctx context.Context, id, name string) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if from, known := x.caller(r); !known || !from.Manager {
			http.Error(w, "only managers may ask a node to keep an image", http.StatusForbidden)
			return
		}
		_ = http.NewResponseController(w).Flush()
		answer := kept
		if err := fetch(r.Context(), r.FormValue("id"), r.FormValue("name")); err != nil {
			answer = err.Error()
		}
		_, _ = io.WriteString(w, answer)
	}
}

// keep copies an image unless this node has it. It copies one at a time, because all managers ask for the same
// images.
func (x *Exchange) keep(ctx context.Context, id, name string) error {
	select {
	case x.keeping <- struct{}{}:
		defer func() { <-x.keeping }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	found, use, err := Lookup(ctx, x.cfg.Engine, name)
	if err != nil {
		return err
	}
	if found.ID == id && x.isIncomplete(ctx, id) {
		return errIncomplete
	}
	if use != "" && DigestOf(name) != "" { // an engine of another kind has it under an ID of its own
		return nil
	}
	_, err = x.Copy(ctx, id, name, func(string) {})
	return err
}
