package api

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// WebhookSpec is a new webhook. The fields are those of state.Webhook; times are in nanoseconds.
type WebhookSpec struct {
	Name  string        `json:"Name"`
	URL   string        `json:"URL"`
	Type  string        `json:"Type"`
	Grace time.Duration `json:"Grace,omitempty"`
	Ping  time.Duration `json:"Ping,omitempty"`
}

// Webhook returns the webhook that the spec describes.
func (s WebhookSpec) Webhook() *state.Webhook {
	return &state.Webhook{Name: s.Name, URL: s.URL, Type: s.Type, Grace: s.Grace, Ping: s.Ping}
}

// Webhook is a state.Webhook without its address.
type Webhook struct {
	Name    string        `json:"Name"`
	Type    string        `json:"Type"`
	Grace   time.Duration `json:"Grace,omitempty"`
	Ping    time.Duration `json:"Ping,omitempty"`
	Created time.Time     `json:"Created"`
	// Problems is the number of problems that were reported to the webhook, and are not resolved yet.
	Problems int    `json:"Problems"`
	Failure  string `json:"Failure,omitempty"`
}

// WebhooksOf describes stored webhooks.
func WebhooksOf(stored ...state.Webhook) []Webhook {
	out := []Webhook{}
	for _, w := range stored {
		out = append(out, Webhook{w.Name, w.Type, w.Grace, w.Ping, w.Created, len(w.Reported), w.Failure})
	}
	return out
}

// Webhooks lists the receivers of notifications.
func (c Client) Webhooks(ctx context.Context) ([]Webhook, error) {
	return Ask[[]Webhook](ctx, c, RouteWebhooks.Request())
}

// CreateWebhook adds a receiver of notifications.
func (c Client) CreateWebhook(ctx context.Context, s WebhookSpec) (Webhook, error) {
	return call[Webhook](ctx, c, RouteCreateWebhook.Request(), s)
}

// TestWebhook has the leader send a message now. The status is 409 if the receiver does not accept it.
func (c Client) TestWebhook(ctx context.Context, name string) error {
	return c.command(ctx, RouteTestWebhook.For(name))
}

// RemoveWebhook removes a receiver of notifications.
func (c Client) RemoveWebhook(ctx context.Context, name string) error {
	return c.command(ctx, RouteRemoveWebhook.For(name))
}
