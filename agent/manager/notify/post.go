package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/retryafter"
	"github.com/meshswarm/meshswarm/state"
)

const (
	postTimeout = 10 * time.Second
	// maxHeader and maxBody limit what is read of an answer, in bytes.
	maxHeader, maxBody = 64 << 10, 4 << 10
	// maxRetryAfter limits the pause that a receiver can ask for.
	maxRetryAfter = time.Hour
)

// Sender posts the messages of one manager. It is safe for concurrent use.
type Sender struct {
	NodeID string
	// Proxy returns the HTTP proxy for an address, nil for none.
	Proxy func(*url.URL) (*url.URL, error)
}

// Test posts a test message. The error never contains any part of the webhook's address.
func (s Sender) Test(ctx context.Context, v state.View, w state.Webhook) error {
	_, err := s.post(ctx, w, newMessage(eventTest, news{}, v, s.NodeID))
	return err
}

// post sends a message once. After a failure, pause is the least time to wait before a retry, or 0.
func (s Sender) post(ctx context.Context, w state.Webhook, m message) (pause time.Duration, err error) {
	header, body, err := m.body(w.Type)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, w.URL, bytes.NewReader(body))
	if err != nil {
		return 0, errors.New("its address is not a URL")
	}
	if query := request.URL.Query(); w.Type == state.WebhookDiscord { // or it does not say that it drops a message
		query.Set("wait", "true")
		request.URL.RawQuery = query.Encode()
	}
	request.Header = header
	header.Set("User-Agent", "meshswarm")
	transport := &http.Transport{
		Proxy:             func(r *http.Request) (*url.URL, error) { return s.Proxy(r.URL) },
		DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeader,
	}
	defer transport.CloseIdleConnections() // it also ends a dial that stalls
	client := http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	response, err := client.Do(request)
	if err == nil && w.Ping > 0 && w.Type == state.WebhookJSON {
		response, err = getInstead(&client, request, response)
	}
	if err != nil {
		return 0, errors.New(withoutAddress(err))
	}
	defer response.Body.Close()
	status := strings.TrimSpace(fmt.Sprint(response.StatusCode, " ", http.StatusText(response.StatusCode)))
	switch response.StatusCode / 100 {
	case 2:
		return 0, nil
	case 3:
		return 0, fmt.Errorf("it answers %s, and redirects are not followed", status)
	}
	pause = min(retryafter.Pause(response.Header, time.Now()), maxRetryAfter)
	why := refusal(w.Type, response.Body)
	// Discord blocks clients that go on calling a deleted webhook. A ping's receiver may be a proxy that is restarting.
	if gone := response.StatusCode == http.StatusNotFound || response.StatusCode == http.StatusGone; gone &&
		w.Ping == 0 {
		pause = maxRetryAfter
		why = cmp.Or(why, "check its address, and add it again") + "; the next attempt is in an hour"
	}
	if why != "" {
		status += ": " + why
	}
	return pause, fmt.Errorf("it answers %s", status)
}

// getInstead repeats a ping as a GET if the receiver may not accept POST: Uptime Kuma before version 2 answers it with
// 404. It returns the response that counts, and closes the other.
func getInstead(client *http.Client, post *http.Request, first *http.Response) (*http.Response, error) {
	switch first.StatusCode {
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented:
	default:
		return first, nil
	}
	get := post.Clone(post.Context())
	get.Method = http.MethodGet
	get.Body, get.GetBody = nil, nil
	get.ContentLength = 0
	get.Header.Del("Content-Type")
	second, err := client.Do(get)
	if err == nil && second.StatusCode == http.StatusMethodNotAllowed { // so it was right to use POST
		second.Body.Close()
		return first, nil
	}
	first.Body.Close()
	return second, err
}

// refusals explain the codes of receivers. No other text of an answer is shown, because it may repeat the address.
var refusals = map[string]map[string]string{
	state.WebhookSlack: {
		"channel_is_archived": "its channel is archived",
		"channel_not_found":   "its channel does not exist",
		"action_prohibited":   "an administrator of the workspace does not allow its messages",
		"no_service":          "it was disabled or removed",
		"invalid_token":       "it was revoked",
	},
	state.WebhookDiscord: {
		"10015":  "it was deleted",
		"10003":  "its channel or thread does not exist",
		"220001": "its channel is a forum, so add ?thread_id=ID of a post to its address",
	},
	state.WebhookNtfy: {"42908": "the server's quota of messages for today is used up"},
}

// refusal returns why a receiver has refused a message, or "". Slack answers with a word, the others with JSON.
func refusal(kind string, body io.Reader) string {
	if refusals[kind] == nil {
		return ""
	}
	text, _ := io.ReadAll(io.LimitReader(body, maxBody))
	var answer struct{ Code json.Number }
	if json.Unmarshal(text, &answer) != nil {
		return refusals[kind][string(bytes.TrimSpace(text))]
	}
	return refusals[kind][answer.Code.String()]
}

// withoutAddress says why a request failed, without revealing the webhook's address, which is a secret. The error's own
// text may contain the URL or its host.
func withoutAddress(err error) string {
	why := "the connection has ended without an answer in HTTP"
	if errors.Is(err, context.DeadlineExceeded) {
		why = fmt.Sprintf("it does not answer within %s", postTimeout)
	} else if _, ok := errors.AsType[*net.DNSError](err); ok {
		why = "its host name is not found"
	} else if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		why = "its certificate is not valid for its name, or not trusted on this manager's machine"
	} else if errors.Is(err, http.ErrSchemeMismatch) {
		why = "it does not speak TLS: write its address with http://"
	} else if errno, ok := errors.AsType[syscall.Errno](err); ok {
		why = errno.Error()
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "proxyconnect" {
		return "the proxy of HTTPS_PROXY: " + why
	}
	return why
}
