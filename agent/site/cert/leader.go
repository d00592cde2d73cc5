package cert

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/site/dnszone"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/internal/textfile"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	// maxOrders is how many hosts the leader talks to the CA about at once.
	maxOrders = 8
	// maxOps limits a batch: with the longest chains it stays below state.MaxBatch.
	maxOps = 24
	// keepUnused is how long the certificate of an ACME server outlives its last site.
	keepUnused = 30 * day
	// keepAttempts is how long an open order outlives its last site, and how long a failure is kept after its pause has
	// ended. It is the period of Let's Encrypt's limit.
	keepAttempts = time.Hour
	// maxRest is the longest time between two calls of look: timers stand still while a machine is suspended.
	maxRest = 10 * time.Minute
	// minRest is the shortest such time, so that one call handles many changes of a busy store.
	minRest = 20 * time.Millisecond
	// storePause follows a change that could not be stored.
	storePause = time.Second
)

// LeaderConfig is what a Leader needs.
type LeaderConfig struct {
	Store   *state.Store
	Propose state.Propose
	// Dial connects to the CA, and to the addresses of names that wait for a certificate.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// DialDNS connects to name servers. If it is nil, the leader looks no names up.
	DialDNS func(ctx context.Context, network, addr string) (net.Conn, error)
	// Loopback: the swarm has only loopback addresses, as a lab has. It asks no CA but one that an admin has named.
	Loopback bool
	Logger   *slog.Logger
}

// A Leader keeps the certificates of all sites while its manager leads. It is the handler of rpc.PathSiteKeys.
type Leader struct {
	LeaderConfig
	feed
	// registering lets one order at a time create or change the account.
	registering sync.Mutex
	resolver    dnszone.Resolver
	// These are watchPeriod and propagationTime, except in tests.
	watchEvery, propagation time.Duration
}

// NewLeader returns a Leader that does nothing until Run.
func NewLeader(c LeaderConfig) *Leader {
	return &Leader{
		LeaderConfig: c,
		changed:      make(chan struct{}),
		resolver:     dnszone.Resolver{Dial: c.DialDNS},
		watchEvery:   watchPeriod,
		propagation:  propagationTime,
	}
}

// Run is one term of the leader. It returns nil when ctx ends; a CA that fails is no error.
func (l *Leader) Run(ctx context.Context) error {
	defer l.publish(nil)
	wake := make(chan struct{}, 1)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return l.Store.Follow(ctx, func(state.View) { wakeup.Send(wake) }, func(commits []state.Commit) {
			for _, c := range commits {
				if slices.ContainsFunc(c.Changes, matters) {
					wakeup.Send(wake)
				}
			}
		})
	})
	g.Go(func() error { l.watch(ctx); return nil })
	t := &term{
		Leader:   l,
		busy:     map[string]context.CancelFunc{},
		cleaning: map[string]bool{},
		done:     make(chan string, maxOrders),
		turns:    turns{taken: make(chan struct{}, maxOrders), freed: wake},
	}
	for ctxtime.Sleep(ctx, minRest) == nil {
		select {
		case <-time.After(time.Until(t.look(ctx))):
		case <-wake:
		case <-ctx.Done():
		case host := <-t.done:
			t.busy[host]()
			delete(t.busy, host)
			delete(t.cleaning, host)
		}
	}
	t.orders.Wait()
	return g.Wait()
}

// matters reports whether a change can concern certificates, or who holds them.
func matters(c state.Change) bool {
	if old, ok := c.Old.(*state.Node); ok {
		is, _ := c.New.(*state.Node)
		return is == nil || !servesAlike(old, is)
	}
	return slices.ContainsFunc([]state.Object{c.Old, c.New}, func(o state.Object) bool {
		switch o := o.(type) {
		case *state.Service:
			secrets := pointer.Value(o.Spec.TaskTemplate.ContainerSpec).Secrets
			return o.Spec.Labels[state.LabelWeb] != "" || len(secrets) > 0
		case *state.Certificate, *state.Cluster, *state.Secret, *state.Node:
			return true
		}
		return false
	})
}

// servesAlike reports whether two versions of a node agree in all that certificates depend on.
func servesAlike(a, b *state.Node) bool {
	return a.HoldsKeys() == b.HoldsKeys() && a.Answers() == b.Answers() && maps.Equal(a.PortErrors, b.PortErrors)
}

// term is the state of one term of leadership. Only the goroutine of Run uses it.
type term struct {
	*Leader
	settings settings
	zones    zones
	turns    turns
	// busy holds the keys of the certificates for which a goroutine is working, with the function that cancels it. The
	// goroutine sends its key to done when it ends.
	busy map[string]context.CancelFunc
	// cleaning marks the busy hosts whose goroutine only removes a TXT record, which needs no site.
	cleaning map[string]bool
	done     chan string
	orders   sync.WaitGroup
}

// turns is a semaphore that lets maxOrders goroutines work at once. yield wakes Run through freed.
type turns struct{ taken, freed chan struct{} }

func (t turns) tryTake() bool {
	select {
	case t.taken <- struct{}{}:
		return true
	default:
		return false
	}
}

func (t turns) take() { t.taken <- struct{}{} }

func (t turns) yield() {
	<-t.taken
	wakeup.Send(t.freed)
}

// settings are all that decides whether an order can succeed, apart from DNS and the CA itself.
type settings struct {
	state.ACMESettings
	bindingKey string
	// private: the CA is the default one, and cannot reach the swarm.
	private bool
	// dns is a digest of the DNS credential; "" without one.
	dns string
	// digest is a digest of all settings, to notice changes. It begins with ca, the digest of the CA's directory URL.
	digest, ca string
}

func settingsOf(v state.View, loopback bool) (s settings) {
	labels := v.Cluster().Spec.Labels
	s.ACMESettings, _ = state.ParseACMESettings(labels) // wrong ones fail at the CA
	s.private = loopback && labels[state.LabelACMEDirectory] == ""
	secretID := ""
	if secret := v.SecretByName(s.BindingSecret); secret != nil {
		key, _ := textfile.Decode(secret.Spec.Data) // what is no text is refused as a key
		s.bindingKey = strings.TrimSpace(string(key))
		secretID = secret.ID
	}
	sum := func(values ...any) string { return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendln(nil, values...))) }
	ports := v.WebSettings()
	s.ca = sum(s.Directory)
	s.digest = s.ca + sum(s.ACMESettings, s.private, secretID, ports.HTTPPort, ports.HTTPSPort)
	if provider := v.DNSProvider(); provider.Secret != "" {
		s.dns = sum(provider, cmp.Or(v.SecretByName(provider.Secret), &state.Secret{}).ID)
		s.digest += s.dns
	}
	return s
}

// hostsOf returns the hosts with HTTPS, each with one of its sites: one with its own certificate, if there is any.
func hostsOf(v state.View) map[string]sitespec.Site {
	hosts := map[string]sitespec.Site{}
	for _, service := range v.Services() {
		for _, site := range service.Sites() {
			if !site.HTTP && hosts[site.Host].Cert == "" {
				hosts[site.Host] = site
			}
		}
	}
	return hosts
}

// addTaskHosts adds the domains for which tasks get certificates, under the keys of those certificates.
func addTaskHosts(v state.View, hosts map[string]sitespec.Site) {
	const forTasks = true
	for domain := range v.CertificateUsers() {
		hosts[state.CertificateKey(domain, forTasks)] = sitespec.Site{Host: domain}
	}
}

// look is one pass over all hosts. It publishes the certificates to the nodes, decides each host's next step, and
// stores the changes or starts an attempt. It returns when the next pass is due if nothing changes.
func (t *term) look(ctx context.Context) (next time.Time) {
	v, now := t.Store.View(), time.Now()
	hosts := hostsOf(v)
	addWildcardsInUse(v, hosts, now)
	addTaskHosts(v, hosts)
	t.publish(offerOf(v, hosts))
	settings := settingsOf(v, t.Loopback)
	closed := PortsClosed(v)
	for host, cancel := range t.busy {
		site, ok := hosts[host]
		wantsOrder := ok && site.Cert == ""
		isNeeded := wantsOrder || t.cleaning[host]
		if !isNeeded || settings.digest != t.settings.digest {
			cancel()
		}
	}
	if settings.dns != t.settings.dns {
		t.zones.Provider, t.zones.err = dnszone.Open(v)
		if t.zones.Provider != nil {
			t.zones.Dial = t.Dial
		}
	}
	t.settings = settings
	for _, c := range v.Certificates() {
		if _, ok := hosts[c.Key()]; !ok {
			hosts[c.Key()] = sitespec.Site{} // it has no site any more
		}
	}
	next = now.Add(maxRest)
	nodes := nodesByAddr(v)
	var ops []state.Op
	for _, key := range slices.Sorted(maps.Keys(hosts)) {
		host, forTasks := state.ParseCertificateKey(key)
		if t.busy[key] != nil || t.busy[state.CertificateKey(host, !forTasks)] != nil {
			continue
		}
		s := step{
			view: v, settings: t.settings, now: now, closed: closed, nodes: nodes, host: host, forTasks: forTasks,
			site: hosts[key], wildcard: hosts[wildcardOf(v, host)],
		}.decide()
		switch {
		case s.op != nil:
			ops = append(ops, *s.op)
		case s.ask && t.turns.tryTake():
			t.start(ctx, key, (*attempt).run)
		case s.clean && t.turns.tryTake():
			t.start(ctx, key, (*attempt).removeRecord)
			t.cleaning[key] = true
		case !s.at.IsZero() && s.at.Before(next):
			next = s.at
		}
		changesCluster := s.op != nil && s.op.Object.Kind() == state.KindCluster
		if len(ops) == maxOps || changesCluster {
			break // the commit leads to the next look
		}
	}
	if len(ops) == 0 {
		return next
	}
	_, err := t.Propose(ctx, state.Batch{Ops: ops, Time: now})
	if err != nil && ctx.Err() == nil && !errors.Is(err, state.ErrSequence) {
		t.Logger.Warn("store certificates", "err", err)
	}
	return now.Add(storePause)
}

// start runs work for a certificate in a goroutine, in a turn that the caller has taken.
func (t *term) start(term context.Context, key string, work func(*attempt, context.Context) error) {
	ctx, cancel := context.WithCancel(term)
	t.busy[key] = cancel
	host, forTasks := state.ParseCertificateKey(key)
	a := &attempt{
		Leader: t.Leader, settings: t.settings, zones: t.zones, turns: t.turns, host: host, forTasks: forTasks,
	}
	t.orders.Go(func() {
		if err := work(a, ctx); err != nil && ctx.Err() == nil {
			t.Logger.Warn("store a certificate", "host", host, "err", err)
			_ = ctxtime.Sleep(ctx, outageBackoff.First) // no pause could be stored, so wait here
		}
		t.turns.yield()
		select {
		case t.done <- key:
		case <-term.Done():
		}
	})
}

// object is a pointer to a stored object.
type object interface {
	comparable
	state.Object
}

// update stores a change of the object that get returns.
func update[T object](ctx context.Context, l *Leader, get func(state.View) T, change func(T) error) error {
	return state.Transact(ctx, l.Store, l.Propose, func(v state.View) (state.Batch, error) {
		var none T
		old := get(v)
		if old == none {
			return state.Batch{}, state.ErrNotFound
		}

		o := old.CloneObject().(T)
		if err := change(o); err != nil {
			return state.Batch{}, err
		}
		return state.UpdateBatch(o, time.Now()), nil
	})
}
