package cert

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/meshswarm/meshswarm/agent/site/dnszone"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// refusalPauses are the pauses after consecutive refusals; the last pause repeats. The first is short, because another
// type of challenge is tried next. Let's Encrypt allows five failed validations an hour, and these pauses leave one of
// them for `web retry`.
var refusalPauses = []time.Duration{2 * time.Second, 5 * time.Minute, 20 * time.Minute, time.Hour, 2 * time.Hour,
	6 * time.Hour}

// outageBackoff is the pause after an attempt that the CA does not answer.
var outageBackoff = ctxtime.Backoff{First: 2 * time.Second, Max: 30 * time.Minute}

const (
	// Let's Encrypt allows a name failureBurst failed validations, and one more after each failureRefill.
	failureBurst, failureRefill = 5, 12 * time.Minute
	// cachePause replaces the first of refusalPauses once a pause was ended early (retryEarly), because the CA may have
	// cached the name's old address.
	cachePause = time.Minute
	// maxWords limits what is kept of the CA's answer.
	maxWords = 500
)

// refusalError is a failure that another attempt soon after would repeat.
type refusalError struct{ text reason.Message }

func (r refusalError) Error() string { return r.text.String() }

// refusal returns a refusalError, with the marks of reason.Sprintf.
func refusal(format string, args ...any) error { return refusalError{reason.Sprintf(format, args...)} }

// refused reports whether the CA's last answer was about the request, and not about the CA's load or health.
func (a *attempt) refused() bool {
	return a.transport.status/100 == 4 && a.transport.status != http.StatusTooManyRequests
}

// fail stores why the attempt has failed, and when the next one is.
func (a *attempt) fail(ctx context.Context, cause error) error {
	problem, _ := errors.AsType[acme.Problem](cause)
	if problem.Type == acme.ProblemTypeAccountDoesNotExist {
		if err := a.forgetAccount(ctx); err != nil {
			return err
		}
	}
	_, validated := problem.Resource.(acme.Authorization)
	if validated && !watched(a.certificate(a.Store.View())) {
		a.lookup, _ = a.lookUp(ctx, a.host) // without one, any address counts as a change
	}
	a.Logger.Warn("no certificate", "host", a.host, "err", reason.Clip(cause.Error(), 2*maxWords))
	return a.change(ctx, func(c *state.Certificate) { a.record(c, cause, time.Now()) })
}

// record writes the failure of an attempt into c.
func (a *attempt) record(c *state.Certificate, cause error, now time.Time) {
	f := cmp.Or(c.Failure, &state.Failure{})
	c.Failure = f
	f.Settings = a.settings.digest
	f.NotBefore = a.transport.retryAfter
	f.Watch.Down = ""
	if c.Order != nil && c.Order.URL == "" && a.transport.status != 0 {
		c.Order = nil // the CA has answered, with no order
	}
	result := a.outcomeOf(c, cause)
	f.SetText(result.text)
	f.Code = result.code
	f.Validation = result.validation
	switch result.code {
	case codeRefused:
		c.Order = nil
	case codeValidationFailed:
		c.Order = nil
		c.Challenge = a.nextType(c.Challenge, f.Refusals)
		a.countValidation(&f.Watch, now)
	}
	if result.code == codeNoAnswer {
		f.RetryAt = now.Add(outageBackoff.Pause(f.Outages))
		f.Outages++
	} else {
		f.RetryAt = retryAfterRefusal(f, now)
		f.Refusals++
		f.Outages = 0
	}
	f.RetryAt = latest(f.RetryAt, f.NotBefore)
}

// outcomeOf classifies the error of an attempt. c.Failure still describes the attempt before.
func (a *attempt) outcomeOf(c *state.Certificate, cause error) outcome {
	if own, ok := errors.AsType[refusalError](cause); ok {
		return outcome{code: codeRefused, text: own.text}
	}
	problem, isProblem := errors.AsType[acme.Problem](cause)
	_, validated := problem.Resource.(acme.Authorization)
	words, status := wordsOf(cause), a.transport.status
	orderIsInvalid := isProblem && status/100 == 2
	switch {
	case validated:
		failed := state.FailedValidation{Advice: explain(problem.Type, c.Challenge), Answer: words.String()}
		if a.zoneErr != nil && !errors.Is(a.zoneErr, dnszone.ErrNoZone) {
			failed.Answer += "; " + a.zoneText().String()
		}
		if before, ok := validationOf(c.Failure); ok { // the other port's answer may tell more
			failed.Earlier = before.Advice + says + before.Answer
		}
		text := withAnswers(reason.Public(failed.Advice), failed)
		return outcome{code: codeValidationFailed, text: text, validation: failed}
	case problem.Type == acme.ProblemTypeRateLimited, status == http.StatusTooManyRequests:
		return outcome{code: codeRateLimited, text: reason.Sprintf("the CA's rate limit is reached: %s", words)}
	case a.refused(), orderIsInvalid:
		return outcome{code: codeRefused, text: reason.Sprintf("the CA refuses: %s", words)}
	}
	return outcome{code: codeNoAnswer, text: reason.Sprintf("the CA does not answer: %s", words)}
}

// countValidation counts a failed validation against the CA's limit. After the first failure it also records where the
// name leads, so that the leader can notice a change.
func (a *attempt) countValidation(w *state.NameWatch, now time.Time) {
	if w.Forgiven.IsZero() {
		w.Addrs, w.Signs = a.lookup.addrs, a.lookup.signs
	}
	w.Forgiven = latest(w.Forgiven, now).Add(failureRefill)
}

// retryAfterRefusal returns when to try again after a refusal. f must not count that refusal yet.
func retryAfterRefusal(f *state.Failure, now time.Time) time.Time {
	if f.Refusals == 0 && f.Watch.Early > 0 {
		return latest(now.Add(cachePause), allowedAt(f, 0))
	}
	pause := refusalPauses[min(f.Refusals, len(refusalPauses)-1)]
	return latest(now.Add(pause), allowedAt(f, 1))
}

// nextType returns the type of challenge that follows a failed one.
func (a *attempt) nextType(failed string, refusals int) string {
	switch {
	case failed == acme.ChallengeTypeHTTP01 && a.settings.dns != "":
		return acme.ChallengeTypeDNS01
	case failed == acme.ChallengeTypeHTTP01, failed == acme.ChallengeTypeDNS01 && refusals > 0:
		return acme.ChallengeTypeTLSALPN01
	}
	return acme.ChallengeTypeHTTP01
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// allowedAt returns the earliest time at which another validation may fail, and still leave room for spare more
// failures within the CA's limit.
func allowedAt(f *state.Failure, spare int) time.Time {
	return f.Watch.Forgiven.Add(-time.Duration(failureBurst-1-spare) * failureRefill)
}

// retryEarly moves the next attempt for c to the earliest time that the CA's limits allow, and starts the sequence of
// pauses over. It does nothing if limit pauses have already been shortened.
func retryEarly(c *state.Certificate, limit int, now time.Time) {
	f := c.Failure
	if at := latest(now, f.NotBefore, allowedAt(f, 0)); f.Watch.Early < limit && at.Before(f.RetryAt) {
		f.RetryAt, f.Refusals = at, 0
		f.Watch.Early++
		if c.Order == nil {
			c.Challenge = acme.ChallengeTypeHTTP01 // it also passes a CDN
		}
	}
}

// addrsIn returns the IP addresses in a text, with or without ports. ACME has no field for the one that has failed.
func addrsIn(text string) (addrs []netip.Addr) {
	apart := func(r rune) bool { return !strings.ContainsRune("0123456789abcdef.:", r) }
	for word := range strings.FieldsFuncSeq(text, apart) {
		word = strings.TrimRight(word, ".:")
		if strings.Contains(word, ".") {
			word, _, _ = strings.Cut(word, ":")
		}
		if addr, err := netip.ParseAddr(word); err == nil {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// Explain returns the text of a failure for users.
func Explain(v state.View, f *state.Failure) reason.Message {
	if addr, err := netip.ParseAddr(f.Watch.Down); err == nil {
		if n := nodesByAddr(v)[addr]; n != nil {
			failed, _ := validationOf(f)
			advice := reason.Sprintf("the name points at %s, the address of node %s, which is down: start the node, "+
				"or remove that address from DNS", addr, n.Name())
			return withAnswers(advice, failed)
		}
	}
	return f.Reasons.Of(f.Text)
}

// withAnswers returns advice, followed by the CA's answers to a failed validation.
func withAnswers(advice reason.Message, v state.FailedValidation) reason.Message {
	return reason.Join([]reason.Message{advice, unmarked(answersOf(v))}, says)
}

// wordsOf returns what the CA has said, or why it was not reached.
func wordsOf(cause error) reason.Message {
	if e, ok := errors.AsType[*url.Error](cause); ok {
		cause = e.Err
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](cause); ok {
		return reason.Public("its own certificate is not trusted: name its root with " +
			"`meshswarm swarm update --acme-ca`")
	}
	problem, _ := errors.AsType[acme.Problem](cause)
	var words strings.Builder
	words.WriteString(cmp.Or(problem.Detail, cause.Error()))
	for _, sub := range problem.Subproblems {
		words.WriteString("; " + sub.Detail)
	}
	return unmarked(reason.Clip(words.String(), maxWords))
}

// explain says what a failed validation means for the user (RFC 8555, 6.7).
func explain(problemType, challenge string) string {
	port := "80"
	if challenge == acme.ChallengeTypeTLSALPN01 {
		port = "443"
	}
	if challenge == acme.ChallengeTypeDNS01 && problemType != acme.ProblemTypeCAA {
		return "the CA does not find the TXT record of DNS-01: check that the domain uses the DNS provider's name " +
			"servers, and that its DNSSEC is valid"
	}
	switch problemType {
	case acme.ProblemTypeDNS:
		return "the CA finds no public address for the name, or cannot query its DNS (a private address needs " +
			"a DNS credential, cert=SECRET or a name that ends in .internal)"
	case acme.ProblemTypeCAA:
		return "a CAA record of the domain does not allow this CA"
	case acme.ProblemTypeConnection:
		return "port " + port + " is closed for the CA, or the name points elsewhere"
	case acme.ProblemTypeUnauthorized, acme.ProblemTypeIncorrectResponse, acme.ProblemTypeTLS:
		return "the name points elsewhere, or its port " + port + " does not lead to the swarm"
	}
	return "the validation has failed"
}
