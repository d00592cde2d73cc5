package dnszone

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/miekg/dns"
	"golang.org/x/sync/errgroup"
)

const (
	// connections is how many a lookup of many names uses at once.
	connections = 8
	// fudge is how far the clocks of the leader and the server may differ, in seconds (RFC 8945).
	fudge = 300
)

var algorithms = []string{dns.HmacSHA1, dns.HmacSHA224, dns.HmacSHA256, dns.HmacSHA384, dns.HmacSHA512}

// nameServer is the primary server of zones. All messages go over TCP, and are signed: the key may select a view.
type nameServer struct {
	addr                   string
	key, algorithm, secret string
}

// newNameServer reads a key as BIND's tsig-keygen or Knot's keymgr -t prints it.
func newNameServer(addr, file string) (*nameServer, error) {
	var words []string
	for line := range strings.Lines(file) {
		line = strings.TrimSpace(line)
		if !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, "//") {
			words = append(words, strings.FieldsFunc(line, func(r rune) bool {
				return unicode.IsSpace(r) || strings.ContainsRune(`{};"`, r)
			})...)
		}
	}
	s := &nameServer{addr: addr}
	fields := map[string]*string{
		"key": &s.key, "algorithm": &s.algorithm, "secret": &s.secret,
		"id:": &s.key, "algorithm:": &s.algorithm, "secret:": &s.secret,
	}
	for i := 0; i+1 < len(words); i++ {
		if field := fields[words[i]]; field != nil && *field != "" {
			return nil, errors.New("it must contain only one TSIG key")
		} else if field != nil {
			i++
			*field = words[i]
		}
	}
	_, named := dns.IsDomainName(s.key)
	if raw, err := base64.StdEncoding.DecodeString(s.secret); err != nil || len(raw) == 0 || !named {
		return nil, errors.New("it must contain a TSIG key, as `tsig-keygen NAME` or `keymgr -t NAME` prints it")
	}
	s.key = dns.CanonicalName(s.key)
	s.algorithm = dns.CanonicalName(s.algorithm)
	if !slices.Contains(algorithms, s.algorithm) {
		return nil, errors.New("the algorithm of its TSIG key is not supported: make one with hmac-sha256")
	}
	return s, nil
}

// exchange sends a message, and returns the answer.
type exchange func(*dns.Msg) (*dns.Msg, error)

// connect calls use with a connection to the server.
func (s *nameServer) connect(ctx context.Context, use func(exchange) error) error {
	conn, err := (&net.Dialer{Timeout: requestTimeout}).DialContext(ctx, "tcp", s.addr)
	if err != nil {
		return fmt.Errorf("reach the name server: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	client := dns.Client{Timeout: requestTimeout, TsigSecret: map[string]string{s.key: s.secret}}
	return use(func(m *dns.Msg) (*dns.Msg, error) {
		m.SetTsig(s.key, s.algorithm, fudge, time.Now().Unix())
		// A dns.Conn would sign its second message as the sequel of the first.
		answer, _, err := client.ExchangeWithConnContext(ctx, m, &dns.Conn{Conn: conn})
		var signature *dns.TSIG
		if answer != nil {
			signature = answer.IsTsig()
		}
		switch {
		case signature != nil && signature.Error == dns.RcodeBadTime, errors.Is(err, dns.ErrTime):
			return nil, fmt.Errorf("the clocks of the leader and of name server %s differ by over 5 minutes", s.addr)
		case signature != nil && signature.Error != 0:
			return nil, fmt.Errorf("name server %s does not accept the key (%s): it needs the same name, algorithm "+
				"and secret, and a rule that lets the key update the zone", s.addr,
				dns.RcodeToString[int(signature.Error)])
		case answer != nil && (answer.Rcode == dns.RcodeNotAuth || answer.Rcode == dns.RcodeRefused):
			return answer, nil
		case err != nil:
			return nil, fmt.Errorf("ask name server %s: %w", s.addr, err)
		case signature == nil:
			return nil, fmt.Errorf("name server %s answers %s without a signature", s.addr, rcode(answer))
		}
		return answer, nil
	})
}

func rcode(m *dns.Msg) string { return dns.RcodeToString[m.Rcode] }

func question(name string, kind uint16) *dns.Msg {
	m := new(dns.Msg).SetQuestion(dns.Fqdn(name), kind)
	m.RecursionDesired = false
	return m
}

// recordsOf returns the records of an answer that belong to name.
func recordsOf(answer *dns.Msg, name string) (found []record) {
	for _, rr := range answer.Answer {
		h := rr.Header()
		r := record{name: plain(h.Name), kind: dns.TypeToString[h.Rrtype], ttl: time.Duration(h.Ttl) * time.Second}
		if txt, ok := rr.(*dns.TXT); ok {
			r.data = strings.Join(txt.Txt, "")
		} else {
			r.data = plain(strings.TrimPrefix(rr.String(), h.String()))
		}
		if r.name == name {
			found = append(found, r)
		}
	}
	return found
}

func (s *nameServer) zone(ctx context.Context, host string) (zone string, err error) {
	err = s.connect(ctx, func(ask exchange) error {
		for name := host; name != ""; _, name, _ = strings.Cut(name, ".") {
			answer, err := ask(question(name, dns.TypeSOA))
			switch {
			case err != nil:
				return err
			case answer.Rcode == dns.RcodeServerFailure:
				return fmt.Errorf("name server %s answers SERVFAIL for %s", s.addr, name)
			case !answer.Authoritative: // it does not have the zone, or has delegated the name
				return ErrNoZone
			case slices.ContainsFunc(recordsOf(answer, name), record{name: name, kind: "SOA"}.matches):
				zone = name
				return nil
			}
		}
		return ErrNoZone
	})
	return zone, err
}

func (s *nameServer) servers(ctx context.Context, zone string) (all []string, err error) {
	err = s.connect(ctx, func(ask exchange) error {
		answer, err := ask(question(zone, dns.TypeNS))
		if err != nil {
			return err
		}
		primary, _, _ := net.SplitHostPort(s.addr)
		for _, ns := range recordsOf(answer, zone) {
			server := ns.data
			for _, glue := range recordsOf(&dns.Msg{Answer: answer.Extra}, ns.data) {
				if glue.kind == "A" {
					server = glue.data
				}
			}
			if server == primary || ns.data == primary {
				server = s.addr
			}
			all = append(all, withPort(server))
		}
		return nil
	})
	return all, err
}

func (s *nameServer) alias(ctx context.Context, zone, name string) (string, error) {
	found, err := s.lookup(ctx, zone, []string{name}, func(string) []string { return []string{"CNAME"} })
	return aliasIn(found, name), err
}

func (s *nameServer) lookup(
	ctx context.Context, zone string, names []string, kindsAt func(string) []string,
) ([]record, error) {
	g, ctx := errgroup.WithContext(ctx)
	parts := slices.Collect(slices.Chunk(names, max(16, len(names)/connections+1)))
	found := make([][]record, len(parts))
	for i, part := range parts {
		g.Go(func() error {
			return s.connect(ctx, func(ask exchange) (err error) {
				if found[i], err = s.query(ask, part, kindsAt); err == nil {
					found[i], err = s.withoutSynthesized(ask, zone, found[i])
				}
				return err
			})
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(found...), nil
}

func (s *nameServer) query(ask exchange, names []string, kindsAt func(string) []string) (found []record, err error) {
	for _, name := range names {
		for _, kind := range kindsAt(name) {
			answer, err := ask(question(name, dns.StringToType[kind]))
			if err != nil {
				return nil, err
			} else if answer.Rcode == dns.RcodeServerFailure {
				return nil, fmt.Errorf("name server %s answers SERVFAIL for %s", s.addr, name)
			} else if !answer.Authoritative {
				return nil, fmt.Errorf("name server %s answers %s for %s: %w", s.addr, rcode(answer), name, ErrNoZone)
			}
			found = append(found, recordsOf(answer, name)...)
		}
	}
	return slices.Compact(found), nil // a CNAME answers each type
}

// withoutSynthesized drops the records that the server has made from a wildcard. Answers do not tell them apart, but
// the prerequisites of an update do (RFC 2136, 1.1.3). An update that has only prerequisites changes nothing.
func (s *nameServer) withoutSynthesized(ask exchange, zone string, found []record) ([]record, error) {
	if len(found) == 0 {
		return nil, nil
	}
	m := new(dns.Msg).SetUpdate(dns.Fqdn(zone))
	names := slices.CompactFunc(slices.Clone(found), func(a, b record) bool { return a.name == b.name })
	for _, r := range names {
		m.NameUsed([]dns.RR{&dns.ANY{Hdr: dns.RR_Header{Name: dns.Fqdn(r.name)}}})
	}
	answer, err := ask(m)
	switch {
	case err != nil:
		return nil, err
	case answer.Rcode != dns.RcodeNameError:
		return found, s.outcome(answer, zone)
	case len(names) == 1:
		return nil, nil
	}
	half := slices.Index(found, names[len(names)/2])
	first, err := s.withoutSynthesized(ask, zone, found[:half])
	if err != nil {
		return nil, err
	}
	second, err := s.withoutSynthesized(ask, zone, found[half:])
	return slices.Concat(first, second), err
}

// outcome returns the error in the answer to an update.
func (s *nameServer) outcome(answer *dns.Msg, zone string) error {
	switch answer.Rcode {
	case dns.RcodeSuccess:
		return nil
	case dns.RcodeRefused, dns.RcodeNotAuth:
		return fmt.Errorf("name server %s %w (%s): let the key update A, AAAA and TXT records in %s", s.addr,
			errRejected, rcode(answer), zone)
	}
	return fmt.Errorf("name server %s answers an update of %s with %s", s.addr, zone, rcode(answer))
}

func (s *nameServer) change(ctx context.Context, zone string, remove, add []record) error {
	var rrs []dns.RR
	for _, r := range slices.Concat(remove, add) {
		h := dns.RR_Header{Name: dns.Fqdn(r.name), Rrtype: dns.StringToType[r.kind], Ttl: uint32(r.ttl.Seconds())}
		switch r.kind {
		case "A":
			rrs = append(rrs, &dns.A{Hdr: h, A: net.ParseIP(r.data)})
		case "AAAA":
			rrs = append(rrs, &dns.AAAA{Hdr: h, AAAA: net.ParseIP(r.data)})
		case "TXT":
			rrs = append(rrs, &dns.TXT{Hdr: h, Txt: []string{r.data}})
		default:
			return fmt.Errorf("a record of type %q at %s is not supported", r.kind, r.name)
		}
	}
	m := new(dns.Msg).SetUpdate(dns.Fqdn(zone))
	m.Compress = true
	m.Remove(rrs[:len(remove)])
	m.Insert(rrs[len(remove):])
	return s.connect(ctx, func(ask exchange) error {
		answer, err := ask(m)
		if err != nil {
			return err
		}
		return s.outcome(answer, zone)
	})
}
