package notify

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state"
)

func TestSwarmName(t *testing.T) {
	for label, want := range map[string][2]string{
		"":         {"default", "Swarm (manager node1): test"},
		"shop":     {"shop", "Swarm shop (manager node1): test"},
		"a\r\nb\a": {"a b", "Swarm a b (manager node1): test"},
	} {
		store, c := state.New(), &state.Cluster{ID: "swarm"}
		c.Spec.Name, c.Spec.Labels = "default", map[string]string{state.LabelSwarmName: label}
		if err := store.Apply(1, state.Batch{Ops: []state.Op{{Action: state.Create, Object: c}}}); err != nil {
			t.Fatal(err)
		}
		if m := newMessage(eventTest, news{}, store.View(), "node1"); [2]string{m.Swarm, m.Title} != want {
			t.Errorf("%q: %q with the title %q, want %q", label, m.Swarm, m.Title, want)
		}
	}
}

func TestResolved(t *testing.T) {
	m := newMessage(eventProblems, news{over: []state.ReportedProblem{
		{Kind: health.KindNode, Name: "node2", Text: "is down: heartbeat failure"},
		{Kind: health.KindService, Name: "web", Text: "runs 0 of 1 tasks: no suitable node"},
		{Kind: health.KindService, Name: "db", Text: "is not updated"},
	}}, state.New().View(), "node1")
	const want = `Swarm (manager node1): 3 problems resolved
resolved: node node2 is no longer down
resolved: service web no longer has the problem "runs 0 of 1 tasks: no suitable node"
resolved: service db no longer has the problem "is not updated"`
	if got := m.text(maxSlack, func(line string) string { return line }); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
	if m.Over[0].Text != "is down: heartbeat failure" {
		t.Errorf("the JSON body has %q, not the problem's text", m.Over[0].Text)
	}
}

// FuzzBodies: whatever nodes and tasks report stays text, and fits.
func FuzzBodies(f *testing.F) {
	f.Add("is down", uint8(1))
	f.Add("<!channel> <@U1> @everyone ``` [a](https://example.com) &lt; \"\n", uint8(2))
	f.Add(strings.Repeat("<ä&", 1000), uint8(200))
	f.Add("\xff", uint8(255))
	f.Fuzz(func(t *testing.T, text string, count uint8) {
		var problems []health.Problem
		for i := range int(count) + 1 {
			problems = append(problems, health.Problem{Severity: health.Error, Kind: health.KindNode,
				ID: strings.Repeat("x", i+1), Name: text, Text: text, Command: text})
		}
		l := newLedger(0, nil)
		l.observe(time.Now(), problems, true)
		n, _ := l.due()
		m := newMessage(eventProblems, n, state.New().View(), "node1")
		var got struct {
			Text, Content string
			Mrkdwn        *bool
			Mentions      struct{ Parse []string } `json:"allowed_mentions"`
			Begun         []problem
		}
		for _, kind := range []string{state.WebhookJSON, state.WebhookSlack, state.WebhookDiscord} {
			if _, body, err := m.body(kind); err != nil || json.Unmarshal(body, &got) != nil {
				t.Fatalf("%s: %v: %s", kind, err, body)
			}
		}
		if len(got.Begun) != len(n.begun) {
			t.Errorf("json has %d problems of %d", len(got.Begun), len(n.begun))
		}
		if len(got.Text) > 4000 || strings.ContainsAny(got.Text, "<>") || got.Mrkdwn == nil || *got.Mrkdwn {
			t.Errorf("slack: %q", got.Text)
		}
		inner := strings.TrimSuffix(strings.TrimPrefix(got.Content, "```\n"), "\n```")
		if len(got.Content) > 2000 || len(inner) != len(got.Content)-8 || strings.Contains(inner, "`") ||
			got.Mentions.Parse == nil || len(got.Mentions.Parse) > 0 {
			t.Errorf("discord: %q, mentions %v", got.Content, got.Mentions)
		}
		header, body, _ := m.body(state.WebhookNtfy)
		if len(body) > 4096 || !utf8.Valid(body) || header.Get("Title") != m.Title || header.Get("Priority") != "high" {
			t.Errorf("ntfy: %v %q", header, body)
		}
		if strings.Count(string(body), "\nerror: ")+1 < len(n.begun) && !strings.Contains(string(body), " more: see") {
			t.Errorf("problems are left out in silence: %q", body)
		}
	})
}
