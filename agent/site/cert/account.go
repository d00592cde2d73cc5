package cert

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/meshswarm/meshswarm/internal/retryafter"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	requestTimeout = 30 * time.Second
	// maxResponse limits an answer of the CA.
	maxResponse = 1 << 20
	// maxRetryAfter limits how long a CA can stop the attempts: Let's Encrypt's longest limit is a week.
	maxRetryAfter = 7 * day
)

// transport carries the requests of one attempt, one at a time. It keeps the last answer, of which acmez passes on only
// a part.
type transport struct {
	*http.Transport
	status     int // 0 if the last request got no answer
	header     http.Header
	body       []byte
	retryAfter time.Time
}

// connect prepares the client of an attempt.
func (a *attempt) connect() {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM([]byte(a.settings.Roots))
	a.transport.Transport = &http.Transport{
		DialContext:     a.Dial,
		TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
	}
	a.client = &acme.Client{
		Directory:  a.settings.Directory,
		HTTPClient: &http.Client{Transport: &a.transport, Timeout: requestTimeout},
		UserAgent:  "meshswarm",
	}
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" {
		return nil, errors.New("ACME needs HTTPS")
	}
	// acmez repeats some requests at once. During a pause that the CA has asked for, they get the same answer again.
	if !time.Now().Before(t.retryAfter) {
		if err := t.send(r); err != nil {
			return nil, err
		}
	}
	return &http.Response{
		StatusCode: t.status, Header: t.header, Body: io.NopCloser(bytes.NewReader(t.body)), Request: r,
	}, nil
}

func (t *transport) send(r *http.Request) error {
	t.status = 0
	resp, err := t.Transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if t.body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponse)); err != nil {
		return err
	}
	t.status, t.header = resp.StatusCode, resp.Header
	if t.status == http.StatusTooManyRequests || t.status >= 500 {
		now := time.Now()
		t.retryAfter = time.Time{}
		if pause := retryafter.Pause(t.header, now); pause > 0 {
			t.retryAfter = now.Add(min(pause, maxRetryAfter))
		}
	}
	return nil
}

// register sets a.account, and creates the ACME account or changes its contact if necessary. The key is stored before
// the CA sees it, because some external account bindings can be used only once.
func (a *attempt) register(ctx context.Context) (err error) {
	if a.directory, err = a.client.GetDirectory(ctx); err != nil { // first: a mistyped URL must not cost the account
		return err
	}
	a.registering.Lock()
	defer a.registering.Unlock()
	stored := a.Store.View().Cluster().ACMEAccount
	if stored == nil || stored.Directory != a.settings.Directory {
		stored = &state.ACMEAccount{Directory: a.settings.Directory}
		if _, stored.Key, err = newKey(); err != nil {
			return err
		}
		if err := a.storeAccount(ctx, stored); err != nil {
			return err
		}
	}
	account := acme.Account{Location: stored.URL}
	if account.PrivateKey, err = parseKey(stored.Key); err != nil {
		return err
	}
	if a.settings.Email != "" {
		account.Contact = []string{"mailto:" + a.settings.Email}
	}
	a.account = account
	switch {
	case stored.URL == "":
		a.account, err = a.newAccount(ctx, account)
	case stored.Email != a.settings.Email && a.settings.Email != "":
		_, err = a.client.UpdateAccount(ctx, account)
	default:
		return nil
	}
	if err != nil {
		return err
	}
	return a.storeAccount(ctx, &state.ACMEAccount{
		Directory: stored.Directory, Key: stored.Key, URL: a.account.Location, Email: a.settings.Email,
	})
}

func (a *attempt) newAccount(ctx context.Context, account acme.Account) (acme.Account, error) {
	account.TermsOfServiceAgreed = true
	if s := a.settings; s.BindingID != "" {
		key := strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(s.bindingKey) // CAs print both kinds of base64
		err := account.SetExternalAccountBinding(ctx, a.client, acme.EAB{KeyID: s.BindingID, MACKey: key})
		if err != nil || key == "" {
			// The name of the secret may be the key itself, by mistake.
			return account, refusal("the account cannot be bound: secret %s has no key in base64",
				reason.Private(s.BindingSecret))
		}
	}
	return a.client.NewAccount(ctx, account)
}

// forgetAccount deletes the stored account, so that the next attempt creates a new one. It does nothing if another
// attempt has already replaced the account.
func (a *attempt) forgetAccount(ctx context.Context) error {
	a.registering.Lock()
	defer a.registering.Unlock()
	if stored := a.Store.View().Cluster().ACMEAccount; stored == nil || stored.URL != a.account.Location {
		return nil
	}
	return a.storeAccount(ctx, nil)
}

func (a *attempt) storeAccount(ctx context.Context, account *state.ACMEAccount) error {
	return update(ctx, a.Leader, state.View.Cluster, func(c *state.Cluster) error {
		c.ACMEAccount = account
		return nil
	})
}
