package cert

import (
	"cmp"
	"context"
	"hash/crc64"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	// pollTime is how long the leader keeps a request open while it has no news.
	pollTime = 50 * time.Second
	// maxNews limits the bytes of certificates in one answer. The remaining certificates follow in the next answer.
	maxNews = 256 << 10
	// maxChallenges and maxKeyAuthorization keep the challenges within one answer.
	maxChallenges, maxKeyAuthorization = 512, 256
	// nodePatience is how long a node that counts as up can delay a validation.
	nodePatience = 10 * time.Second
)

// public is the part of the leader's offer that all nodes receive, even those that hold no keys.
type public struct {
	// Holders are the IDs of the nodes that get keys.
	Holders []string `json:"Holders,omitempty"`
	// Challenges has a key authorization for each host that the CA is about to ask for (RFC 8555, 8.1). While a
	// host waits for a certificate, it also has the answer to the leader's own tokens, under ownToken.
	Challenges map[string]string `json:"Challenges,omitempty"`
}

func (p public) equal(q public) bool {
	return slices.Equal(p.Holders, q.Holders) && maps.Equal(p.Challenges, q.Challenges)
}

// pair is a chain and its key, in PEM.
type pair struct {
	Chain []byte `json:"Chain"`
	Key   []byte `json:"Key"`
	// Sum is a checksum of Chain.
	Sum uint64 `json:"Sum"`
}

// inventory is the request to rpc.PathSiteKeys: what a node has.
type inventory struct {
	Public public `json:"Public"`
	// Sums has pair.Sum by host.
	Sums map[string]uint64 `json:"Sums,omitempty"`
}

// news is the leader's answer to an inventory: the changes that bring the node up to date.
type news struct {
	Public public          `json:"Public"`
	Set    map[string]pair `json:"Set,omitempty"`
	Remove []string        `json:"Remove,omitempty"`
}

// offer is what the nodes should have. It never changes.
type offer struct {
	public
	pairs map[string]pair
}

func offerOf(v state.View, hosts map[string]sitespec.Site) *offer {
	o := &offer{public{Challenges: map[string]string{}}, map[string]pair{}}
	for _, n := range v.Nodes() {
		if n.HoldsKeys() {
			o.Holders = append(o.Holders, n.ID)
		}
	}
	all := v.Certificates()
	// The latest changes first: if there are too many challenges, those of idle orders are left out.
	slices.SortStableFunc(all, func(a, b *state.Certificate) int { return cmp.Compare(b.Modified, a.Modified) })
	for _, c := range all {
		if _, used := hosts[c.Key()]; !used {
			continue
		}
		if len(c.Chain) > 0 && !c.ForTasks {
			o.pairs[c.Host] = pair{c.Chain, c.PrivateKey, crc64.Checksum(c.Chain, crc64.MakeTable(crc64.ECMA))}
		}
		isWaiting := c.Order != nil || c.Failure != nil
		if isWaiting {
			o.Challenges[ownToken] = ownAnswer(v)
		}
		if c.Order != nil && c.Order.KeyAuthorization != "" && len(o.Challenges) < maxChallenges {
			o.Challenges[c.Host] = c.Order.KeyAuthorization
		}
	}
	return o
}

// newsFor returns what a node lacks, and whether that is anything.
func (o *offer) newsFor(node string, has inventory) (n news, outdated bool) {
	n = news{Public: o.public, Set: map[string]pair{}}
	var due map[string]pair
	if slices.Contains(o.Holders, node) {
		due = o.pairs
	}
	for host := range has.Sums {
		if _, ok := due[host]; !ok {
			n.Remove = append(n.Remove, host)
		}
	}
	size := 0
	for host, p := range due {
		switch {
		case has.Sums[host] == p.Sum:
		case size < maxNews:
			n.Set[host] = p
			size += len(host) + len(p.Chain) + len(p.Key)
		default:
			// The new list of holders is sent with the last keys. Until then a new holder still passes its streams to
			// other holders.
			n.Public.Holders = has.Public.Holders
		}
	}
	return n, len(n.Set)+len(n.Remove) > 0 || !o.equal(has.Public)
}

// feed passes the leader's offer to the nodes.
type feed struct {
	mu      sync.Mutex
	offer   *offer        // nil while this manager does not lead
	changed chan struct{} // closed and replaced with each offer
	// known has the challenges that each node has confirmed, by its ID.
	known map[string]map[string]string
}

func (f *feed) publish(o *offer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if o == nil || f.offer == nil {
		f.known = map[string]map[string]string{}
	}
	close(f.changed)
	f.offer, f.changed = o, make(chan struct{})
}

// confirm records those of a node's challenges that are current, and returns the offer.
func (f *feed) confirm(node string, challenges map[string]string) (*offer, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.offer != nil {
		maps.DeleteFunc(challenges, func(host, answer string) bool { return f.offer.Challenges[host] != answer })
		f.known[node] = challenges
		if len(challenges) == 0 {
			delete(f.known, node)
		}
	}
	return f.offer, f.changed
}

// ServeHTTP answers rpc.PathSiteKeys when the caller is out of date, or after pollTime.
func (f *feed) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var has inventory
	if err := rpc.ReadJSON(r, &has); err != nil {
		rpc.WriteError(w, err)
		return
	}
	peer, _ := rpc.PeerFrom(r.Context())
	timeout := time.After(pollTime)
	for late := false; ; {
		o, changed := f.confirm(peer.NodeID, maps.Clone(has.Public.Challenges))
		if o == nil {
			rpc.WriteError(w, rpc.NotLeader(""))
			return
		}
		if n, outdated := o.newsFor(peer.NodeID, has); outdated || late {
			rpc.WriteJSON(w, n)
			return
		}
		select {
		case <-changed:
		case <-timeout:
			late = true
		case <-r.Context().Done():
			return
		}
	}
}

// awaitNodes waits until all nodes that are up have confirmed a challenge, for nodePatience at most.
func (f *feed) awaitNodes(ctx context.Context, store *state.Store, host, answer string) error {
	lags := func(n *state.Node) bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return n.Answers() && f.known[n.ID][host] != answer
	}
	end := time.Now().Add(nodePatience)
	for time.Now().Before(end) && slices.ContainsFunc(store.View().Nodes(), lags) {
		if err := ctxtime.Sleep(ctx, minRest); err != nil {
			return err
		}
	}
	return nil
}
