package lab

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// WebhookToken is a secret that appears in the URL of each webhook of a Receiver.
const WebhookToken = "token-of-the-webhook"

// Notification is a message that a Receiver has accepted.
type Notification struct {
	Event, Manager string
	Begun, Over    []struct{ Severity, Kind, Name, Text, Command string }
}

// Receiver serves webhooks on a loopback address. The webhook named "fails" always answers 500, and "stalls" never
// answers. Every other webhook refuses its first request.
type Receiver struct {
	url string

	mu  sync.Mutex
	got map[string][]Notification
}

// NewReceiver starts a Receiver, until the test ends.
func NewReceiver(t testing.TB) *Receiver {
	r := &Receiver{got: map[string][]Notification{}}
	server := httptest.NewServer(http.HandlerFunc(r.serve))
	t.Cleanup(func() {
		CheckStatus(t)
		server.CloseClientConnections()
		server.Close()
	})
	r.url = server.URL + "/" + WebhookToken + "/"
	return r
}

func (r *Receiver) serve(w http.ResponseWriter, request *http.Request) {
	name := strings.TrimPrefix(request.URL.Path, "/"+WebhookToken+"/")
	body, _ := io.ReadAll(request.Body) // a truncated body is rejected below as invalid JSON
	if name == "stalls" {
		<-request.Context().Done()
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var n Notification
	if _, seen := r.got[name]; !seen || name == "fails" || json.Unmarshal(body, &n) != nil {
		r.got[name] = append(r.got[name], []Notification{}...)
		http.Error(w, "no luck at "+r.url, http.StatusInternalServerError)
		return
	}
	r.got[name] = append(r.got[name], n)
}

// Add adds one of the receiver's webhooks to a swarm, through node i.
func (r *Receiver) Add(t testing.TB, l *Lab, i int, name string, flags ...string) {
	t.Helper()
	cmd := exec.Command(l.Binary, slices.Concat([]string{"-H", l.Socket(i), "notify", "add"}, flags,
		[]string{name, "-"})...)
	cmd.Stdin = strings.NewReader(r.url + name + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("notify add: %v\n%s", err, out)
	}
}

// Got returns the messages of a webhook.
func (r *Receiver) Got(name string) []Notification {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.got[name])
}

// Lines returns a line for each problem in the messages of a webhook, such as "begun node node2 is down", if it begins
// with a prefix.
func (r *Receiver) Lines(name, prefix string) (lines []string) {
	for _, n := range r.Got(name) {
		for i, p := range slices.Concat(n.Begun, n.Over) {
			what := map[bool]string{true: "begun", false: "over"}[i < len(n.Begun)]
			line := strings.Join(strings.Fields(fmt.Sprint(what, " ", p.Kind, " ", p.Name, " ", p.Text)), " ")
			if strings.HasPrefix(line, prefix) {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// Await waits until a webhook has received a problem whose line (see Lines) begins with prefix.
func (r *Receiver) Await(t testing.TB, name, prefix string) {
	t.Helper()
	Eventually(t, 3*time.Minute, prefix, func() error {
		if len(r.Lines(name, prefix)) == 0 {
			return fmt.Errorf("the messages have %q", r.Lines(name, ""))
		}
		return nil
	})
}

// Watch adds a webhook to a swarm, and returns its Receiver. The webhook's name is "ops".
func (l *Lab) Watch(t testing.TB, grace time.Duration) *Receiver {
	t.Helper()
	r := NewReceiver(t)
	r.Add(t, l, 1, "ops", "--grace", grace.String())
	return r
}

// None fails the test if a webhook has received a problem whose line (see Lines) begins with prefix.
func (r *Receiver) None(t testing.TB, name, prefix string) {
	t.Helper()
	if lines := r.Lines(name, prefix); len(lines) > 0 {
		t.Errorf("this was reported, and is no problem: %q", lines)
	}
}
