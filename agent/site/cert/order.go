package cert

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// attemptTimeout ends an attempt. The next one continues its order.
	attemptTimeout = 5 * time.Minute
	// orderPause is the time between two looks at an order that the CA works on.
	orderPause = time.Second
	// maxPages limits how much of an account's list of orders is read.
	maxPages = 50
	// The CA says when to ask again for a renewal window; these are the default and the bounds.
	usualCheck, minCheck, maxCheck = 6 * time.Hour, time.Hour, day
)

// attempt is one conversation with the CA about one host. Nobody removes the host's Certificate while it lasts.
type attempt struct {
	*Leader
	settings settings
	zones    zones
	turns    turns
	host     string
	forTasks bool

	transport transport
	client    *acme.Client
	directory acme.Directory
	account   acme.Account
	// lookup is where the name led when its first validation failed.
	lookup lookup
	// zoneErr is why DNS-01 could not be prepared.
	zoneErr error
}

func (a *attempt) certificate(v state.View) *state.Certificate {
	return v.Certificate(state.CertificateKey(a.host, a.forTasks))
}

func (a *attempt) change(ctx context.Context, change func(*state.Certificate)) error {
	return update(ctx, a.Leader, a.certificate, func(c *state.Certificate) error {
		change(c)
		return nil
	})
}

// run orders a certificate, or only asks when the present one should be renewed. It stores the outcome, even a failure.
// It returns an error only if the outcome could not be stored.
func (a *attempt) run(ctx context.Context) error {
	a.connect()
	defer a.transport.CloseIdleConnections()
	limited, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	if c := a.certificate(a.Store.View()); isFresh(c, a.settings, time.Now()) {
		var window acme.RenewalInfo // without one, the time of renewal stays
		if leaf := leafOf(c.Chain); leaf != nil {
			window, _ = a.client.GetRenewalInfo(limited, leaf)
		}
		return a.change(ctx, func(c *state.Certificate) { followWindow(c, window, time.Now()) })
	}
	err := a.obtain(limited)
	if err == nil || ctx.Err() != nil {
		return nil
	}
	return a.fail(ctx, err)
}

// followWindow moves the renewal into the CA's window (RFC 9773), which may be empty.
func followWindow(c *state.Certificate, info acme.RenewalInfo, now time.Time) {
	wait := usualCheck
	if info.RetryAfter != nil {
		wait = min(max(info.RetryAfter.Sub(now), minCheck), maxCheck)
	}
	first := c.CheckAt.IsZero()
	c.CheckAt = now.Add(wait)
	w := info.SuggestedWindow
	inWindow := !c.RenewAt.Before(w.Start) && !c.RenewAt.After(w.End)
	if inWindow && !first {
		return
	}
	if !info.HasWindow() || !info.SelectedTime.Before(c.NotAfter) {
		return
	}
	c.RenewAt = info.SelectedTime
	// A CA whose windows are all in the past must not cause one order after the other.
	if soonest := now.Add(min(minCheck, c.NotAfter.Sub(now)/3)); first && c.RenewAt.Before(soonest) {
		c.RenewAt = soonest
	}
}

// obtain takes the host's order from whatever state the CA has it in to a certificate (RFC 8555, 7.1.6).
func (a *attempt) obtain(ctx context.Context) error {
	if err := a.register(ctx); err != nil {
		return err
	}
	stored, err := a.open(ctx)
	if err != nil {
		return err
	}
	for last := ""; ; {
		order, err := a.client.GetOrder(ctx, a.account, acme.Order{Location: stored.URL})
		if err != nil {
			return err
		}
		switch {
		case order.Status == acme.StatusValid:
			return a.download(ctx, order.Certificate, stored.Key)
		case order.Status == acme.StatusInvalid:
			return a.whyInvalid(ctx, order)
		case order.Status == last, order.Status == acme.StatusProcessing:
			err = ctxtime.Sleep(ctx, orderPause)
		case order.Status == acme.StatusReady:
			err = a.finalize(ctx, order, stored.Key)
		default:
			err = a.authorize(ctx, order)
		}
		last = order.Status
		if err != nil {
			return err
		}
	}
}

// open returns the stored order, or places a new one. The intent is stored first: if an attempt ends before it has
// stored the CA's answer, the next one knows that the order may exist.
func (a *attempt) open(ctx context.Context) (order state.Order, err error) {
	store := func(c *state.Certificate) { c.Order = new(order) }
	c := a.certificate(a.Store.View())
	if c.Order != nil && c.Order.Account == a.account.Location {
		order = *c.Order
		if order.URL != "" {
			return order, nil
		}
		order.URL = a.lostOrder(ctx)
	} else {
		order.Account = a.account.Location
		if _, order.Key, err = newKeyFor(a.forTasks); err == nil {
			err = a.change(ctx, store)
		}
	}
	if err == nil && order.URL == "" {
		order.URL, err = a.place(ctx, c)
	}
	if err != nil {
		return order, err
	}
	return order, a.change(ctx, store)
}

// nextPage finds the link to the rest of a list (RFC 8555, 7.1.2.1).
var nextPage = lazyregexp.New(`<([^>]+)>;\s*rel="?next`)

// lostOrder returns the URL of an open order for the host among the account's latest, or "". Not every CA lists them:
// Let's Encrypt does not, but answers a repeated order with the open one.
func (a *attempt) lostOrder(ctx context.Context) string {
	account, _ := a.client.GetAccount(ctx, a.account)
	var urls []string
	for page, n := account.Orders, 0; page != "" && n < maxPages; n++ {
		var list struct{ Orders []string }
		_, err := a.client.GetOrder(ctx, a.account, acme.Order{Location: page}) // acmez has no call for the list
		page = ""
		if err == nil && json.Unmarshal(a.transport.body, &list) == nil {
			urls = append(urls, list.Orders...)
			if link := nextPage.FindStringSubmatch(strings.Join(a.transport.header["Link"], ",")); link != nil {
				page = link[1]
			}
		}
	}
	for _, url := range slices.Backward(urls[max(0, len(urls)-4*maxOrders):]) {
		o, _ := a.client.GetOrder(ctx, a.account, acme.Order{Location: url})
		isOpen := o.Status == acme.StatusPending || o.Status == acme.StatusReady
		if isOpen && slices.Equal(o.Identifiers, a.names()) {
			return url
		}
	}
	return ""
}

func (a *attempt) names() []acme.Identifier { return []acme.Identifier{{Type: "dns", Value: a.host}} }

// place orders the certificate that follows c, and returns the order's URL.
func (a *attempt) place(ctx context.Context, c *state.Certificate) (string, error) {
	want := acme.Order{Identifiers: a.names()}
	if leaf := leafOf(c.Chain); leaf != nil && c.Source == a.settings.Directory && a.directory.RenewalInfo != "" {
		want.Replaces, _ = acme.ARIUniqueIdentifier(leaf) // such an order counts against no rate limit
	}
	order, err := a.client.NewOrder(ctx, a.account, want)
	if want.Replaces != "" && err != nil && a.refused() { // an earlier order has replaced it, or another account has it
		want.Replaces = ""
		order, err = a.client.NewOrder(ctx, a.account, want)
	}
	return order.Location, err
}

// authorize proves that the swarm answers for the host.
func (a *attempt) authorize(ctx context.Context, order acme.Order) error {
	for _, url := range order.Authorizations {
		authz, err := a.client.GetAuthorization(ctx, a.account, url)
		if err == nil && authz.Status == acme.StatusPending {
			err = a.challenge(ctx, authz.Challenges)
		}
		if err == nil {
			_, err = a.client.PollAuthorization(ctx, a.account, authz)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// challenge prepares the answer to one of the offered challenges, and then asks the CA to validate it. If DNS-01 cannot
// be prepared, it tries the next type within the same ACME order.
func (a *attempt) challenge(ctx context.Context, offered []acme.Challenge) error {
	if slices.ContainsFunc(offered, func(c acme.Challenge) bool { return c.Status != acme.StatusPending }) {
		return nil // an earlier attempt has told the CA
	}
	for _, kind := range a.challengeTypes(ctx) {
		i := slices.IndexFunc(offered, func(c acme.Challenge) bool { return c.Type == kind })
		if i < 0 || len(offered[i].KeyAuthorization) > maxKeyAuthorization {
			continue
		}
		prepare := a.tellNodes
		if kind == acme.ChallengeTypeDNS01 {
			prepare = a.addRecord
		}
		err := prepare(ctx, offered[i])
		if e, ok := errors.AsType[zoneError](err); ok && ctx.Err() == nil {
			a.zoneErr = e.error
			continue
		}
		if err == nil {
			_, err = a.client.InitiateChallenge(ctx, a.account, offered[i])
		}
		return err
	}
	if a.zoneErr != nil {
		return refusalError{a.zoneText()}
	}
	return refusal("the CA refuses: it offers no challenge that the swarm can answer")
}

// challengeTypes returns the types in the order of preference. A name without a public address begins with DNS-01, and
// so does one for tasks, for which no port may be open. Others begin with HTTP-01, which changes nothing in their zone
// and waits for no name server.
func (a *attempt) challengeTypes(ctx context.Context) []string {
	const http, alpn, dns = acme.ChallengeTypeHTTP01, acme.ChallengeTypeTLSALPN01, acme.ChallengeTypeDNS01
	c := a.certificate(a.Store.View())
	switch {
	case a.settings.dns == "" && c.Challenge == alpn:
		return []string{alpn, http}
	case a.settings.dns == "":
		return []string{http, alpn}
	case c.Challenge == alpn:
		return []string{alpn, http, dns}
	case c.Challenge == dns && watched(c): // it follows a failure of HTTP-01
		return []string{dns, alpn, http}
	case c.Challenge == dns, c.Challenge == "" && (a.forTasks || !a.hasPublicAddr(ctx)):
		return []string{dns, http, alpn}
	}
	return []string{http, dns, alpn}
}

// tellNodes stores the answer to a challenge, and waits until the nodes serve it, or for nodePatience.
func (a *attempt) tellNodes(ctx context.Context, chosen acme.Challenge) error {
	err := a.change(ctx, func(c *state.Certificate) {
		c.Challenge = chosen.Type
		c.Order.KeyAuthorization = chosen.KeyAuthorization
	})
	if err != nil {
		return err
	}
	return a.awaitNodes(ctx, a.Store, a.host, chosen.KeyAuthorization)
}

func (a *attempt) whyInvalid(ctx context.Context, order acme.Order) error {
	err := a.authorize(ctx, order) // an authorization knows more than its order
	if _, ok := errors.AsType[acme.Problem](err); ok {
		return err
	}
	if order.Error != nil {
		return *order.Error
	}
	return refusal("the CA refuses: the order has expired, or was withdrawn")
}

func (a *attempt) finalize(ctx context.Context, order acme.Order, keyPEM []byte) error {
	key, err := parseKey(keyPEM)
	if err != nil {
		return err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{a.host}}, key)
	if err != nil {
		return err
	}
	order, err = a.client.FinalizeOrder(ctx, a.account, order, csr)
	if order.Status == acme.StatusInvalid {
		return nil // the next look finds the reason
	}
	return err
}

func (a *attempt) download(ctx context.Context, url string, key []byte) error {
	chains, err := a.client.GetCertificateChain(ctx, a.account, url)
	if err != nil {
		return err
	}
	err = update(ctx, a.Leader, a.certificate, func(c *state.Certificate) error {
		now := time.Now()
		if _, err := install(c, a.settings.Directory, chains[0].ChainPEM, key, now); err != nil {
			return refusal("the CA's certificate cannot be used: %s", err)
		}
		followWindow(c, *cmp.Or(chains[0].RenewalInfo, &acme.RenewalInfo{}), now)
		return nil
	})
	if err == nil {
		a.Logger.Info("got a certificate", "host", a.host)
	}
	return err
}
