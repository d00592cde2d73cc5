package state

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// The types of webhooks: the body that they get.
const (
	WebhookJSON    = "json"
	WebhookSlack   = "slack"
	WebhookDiscord = "discord"
	WebhookNtfy    = "ntfy"
)

const (
	// MaxWebhooks limits Cluster.Webhooks.
	MaxWebhooks = 8
	// MaxWebhookURL limits Webhook.URL, in bytes.
	MaxWebhookURL = 2048
	// DefaultGrace is Webhook.Grace unless a user chooses another.
	DefaultGrace = 10 * time.Second
)

// Webhook is a receiver of notifications (docs/reference/notifications.md). It exists from level 3 on.
type Webhook struct {
	Name string `json:"Name"`
	// URL is a secret. It never leaves the managers' encrypted storage.
	URL  string `json:"URL,omitempty"`
	Type string `json:"Type"`
	// Grace is how long a problem must have lasted, or been over, before that is reported.
	Grace time.Duration `json:"Grace,omitempty"`
	// Ping is the time between two pings. A webhook with it gets nothing else.
	Ping    time.Duration `json:"Ping,omitempty"`
	Created time.Time     `json:"Created"`
	// Reported are the problems whose beginning a leader has reported to the receiver, but not yet their end.
	Reported []ReportedProblem `json:"Reported,omitempty"`
	// Failure is why the leader's messages keep failing, or why a test has failed; empty after one has arrived.
	Failure string `json:"Failure,omitempty"`
}

// ReportedProblem is what is needed to recognize a problem, and to report its end.
type ReportedProblem struct {
	Key      string `json:"Key"`
	Severity string `json:"Severity"`
	Kind     string `json:"Kind"`
	Name     string `json:"Name,omitempty"`
	Text     string `json:"Text"`
}

// Webhooks returns the swarm's webhooks.
func (v View) Webhooks() []Webhook {
	if c := v.Cluster(); c != nil {
		return c.Webhooks
	}
	return nil
}

var webhookName = lazyregexp.New(`^[[:alnum:]][[:alnum:]_.-]*$`)

// CheckWebhookName returns an error for a wrong name, without repeating it: it may be an address in the wrong place.
func CheckWebhookName(name string) error {
	if len(name) > 64 || !webhookName.MatchString(name) {
		return errors.New("a webhook's name has up to 64 letters, digits and _.-, and begins with a letter or digit")
	}
	return nil
}

// Check returns what is wrong with a new webhook. The error has no part of the URL.
func (w *Webhook) Check() error {
	switch {
	case !slices.Contains([]string{WebhookJSON, WebhookSlack, WebhookDiscord, WebhookNtfy}, w.Type):
		return errors.New("a webhook's type is json, slack, discord or ntfy")
	case w.Ping != 0 && w.Ping < time.Second:
		return fmt.Errorf("the time between pings is %s: it must be at least 1s", w.Ping)
	case w.Ping != 0 && w.Grace != 0:
		return errors.New("a webhook with a ping gets no problems, and so has no grace time")
	case w.Ping == 0 && w.Grace < time.Second:
		return fmt.Errorf("the grace time is %s: it must be at least 1s", w.Grace)
	}
	if err := CheckWebhookName(w.Name); err != nil {
		return err
	}
	if why := wrongURL(w.URL); why != "" {
		return fmt.Errorf("the webhook's address %s: give one line like https://example.com/hook", why)
	}
	return nil
}

func wrongURL(text string) string {
	u, err := url.Parse(text)
	switch {
	case text == "":
		return "is empty"
	case len(text) > MaxWebhookURL:
		return fmt.Sprintf("is longer than %d bytes", MaxWebhookURL)
	case strings.ContainsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) }):
		return "has spaces, control characters or several lines"
	case err != nil:
		return "is not a URL"
	case u.Scheme != "https" && u.Scheme != "http":
		return "does not begin with https:// or http://"
	case u.Hostname() == "":
		return "has no host"
	}
	if port, err := strconv.ParseUint(u.Port(), 10, 16); u.Port() != "" && (err != nil || port == 0) {
		return "has a port that is not from 1 to 65535"
	}
	return ""
}
