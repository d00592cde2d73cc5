package dnszone

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libdns/libdns"
	"github.com/miekg/dns"

	"github.com/meshswarm/meshswarm/internal/textfile"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// ttl is the lowest that Cloudflare accepts.
	ttl = time.Minute
	// requestTimeout limits each request to a provider.
	requestTimeout = 10 * time.Second
	// maxChanges is how many records one request changes: the limit of Cloudflare's free plan.
	maxChanges = 200
)

var (
	// ErrNoZone is the error for a host outside the credential's zones.
	ErrNoZone = reason.Errorf("the DNS provider has no zone for this name")
	// ErrUnreachable means that Published cannot tell, for example because a firewall blocks port 53.
	ErrUnreachable = errors.New("a name server of the zone does not answer")
	// errRejected means that the provider objects to a record of a change, and might accept the others.
	errRejected = errors.New("rejects the change")
)

// record is a DNS record. Its name is absolute, in lower case and without the last dot.
type record struct {
	name, kind, data string
	ttl              time.Duration
	// id and proxied are Cloudflare's.
	id      string
	proxied bool
}

// backend is a kind of provider. Zones are written like the names of records.
type backend interface {
	zone(ctx context.Context, host string) (string, error)
	// lookup returns at least the CNAME records of names, and those of the types that kindsAt gives for each.
	lookup(ctx context.Context, zone string, names []string, kindsAt func(name string) []string) ([]record, error)
	// alias is Provider.Alias, given the name's zone.
	alias(ctx context.Context, zone, name string) (string, error)
	// change makes up to maxChanges changes, all or none. remove has records from lookup. A record from lookup in add
	// only has its TTL changed.
	change(ctx context.Context, zone string, remove, add []record) error
	// servers returns HOST:PORT of the zone's authoritative servers.
	servers(ctx context.Context, zone string) ([]string, error)
}

// A Provider changes the zones of one credential. It is safe for concurrent use, keeps no connection open, and needs
// no closing. None of its errors has the token or key.
type Provider struct {
	// Dial connects to Cloudflare. Set it before the first use, to a dialer that honors the node's HTTPS_PROXY. Name
	// servers are always dialled directly.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	backend
}

var (
	_ libdns.RecordAppender = (*Provider)(nil)
	_ libdns.RecordDeleter  = (*Provider)(nil)
)

// Open returns the provider of the swarm's credential, or nil if the swarm has none. It does no IO.
func Open(v state.View) (*Provider, error) {
	setting := v.DNSProvider()
	if setting.Secret == "" {
		return nil, nil
	}
	secret := v.SecretByName(setting.Secret)
	if secret == nil {
		return nil, errors.New("the secret of the DNS provider does not exist")
	}
	return New(setting, secret.Spec.Data)
}

// New returns a provider, given the content of its secret. It does no IO.
func New(setting state.DNSProvider, secret []byte) (*Provider, error) {
	secret, err := textfile.Decode(secret)
	if err != nil {
		return nil, fmt.Errorf("secret %s: %w", setting.Secret, err)
	}

	p := &Provider{}
	text := string(bytes.TrimSpace(secret))
	if setting.API != "" {
		p.backend, err = newCloudflare(p, setting.API, text)
	} else {
		p.backend, err = newNameServer(setting.Server, text)
	}
	if err != nil {
		return nil, fmt.Errorf("secret %s: %w", setting.Secret, err)
	}
	return p, nil
}

// Zone returns the zone of a host or wildcard, with a dot at its end. The error may be ErrNoZone.
func (p *Provider) Zone(ctx context.Context, host string) (string, error) {
	zone, err := p.zone(ctx, strings.TrimPrefix(plain(host), "*."))
	if err != nil {
		return "", err
	}
	return zone + ".", nil
}

// Alias returns the target of a name's own CNAME record, or "". A wildcard's does not count. The error is ErrNoZone if
// other servers than the provider's answer for the name.
func (p *Provider) Alias(ctx context.Context, name string) (string, error) {
	zone, err := p.zone(ctx, name)
	if err != nil {
		return "", err
	}
	return p.alias(ctx, zone, name)
}

// aliasIn returns the target of a name's CNAME among records, or "".
func aliasIn(records []record, name string) string {
	if i := slices.IndexFunc(records, record{name: name, kind: "CNAME"}.matches); i >= 0 {
		return plain(records[i].data)
	}
	return ""
}

// AppendRecords implements libdns.RecordAppender, for TXT records with a value. A record that exists already is no
// error. The TTL is at least a minute.
func (p *Provider) AppendRecords(ctx context.Context, zone string, recs []libdns.Record) ([]libdns.Record, error) {
	wanted, found, err := p.find(ctx, zone, recs)
	if err != nil {
		return nil, err
	}
	var add []record
	for _, r := range wanted {
		r.ttl = max(r.ttl, ttl)
		if !slices.ContainsFunc(found, r.matches) {
			add, found = append(add, r), append(found, r)
		}
	}
	return toLibdns(zone, add), p.add(ctx, plain(zone), add)
}

// DeleteRecords implements libdns.RecordDeleter, for the same records. It ignores the TTL.
func (p *Provider) DeleteRecords(ctx context.Context, zone string, recs []libdns.Record) ([]libdns.Record, error) {
	wanted, found, err := p.find(ctx, zone, recs)
	if err != nil {
		return nil, err
	}
	found = slices.DeleteFunc(found, func(r record) bool {
		return !slices.ContainsFunc(wanted, func(w record) bool { return w.matches(r) })
	})
	return toLibdns(zone, found), p.remove(ctx, plain(zone), found)
}

// matches reports whether another record is r. An empty type or value of r stands for all.
func (r record) matches(o record) bool {
	kindMatches := r.kind == "" || r.kind == o.kind
	dataMatches := r.data == "" || r.data == o.data
	return r.name == o.name && kindMatches && dataMatches
}

// find converts recs, and returns them with the TXT records that the zone has at their names. It accepts only TXT
// records with a value: a CNAME can lead a challenge to any name, and a record without a value would also match the
// records of others there.
func (p *Provider) find(ctx context.Context, zone string, recs []libdns.Record) (wanted, found []record, err error) {
	var names []string
	for _, rec := range recs {
		rr := rec.RR()
		r := record{name: plain(libdns.AbsoluteName(rr.Name, zone)), kind: rr.Type, data: rr.Data, ttl: rr.TTL}
		if r.kind != "TXT" || r.data == "" {
			return nil, nil, fmt.Errorf("the record at %s is no TXT record with a value", r.name)
		}
		wanted, names = append(wanted, r), append(names, r.name)
	}
	slices.Sort(names)
	found, err = p.lookup(ctx, plain(zone), slices.Compact(names), onlyTXT)
	return wanted, found, err
}

func onlyTXT(string) []string { return []string{"TXT"} }

func toLibdns(zone string, records []record) (out []libdns.Record) {
	for _, r := range records {
		rr := libdns.RR{Name: libdns.RelativeName(r.name, plain(zone)), Type: r.kind, Data: r.data, TTL: r.ttl}
		if parsed, err := rr.Parse(); err == nil {
			out = append(out, parsed)
		}
	}
	return out
}

func (p *Provider) add(ctx context.Context, zone string, records []record) error {
	for part := range slices.Chunk(records, maxChanges) {
		if err := p.change(ctx, zone, nil, part); err != nil {
			return err
		}
	}
	return nil
}

func (p *Provider) remove(ctx context.Context, zone string, records []record) error {
	for part := range slices.Chunk(records, maxChanges) {
		if err := p.change(ctx, zone, part, nil); err != nil {
			return err
		}
	}
	return nil
}

// Published reports whether all authoritative servers of a zone answer with a TXT value. name is relative to the zone,
// or ends with it. The error is ErrUnreachable if a server gives no answer, while none is known to lack the value.
func (p *Provider) Published(ctx context.Context, zone, name, value string) (bool, error) {
	zone, name = plain(zone), plain(name)
	if !strings.HasSuffix(name, "."+zone) {
		name = libdns.AbsoluteName(name, zone)
	}
	servers, err := p.servers(ctx, zone)
	if err != nil {
		return false, err
	} else if len(servers) == 0 {
		return false, ErrUnreachable
	}
	lacks, errs := make([]bool, len(servers)), make([]error, len(servers))
	direct := Resolver{Dial: new(net.Dialer).DialContext}
	var wg sync.WaitGroup
	for i, server := range servers {
		wg.Go(func() {
			found, err := direct.ask(ctx, "tcp", server, name, dns.TypeTXT)
			if err != nil {
				errs[i] = fmt.Errorf("%w: %s", ErrUnreachable, server)
				return
			}
			lacks[i] = !slices.ContainsFunc(found, record{name: name, kind: "TXT", data: value}.matches)
		})
	}
	wg.Wait()
	if slices.Contains(lacks, true) {
		return false, nil
	}
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		return false, errs[i]
	}
	return true, nil
}

// withPort adds the port of DNS to a server that has none.
func withPort(server string) string {
	if _, _, err := net.SplitHostPort(server); err == nil {
		return server
	}
	return net.JoinHostPort(server, "53")
}
