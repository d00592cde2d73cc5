package cert

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// watchPeriod is how often the leader looks up a name that waits after a failed validation. The lookups start
	// watchGap apart, so that up to 1,000 names fit into the period.
	watchPeriod, watchGap = 20 * time.Second, 20 * time.Millisecond
	// maxLookups is how many lookups of a name the leader remembers, to recognize addresses that rotate.
	maxLookups = 30
	// maxFetches is at how many addresses of a name the leader asks for its token.
	maxFetches, fetchTimeout = 4, 3 * time.Second
	// maxEarly limits how many of a host's pauses may end early until it has its certificate. A mere change of
	// addresses, without a sign of the swarm, ends only the first maxGuesses. So a name that moves between other
	// servers leaves some early attempts for when it reaches the swarm.
	maxEarly, maxGuesses = 8, 4
	// ownToken begins the tokens that the leader fetches. A CA's tokens have no dot.
	ownToken = "meshswarm."
)

// ownAnswer is what the nodes of this swarm, and no other servers, answer to ownToken.
func ownAnswer(v state.View) string {
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte(ownToken+v.Cluster().ID)))
}

// lookup is the result of one lookup of a name: a digest of its addresses, and the number of signs that they lead to
// this swarm (see Leader.lookUp).
type lookup struct {
	addrs string
	signs int
}

// watched reports whether the leader watches the host's name, which it does after a failed validation.
func watched(c *state.Certificate) bool {
	return c.Failure != nil && !c.Failure.Watch.Forgiven.IsZero()
}

// watch ends the pauses of hosts whose names begin to lead to the swarm, until ctx ends.
func (l *Leader) watch(ctx context.Context) {
	var lookups map[string]*[]lookup
	for next := time.Now(); l.DialDNS != nil && ctxtime.Sleep(ctx, time.Until(next)) == nil; {
		next = time.Now().Add(l.watchEvery)
		before := lookups
		lookups = map[string]*[]lookup{}
		var looks sync.WaitGroup
		for _, c := range l.Store.View().Certificates() {
			if !watched(c) || !c.Unused.IsZero() {
				continue
			}
			seen := before[c.Key()]
			if seen == nil {
				seen = new([]lookup)
			}
			lookups[c.Key()] = seen
			if f := c.Failure; f.Watch.Early < maxEarly && time.Until(f.RetryAt) > cachePause {
				looks.Go(func() { l.review(ctx, c, seen) })
				if ctxtime.Sleep(ctx, watchGap) != nil {
					break
				}
			}
		}
		looks.Wait()
	}
}

// review looks up the name of c, appends the result to seen, and stores any change that judge makes.
func (l *Leader) review(ctx context.Context, c *state.Certificate, seen *[]lookup) {
	now, err := l.lookUp(ctx, c.Host)
	if err != nil {
		l.Logger.Debug("look a name up", "host", c.Host, "err", err)
		return
	}
	*seen = append((*seen)[max(0, len(*seen)+1-maxLookups):], now)
	next := c.Clone()
	judge(next, *seen, time.Now())
	if *next.Failure != *c.Failure {
		// If this fails, the next look comes to the same result.
		_, _ = l.Propose(ctx, state.Batch{Ops: []state.Op{*write(next).op}, Time: time.Now()})
	}
}

// judge ends the pause of c early if its name shows more signs of leading to the swarm than before, or has settled on
// new addresses. seen holds the recent lookups, the latest last.
func judge(c *state.Certificate, seen []lookup, now time.Time) {
	w, last := &c.Failure.Watch, seen[len(seen)-1]
	// Addresses have settled if the name had them at the last two looks, and has not left them before.
	same := func(s lookup) bool { return s.addrs == last.addrs }
	since := seen[slices.IndexFunc(seen, same):]
	settled := len(since) > 1 && !slices.ContainsFunc(since, func(s lookup) bool { return !same(s) })
	moved := last.addrs != w.Addrs && last.addrs != ""
	switch {
	case last.signs > w.Signs:
		w.Addrs, w.Signs = last.addrs, last.signs
		retryEarly(c, maxEarly, now)
	case settled && moved && w.Early < maxGuesses:
		w.Addrs, w.Signs = last.addrs, last.signs
		retryEarly(c, maxGuesses, now)
	case len(seen) > 1 && seen[len(seen)-2].signs == last.signs:
		w.Signs = last.signs // so that the return of a lost sign counts
	}
}

// lookUp looks a name up, and counts two kinds of signs: an address belongs to a node that is up, or the swarm answers
// there. Behind a CDN only the second appears. Behind NAT there may be neither, and only the addresses change.
func (l *Leader) lookUp(ctx context.Context, host string) (lookup, error) {
	_, addrs, err := l.resolver.Lookup(ctx, host)
	if err != nil || len(addrs) == 0 {
		return lookup{}, err
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	v := l.Store.View()
	nodes := nodesByAddr(v)
	var signs atomic.Int32
	var fetches sync.WaitGroup
	for i, addr := range addrs {
		if nodes[addr].Answers() {
			signs.Add(1)
		}
		if i < maxFetches && ipaddr.IsPublic(addr) { // the name's owner must not aim the leader at its own network
			fetches.Go(func() {
				if l.fetch(ctx, host, addr) == ownAnswer(v) {
					signs.Add(1)
				}
			})
		}
	}
	fetches.Wait()
	return lookup{fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, addrs))), int(signs.Load())}, nil
}

// fetch asks an address for a new token, as a CA would, and returns the answer. After a redirect it asks the same
// address by HTTPS, and never any other.
func (l *Leader) fetch(ctx context.Context, host string, addr netip.Addr) string {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	t := &http.Transport{
		DialContext: func(_ context.Context, network, to string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(to)
			return l.Dial(ctx, network, net.JoinHostPort(addr.String(), port))
		},
		TLSClientConfig:        &tls.Config{InsecureSkipVerify: true}, // the host has no certificate yet
		TLSHandshakeTimeout:    fetchTimeout,
		DisableKeepAlives:      true,
		MaxResponseHeaderBytes: 64 << 10,
	}
	for _, scheme := range []string{"http://", "https://"} {
		url := scheme + host + "/.well-known/acme-challenge/" + ownToken + rand.Text()
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			break
		}
		r.Header.Set("User-Agent", "meshswarm")
		resp, err := t.RoundTrip(r)
		if err != nil {
			break
		}
		body, _ := io.ReadAll(io.LimitReader(resp.Body, maxKeyAuthorization))
		_ = resp.Body.Close()
		if resp.StatusCode/100 != 3 {
			return strings.TrimSpace(string(body))
		}
	}
	return ""
}

// nodesByAddr indexes the nodes by all their addresses that the swarm knows. If several nodes share an address, it
// prefers a node that is up.
func nodesByAddr(v state.View) map[netip.Addr]*state.Node {
	nodes := map[netip.Addr]*state.Node{}
	for _, n := range v.Nodes() {
		own, _ := netip.ParseAddr(n.Status.Addr)
		labelled, _ := state.ParseWebAddresses(n.Spec.Labels[state.LabelWebAddress])
		for _, addr := range append(labelled, own, n.Mesh.Endpoint.Addr()) {
			if addr.IsValid() && !nodes[addr].Answers() {
				nodes[addr] = n
			}
		}
	}
	return nodes
}
