package notify

import (
	"cmp"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The values of message.Event.
const (
	eventProblems = "problems"
	eventPing     = "ping"
	eventTest     = "test"
)

// The receivers' limits for a text. Slack and Discord count characters, and ntfy bytes; here all are bytes.
const (
	maxSlack   = 4000
	maxDiscord = 2000
	maxNtfy    = 4096
)

// message is the body for the type json, and what the other bodies are made of.
type message struct {
	Event   string    `json:"Event"`
	Time    time.Time `json:"Time"`
	Swarm   string    `json:"Swarm"`
	SwarmID string    `json:"SwarmID"`
	// Manager is the name of the node that sends.
	Manager string    `json:"Manager"`
	Title   string    `json:"Title"`
	Begun   []problem `json:"Begun"`
	Over    []problem `json:"Over"`
}

type problem struct {
	state.ReportedProblem
	Command string `json:"Command,omitempty"`
}

// newMessage returns the message that the manager nodeID sends for an event.
func newMessage(event string, n news, v state.View, nodeID string) message {
	m := message{Event: event, Time: time.Now().UTC(), Manager: nodeID, Begun: []problem{}, Over: []problem{}}
	var name string
	if c := v.Cluster(); c != nil {
		name = reason.Clip(health.OneLine(c.Spec.Labels[state.LabelSwarmName]), maxName)
		m.Swarm, m.SwarmID = cmp.Or(name, c.Spec.Name), c.ID
	}
	if node := v.Node(nodeID); node != nil {
		m.Manager = reason.Clip(health.OneLine(node.Name()), maxName)
	}
	for _, s := range n.begun {
		p := problem{s.stored(), reason.Clip(s.Command, maxText)}
		p.Text = s.Text
		m.Begun = append(m.Begun, p)
	}
	for _, p := range n.over {
		m.Over = append(m.Over, problem{ReportedProblem: p})
	}
	var parts []string
	if len(m.Begun) > 0 {
		parts = append(parts, count(len(m.Begun), "new problem", "new problems"))
	}
	if len(m.Over) > 0 {
		parts = append(parts, count(len(m.Over), "problem resolved", "problems resolved"))
	}
	m.Title = fmt.Sprintf("%s (manager %s): %s", strings.TrimSpace("Swarm "+name), m.Manager,
		cmp.Or(strings.Join(parts, ", "), event))
	return m
}

func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprint(n, " ", many)
}

// text returns the title and as many problems as fit into limit bytes once they are escaped.
func (m message) text(limit int, escape func(string) string) string {
	var lines []string
	subject := func(p problem) string {
		return strings.TrimSpace(cmp.Or(p.Kind, health.KindSwarm) + " " + p.Name)
	}
	for _, p := range m.Begun {
		line := fmt.Sprintf("%s: %s %s", p.Severity, subject(p), p.Text)
		if p.Command != "" {
			line += "\n    " + p.Command
		}
		lines = append(lines, line)
	}
	for _, p := range m.Over {
		lines = append(lines, fmt.Sprintf("resolved: %s %s", subject(p), noLonger(p.Text)))
	}
	const rest = "\n… and %d more: see meshswarm status"
	text := escape(m.Title)
	for i, line := range lines {
		next := text + "\n" + escape(line)
		if len(next) > limit-len(rest)-len("000") {
			return text + fmt.Sprintf(rest, len(lines)-i)
		}
		text = next
	}
	return text
}

// noLonger words the end of a problem. It claims no recovery, because removing the object ends its problems, too.
// Only a plain state is negated: any other text is quoted.
func noLonger(text string) string {
	withoutReason, _, _ := strings.Cut(text, ": ")
	if rest, ok := strings.CutPrefix(withoutReason, "is "); ok && !strings.ContainsAny(rest, ",;") &&
		!strings.HasPrefix(rest, "not ") && !strings.HasPrefix(rest, "still ") {
		return "is no longer " + rest
	}
	return `no longer has the problem "` + text + `"`
}

// body returns the request for a type of webhook. Nodes and tasks choose parts of the text, so no receiver may read
// markup or mentions in it.
func (m message) body(kind string) (http.Header, []byte, error) {
	header := http.Header{"Content-Type": {"application/json"}}
	var value any = m
	switch kind {
	case state.WebhookSlack: // mentions and named links need <…>
		text := m.text(maxSlack, strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace)
		value = map[string]any{"text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false}
	case state.WebhookDiscord: // only a backtick ends a code block
		const fence, suppressEmbeds = "```", 1 << 2
		text := m.text(maxDiscord-2*len(fence+"\n"), strings.NewReplacer("`", "'").Replace)
		value = map[string]any{
			"content": fence + "\n" + text + "\n" + fence, "flags": suppressEmbeds,
			"allowed_mentions": map[string][]string{"parse": {}},
		}
	case state.WebhookNtfy:
		header.Set("Content-Type", "text/plain; charset=utf-8")
		header.Set("Title", mime.BEncoding.Encode("utf-8", m.Title))
		if slices.ContainsFunc(m.Begun, func(p problem) bool { return p.Severity == health.Error }) {
			header.Set("Priority", "high")
		}
		text := m.text(maxNtfy, func(line string) string { return line })
		return header, []byte(strings.TrimPrefix(text, m.Title+"\n")), nil
	}
	body, err := json.Marshal(value)
	return header, body, err
}
