package cert

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/secrets/sealedfile"
	"github.com/meshswarm/meshswarm/state"
)

// KeysFile is the sealed file in the data directory that has the keyring.
const KeysFile = "site-keys"

// pollPause follows a request that the leader has not answered.
const pollPause = 250 * time.Millisecond

// KeyringConfig is what a Keyring needs. All fields must be set.
type KeyringConfig struct {
	NodeID string
	// Dir is the data directory.
	Dir    string
	Sealer sealedfile.Sealer
	// Call calls the control port of a manager (rpc.Client).
	Call func(ctx context.Context, addr, path string, in, out any) error
	// Nodes returns the nodes of the assignments. Dial connects to a port at a node's mesh address.
	Nodes func() map[string]state.AssignedNode
	Dial  func(ctx context.Context, to netip.AddrPort) (net.Conn, error)
	// Answers reports whether a node has answered in the mesh lately. It stays true while that node is upgraded.
	Answers func(node netip.Addr) bool
	// RelayKeepalives passes a holder's keepalive probes on to a client, until stop is called. It may be nil.
	RelayKeepalives func(holder, client net.Conn) (stop func())
	Logger          *slog.Logger
}

// A Keyring has what one node needs for HTTPS: the challenges, and the keys or the nodes that have them.
type Keyring struct {
	KeyringConfig
	process      [8]byte // random; tells holders which of the node's processes passes a stream
	log          *rpc.LogLimiter
	ring         atomic.Pointer[ring]
	wake, closed chan struct{}
	// answered is the mesh address of the holder that accepted the last passed stream.
	answered atomic.Pointer[netip.Addr]
	// unsaved: the file is out of date, and is written with the leader's next answer. It belongs to Run.
	unsaved bool

	mu     sync.Mutex
	leader string // control address
	// serving: the node has a site with HTTPS. told: SetServing was called.
	serving, told bool
	interrupt     context.CancelFunc // ends the open request
}

// ring is the content of a Keyring. It never changes.
type ring struct {
	Public public
	Pairs  map[string]*loaded
}

// keyFile is what a node keeps on disk.
type keyFile struct {
	Holders []string        `json:"Holders,omitempty"`
	Pairs   map[string]pair `json:"Pairs,omitempty"`
}

// loaded is a chain and key that are parsed only at their first handshake. On a node with many sites, most never have
// one.
type loaded struct {
	pair
	parsed atomic.Pointer[tls.Certificate]
}

// NewKeyring returns a Keyring with what the node had when it ran last.
func NewKeyring(c KeyringConfig) *Keyring {
	k := &Keyring{KeyringConfig: c, wake: make(chan struct{}, 1), closed: make(chan struct{}), interrupt: func() {}}
	k.log = rpc.NewLogLimiter(c.Logger)
	_, _ = rand.Read(k.process[:]) // it has no errors
	saved, err := sealedfile.Load[keyFile](c.Dir, KeysFile, c.Sealer)
	if err != nil {
		c.Logger.Warn("cannot read the keys of sites; the leader sends them again", "err", err)
	}
	k.ring.Store(new(ring).with(news{Public: public{Holders: saved.Holders}, Set: saved.Pairs}))
	return k
}

// SetLeader takes the control address of the leader with which the node has a session, or "".
func (k *Keyring) SetLeader(addr string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.leader = addr
	k.interrupt()
	wakeup.Send(k.wake)
}

// SetServing tells the Keyring whether the node has a site with HTTPS. Call it after the ports are open. Without such a
// site, the node asks the leader for nothing, and forgets its keys.
func (k *Keyring) SetServing(serving bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.serving != serving || !k.told {
		k.serving, k.told = serving, true
		k.interrupt()
		wakeup.Send(k.wake)
	}
}

// Run keeps the Keyring up to date until ctx ends.
func (k *Keyring) Run(ctx context.Context) {
	for ctx.Err() == nil {
		request, cancel := context.WithTimeout(ctx, pollTime+requestTimeout)
		k.mu.Lock()
		leader, serving, told := k.leader, k.serving, k.told
		k.interrupt = cancel
		k.mu.Unlock()
		if serving && leader != "" {
			if err := k.poll(request, leader); err != nil {
				k.Logger.Debug("ask for the keys of sites", "addr", leader, "err", err)
				_ = ctxtime.Sleep(request, pollPause)
			}
			cancel()
			continue
		}
		cancel()
		if told && !serving {
			k.apply(news{Remove: slices.Collect(maps.Keys(k.ring.Load().Pairs))})
		}
		select {
		case <-k.wake:
		case <-ctx.Done():
		}
	}
}

func (k *Keyring) poll(ctx context.Context, leader string) error {
	r := k.ring.Load()
	has := inventory{Public: r.Public, Sums: make(map[string]uint64, len(r.Pairs))}
	for host, p := range r.Pairs {
		has.Sums[host] = p.Sum
	}
	var n news
	if err := k.Call(ctx, leader, rpc.PathSiteKeys, has, &n); err != nil {
		return err
	}
	k.apply(n)
	return nil
}

// with returns the ring that follows from news.
func (r *ring) with(n news) *ring {
	next := &ring{Public: n.Public, Pairs: map[string]*loaded{}}
	maps.Copy(next.Pairs, r.Pairs)
	for _, host := range n.Remove {
		delete(next.Pairs, host)
	}
	for host, p := range n.Set {
		next.Pairs[host] = &loaded{pair: p}
	}
	return next
}

// apply saves news to disk and then puts it into effect, so that the node serves the same certificates after a crash.
func (k *Keyring) apply(n news) {
	old := k.ring.Load()
	r := old.with(n)
	defer k.ring.Store(r)
	if !k.unsaved && len(n.Set)+len(n.Remove) == 0 && slices.Equal(old.Public.Holders, n.Public.Holders) {
		return
	}
	file := keyFile{Holders: n.Public.Holders, Pairs: make(map[string]pair, len(r.Pairs))}
	for host, p := range r.Pairs {
		file.Pairs[host] = p.pair
	}
	if len(r.Pairs) == 0 { // a full disk must not keep the keys that the node has lost
		_ = os.Remove(filepath.Join(k.Dir, KeysFile))
	}
	err := sealedfile.Save(k.Dir, KeysFile, k.Sealer, file)
	k.unsaved = err != nil
	if k.unsaved {
		k.Logger.Warn("keep the keys of sites on disk", "err", err)
	}
}

// holdsKeys reports whether this node answers handshakes itself.
func (k *Keyring) holdsKeys() bool { return slices.Contains(k.ring.Load().Public.Holders, k.NodeID) }

// Available reports whether this node has the keys, or reaches a holder.
func (k *Keyring) Available() bool {
	if k.holdsKeys() {
		return true
	}
	holders, _ := k.holders()
	return len(holders) > 0
}

// Certificate returns a name's own certificate, or else a wildcard's, or nil. It also answers TLS-ALPN-01 (RFC 8737).
func (k *Keyring) Certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	r, host := k.ring.Load(), strings.ToLower(hello.ServerName)
	if slices.Equal(hello.SupportedProtos, []string{acmez.ACMETLS1Protocol}) {
		answer, ok := r.Public.Challenges[host]
		if !ok {
			return nil, fmt.Errorf("no challenge for %q", host)
		}
		return acmez.TLSALPN01ChallengeCert(acme.Challenge{
			Identifier: acme.Identifier{Type: "dns", Value: host}, KeyAuthorization: answer,
		})
	}
	p := r.Pairs[host]
	if first, rest, _ := strings.Cut(host, "."); p == nil && first != "" {
		p = r.Pairs["*."+rest]
	}
	if p == nil {
		return nil, nil
	}
	if cert := p.parsed.Load(); cert != nil {
		return cert, nil
	}
	cert, err := tls.X509KeyPair(p.Chain, p.Key)
	if err != nil {
		return nil, fmt.Errorf("read the certificate of %s: %w", host, err)
	}
	cert.Leaf = nil // a server does not need it, and it is larger than all the rest
	p.parsed.Store(&cert)
	return &cert, nil
}

// Token returns the answer to a token of HTTP-01 (RFC 8555, 8.3). Other tokens belong to the site's tasks.
func (k *Keyring) Token(host, token string) (answer string, ok bool) {
	challenges := k.ring.Load().Public.Challenges
	if answer, ok = challenges[ownToken]; ok && strings.HasPrefix(token, ownToken) {
		return answer, true
	}
	answer = challenges[host]
	if own, _, ok := strings.Cut(answer, "."); !ok || own != token {
		return "", false
	}
	return answer, true
}

// ServesHTTPS reports whether assignments need the port for HTTPS, for a site or for challenges.
func ServesHTTPS(a state.Assignments) bool {
	for _, s := range a.Services {
		if s.Web != nil && slices.Contains(s.Web.Ports(), s.Web.Settings.HTTPSPort) {
			return true
		}
	}
	return false
}
