package dnszone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	tick = 500 * time.Millisecond
	// settle lets the nodes report their ports before a new host gets its first records.
	settle = 2 * time.Second
	// checkEvery is how often the leader looks for changes that others have made.
	checkEvery = 5 * time.Minute
	// firstRetry is the pause after a problem. It doubles up to lastRetry.
	firstRetry, lastRetry = 2 * time.Second, time.Minute
	// keepUnused is how long `status` mentions the records of a host that has lost its site.
	keepUnused = time.Hour
)

// A Keeper keeps the address records of the hosts with the option dns, while its manager leads. Set all fields.
type Keeper struct {
	Store   *state.Store
	Propose state.Propose
	// Verify returns nil if a majority confirms that the manager still leads.
	Verify func(context.Context) error
	// Dial is Provider.Dial.
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	Logger *slog.Logger
}

// Run is one term of the leader. It returns nil when ctx ends; a provider that fails is no error.
func (k Keeper) Run(ctx context.Context) error {
	t := &term{Keeper: k}
	for now := range state.TicksWhile(ctx, k.Store, tick, isInUse) {
		t.look(ctx, now)
	}
	return nil
}

// isInUse reports whether the swarm has a DNS provider, or still has records from one.
func isInUse(v state.View) bool {
	if v.Cluster() == nil {
		return false
	}
	return v.DNSProvider().Secret != "" || v.Cluster().Records != nil
}

// host is a name with the option dns, or one that has lost it.
type host struct {
	state.HostRecords
	name    string
	entries entries
	// since is when the leader first saw the host. aim is currentAim at the last update; "" before the first.
	since time.Time
	aim   string
}

// setProblem gives the host a problem, and a command that helps, or "". Viewers see the whole command.
func (h *host) setProblem(problem reason.Message, command string) {
	h.SetProblem(problem, reason.Public(command))
}

// currentAim returns a fingerprint of the addresses that the host should have. The host needs an update when it
// changes.
func (h *host) currentAim() string {
	want := h.entries.want(h.Addresses)
	problem, _ := h.entries.problem()
	return fmt.Sprint(want, problem, slices.DeleteFunc(slices.Clone(want), func(a netip.Addr) bool {
		return !slices.Contains(h.entries.serving, a)
	}))
}

// term is the state of one term of leadership. Only the goroutine of Run uses it.
type term struct {
	Keeper
	// needs and provider are from the view with this index.
	index      uint64
	needs      map[string]need
	credential string
	provider   *Provider
	unusable   error // why provider is nil

	hosts     map[string]*host
	histories map[need]history
	// check is when all hosts are due, and retry when those with a problem are.
	check, retry time.Time
	pause        time.Duration
}

// look updates the hosts that are due, and stores the outcome.
func (t *term) look(ctx context.Context, now time.Time) {
	v := t.Store.View()
	if !isInUse(v) {
		return
	}
	if v.Index() != t.index {
		t.read(v, now)
	}
	t.observe(v, now)
	checks, retries := !now.Before(t.check), !now.Before(t.retry)
	var due []*host
	for name, h := range t.hosts {
		switch _, used := t.needs[name]; {
		case !used && h.Unused.IsZero() && h.Addresses != nil:
			h.HostRecords = state.HostRecords{Zone: h.Zone, Addresses: h.Addresses, Unused: now.UTC().Round(0)}
			t.Logger.Info("address records are no longer updated", "host", name, "addr", h.Addresses)
		case !used && now.Sub(h.Unused) > keepUnused:
			delete(t.hosts, name)
		case !used, h.Addresses == nil && now.Sub(h.since) < settle:
		case checks, retries && h.Problem != "", !h.Unused.IsZero(), h.aim != h.currentAim():
			due = append(due, h)
		}
	}
	if checks {
		t.check = now.Add(checkEvery)
	}
	troubled := func(h *host) bool { return h.Problem != "" }
	sound := slices.DeleteFunc(slices.Clone(due), troubled)
	t.update(ctx, v, due)
	if slices.ContainsFunc(sound, troubled) { // a new problem must not inherit the pause of a lasting one
		t.pause, retries = 0, true
	}
	if retries && slices.ContainsFunc(due, troubled) {
		t.pause = min(max(2*t.pause, firstRetry), lastRetry)
		t.retry = now.Add(t.pause)
	}
	if ctx.Err() == nil {
		t.store(ctx, now)
	}
}

// read takes the hosts and the credential from a view.
func (t *term) read(v state.View, now time.Time) {
	if t.hosts == nil {
		t.hosts = map[string]*host{}
		for name, r := range v.Cluster().Records {
			t.hosts[name] = &host{HostRecords: r, name: name}
		}
	}
	t.index, t.needs = v.Index(), map[string]need{}
	https := map[string]bool{}
	v.ServedSites(func(_ *state.Service, site sitespec.Site) {
		https[site.Host] = https[site.Host] || !site.HTTP
		if site.DNS {
			t.needs[site.Host] = need{}
		}
	})
	for name := range t.needs {
		t.needs[name] = need{https: https[name], private: sitespec.IsPrivate(name)}
		if t.hosts[name] == nil {
			t.hosts[name] = &host{name: name, since: now}
		}
	}
	_, restored := v.Cluster().Restored()
	secret := cmp.Or(v.SecretByName(v.DNSProvider().Secret), &state.Secret{})
	if credential := fmt.Sprint(v.DNSProvider(), secret.ID, restored); credential != t.credential {
		t.credential = credential
		t.check, t.retry = now, now
		t.pause = 0
		t.provider, t.unusable = Open(v)
		if t.provider != nil {
			t.provider.Dial = t.Dial
		}
	}
}

// observe gives each host its entries.
func (t *term) observe(v state.View, now time.Time) {
	histories, all := map[need]history{}, map[need]entries{}
	for name, d := range t.needs {
		if histories[d] == nil {
			histories[d], all[d] = t.histories[d].observe(v, d, now)
		}
		t.hosts[name].entries = all[d]
	}
	t.histories = histories
}

// update brings hosts up to date, or gives them a problem.
func (t *term) update(ctx context.Context, v state.View, due []*host) {
	_, restored := v.Cluster().Restored()
	zones, before := map[string][]*host{}, map[*host]state.HostRecords{}
	var outage error
	for _, h := range due {
		before[h] = h.HostRecords
		h.HostRecords = state.HostRecords{Zone: h.Zone, Addresses: h.Addresses}
		if before[h].Problem != "" && t.pause > firstRetry { // the name may be in another zone by now
			h.Zone = ""
		}
		switch {
		case restored: // it has the ID of the swarm that made the backup
			h.setProblem(reason.Public("the swarm was restored, and might be a drill"), "meshswarm swarm take-over")
		case t.provider == nil:
			why := cmp.Or(reason.FromError(t.unusable), reason.Public("the swarm has no DNS provider"))
			h.setProblem(why, state.SetDNSProvider)
		case len(ownerName(h.name)) > 253:
			h.setProblem(reason.Public("the name is too long for its owner record: remove the option dns"), "")
		case h.Zone == "" && outage != nil:
			h.fail(outage)
		case h.Zone == "":
			var err error
			if h.Zone, err = t.provider.Zone(ctx, h.name); err != nil {
				h.fail(err)
				if !errors.Is(err, ErrNoZone) {
					outage = err
				}
			}
		}
		if h.Problem == "" {
			zones[h.Zone] = append(zones[h.Zone], h)
		}
	}
	for zone, hosts := range zones {
		t.updateZone(ctx, v.Cluster().ID, plain(zone), hosts)
	}
	for _, h := range due {
		h.aim = h.currentAim()
		if !slices.Equal(h.Addresses, before[h].Addresses) {
			t.Logger.Info("address records have changed", "host", h.name, "addr", h.Addresses)
		}
		if h.Problem != "" && before[h].Problem == "" && ctx.Err() == nil {
			t.Logger.Warn("keep address records", "host", h.name, "err", h.Problem)
		}
	}
}

// fail makes an error the host's problem. Its text stays unmarked, because it may quote the provider.
func (h *host) fail(err error) {
	problem := reason.FromError(errors.New(reason.Clip(err.Error(), 400)))
	if errors.Is(err, ErrNoZone) {
		h.Zone = ""
		problem = reason.Public(ErrNoZone.Error() + ": extend the credential to its zone, or remove the option dns")
	}
	h.setProblem(problem, "")
}

// store writes the hosts' records and problems into the store, if they have changed. After a conflict, the next call
// tries again.
func (t *term) store(ctx context.Context, now time.Time) {
	records := map[string]state.HostRecords{}
	for name, h := range t.hosts {
		records[name] = h.HostRecords
	}
	c := t.Store.View().Cluster()
	if maps.EqualFunc(records, c.Records, sameRecords) {
		return
	}
	c = c.Clone()
	if len(records) == 0 {
		records = nil
	}
	c.Records = records
	op := state.Op{Action: state.Update, Object: c, Expected: c.Modified}
	_, err := t.Propose(ctx, state.Batch{Ops: []state.Op{op}, Time: now})
	if err != nil && ctx.Err() == nil && !errors.Is(err, state.ErrSequence) {
		t.Logger.Warn("store address records", "err", err)
	}
}

func sameRecords(a, b state.HostRecords) bool {
	sameAddresses := a.Zone == b.Zone && slices.Equal(a.Addresses, b.Addresses)
	sameProblem := a.Problem == b.Problem && a.Command == b.Command && a.Reasons == b.Reasons
	return sameAddresses && sameProblem && a.Unused.Equal(b.Unused)
}
