package cert

import (
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// taskPatience is how long a deploy waits for the next attempt after a failed one.
const taskPatience = 75 * time.Second

// ForTask returns the key and the chain that a task gets for a domain, or why it has to wait. It gets an expired
// certificate only if the renewal has failed, because a server with that is of more use than none.
func ForTask(v state.View, domain string, now time.Time) ([]byte, error) {
	c := v.TaskCertificate(domain)
	isUsable := c != nil && c.Chain != nil && (now.Before(c.NotAfter) || hasGivenUp(c, now))
	if isUsable {
		return c.TaskFile(), nil
	}

	if why := WhyNoneForTasks(v, domain, now); !why.Empty() {
		return nil, why.Err()
	}
	return nil, reason.Errorf("the certificate for %s is being ordered", domain)
}

// WhyNoneForTasks says why tasks have no valid certificate for a domain, and will not get one soon. It returns an empty
// message otherwise.
func WhyNoneForTasks(v state.View, domain string, now time.Time) reason.Message {
	c := v.TaskCertificate(domain)
	switch {
	case c == nil, now.Before(c.NotAfter):
		return reason.Message{}
	case hasGivenUp(c, now):
		return reason.Sprintf("there is no certificate for %s: %s", domain, Explain(v, c.Failure))
	case v.DNSProvider().Secret == "" && PortsClosed(v):
		return reason.Sprintf("there is no certificate for %s: no node can open the ports at which the CA validates "+
			"it: see `meshswarm status`", domain)
	}
	return reason.Message{}
}

// hasGivenUp reports whether the last attempt has failed, and no other one follows soon.
func hasGivenUp(c *state.Certificate, now time.Time) bool {
	if c.Failure == nil || !c.Unused.IsZero() {
		return false
	}
	return c.Failure.RetryAt.IsZero() || c.Failure.RetryAt.Sub(now) > taskPatience
}
