package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/net/websocket"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestActions(t *testing.T) {
	v := start(t, newManager(t, "one"))
	for body, want := range map[string]string{
		`{"Do":"service.scale","Target":"a","Value":"3"}`:  `["service" "scale" "--" "a=3"] .`,
		`{"Do":"service.run","Target":"a"}`:                `["service" "run" "--" "a"] .`,
		`{"Do":"stack.stop","Target":"a"}`:                 `["stack" "stop" "--wait-timeout=0" "--" "a"] .`,
		`{"Do":"stack.start","Target":"a"}`:                `["stack" "start" "--wait-timeout=0" "--" "a"] .`,
		`{"Do":"stack.rollback","Target":"a","Value":"2"}`: `["stack" "rollback" "--force" "--" "a" "2"] .`,
		`{"Do":"service.update","Target":"--help","Value":"x --env-add {target}"}`: `["service" "update" ` +
			`"--image=x --env-add {target}" "--" "--help"] .`,
		`{"Do":"secret.rotate","Target":"a","Value":"/etc/passwd","Content":"bmV3"}`: `["secret" "rotate" ` +
			`"--" "a" "-"] new.`,
		`{"Do":"node.remove","Target":"fail"}`:                                `["node" "rm" "--" "fail"] it failed.`,
		`{"Do":"stack.plan","Target":"a","Variables":"B=c","Content":"bmV3"}`: `<a>{a B=c false true} new.`,

		`{"Do":"node.remove","Target":"printed"}`: `["node" "rm" "--" "printed"] ` +
			`printed: Error response from daemon: too manytoo many.`,

		`{"Do":"stack.deploy","Prune":true}`: `<from-file>{  true false} .`,
		`{"Do":"swarm.leave","Target":"a"}`:  `there is no action "swarm.leave"`,
		`{"Do":"service.remove"}`:            `the action has no target`,

		`{"Do":`: `read the action: unexpected end of JSON input`,
	} {
		r, got := v.do("POST", "/api/action", body), ""
		if r.StatusCode != 200 {
			text, _ := io.ReadAll(r.Body)
			got = strings.TrimSpace(string(text))
		}
		for messages := json.NewDecoder(r.Body); messages.More(); {
			var m output
			if err := messages.Decode(&m); err != nil {
				t.Fatal(err)
			}
			if m.Stack != "" {
				got += "<" + m.Stack + ">"
			}
			got += m.Text + m.Error
			if m.Done {
				got += "."
			}
		}
		if got != want {
			t.Errorf("%s:\n got %s\nwant %s", body, got, want)
		}
	}
}

// slowCommands succeed after a time, unless their context ends first.
type slowCommands struct {
	echoCommands
	duration time.Duration
}

func (c slowCommands) Run(ctx context.Context, _ *client.Client, _ []string, _ Streams) error {
	select {
	case <-time.After(c.duration):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TestLongAction: a job or an update can take days, and its outcome is still the command's own.
func TestLongAction(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		const week = 7 * 24 * time.Hour
		cfg := Config{Managers: []*client.Client{nil}, Commands: slowCommands{duration: week}}
		s := &Server{cfg: cfg, watcher: newWatcher(cfg), outcomes: newOutcomes()}
		want := outcome{ID: "1", Title: "Run import", Ended: millis(time.Now().Add(week))}

		body := strings.NewReader(`{"Do":"service.run","Title":"Run import","Target":"import"}`)
		s.act(t.Context(), httptest.NewRecorder(), httptest.NewRequest("POST", "/api/action", body))

		tables, _ := s.outcomes.latest()
		if got := tables["outcomes"]["1"]; !bytes.Equal(got, encode(want)) {
			t.Errorf("the outcome of an action that takes a week is %s, want %s", got, encode(want))
		}
	})
}

func TestOutcomes(t *testing.T) {
	o := newOutcomes()
	expect := func(id, want string) {
		t.Helper()
		now, _ := o.latest()
		var row outcome
		_ = json.Unmarshal(now["outcomes"][id], &row) // it may be gone
		if got := fmt.Sprint(row.Title, ":", row.Ended > 0, ":", row.Error); got != want {
			t.Errorf("outcome %s is %q, want %q", id, got, want)
		}
	}

	slow, endSlow := o.begin("Rotate")
	first, endFirst := o.begin("Scale")
	endFirst(nil, nil)
	expect(first, "Scale:true:")
	for range maxOutcomes {
		_, end := o.begin("Restart")
		end(nil, nil)
	}
	expect(first, ":false:")
	expect(slow, "Rotate:false:")

	o.dismiss(slow)
	expect(slow, ":false:")
	endSlow(nil, errors.New("undone"))
	expect(slow, "Rotate:true:undone")
}

func TestLookup(t *testing.T) {
	m := newManager(t, "one")
	m.set("/meshswarm/services/abc/explain", map[string]int{"Wanted": 2})
	m.set("/meshswarm/volumes", 403)
	m.set("/meshswarm/webhooks", []map[string]string{{"Name": "ops"}})
	v := start(t, m)
	for path, want := range map[string]string{
		"explain?id=abc": `{"Value":{"Wanted":2}}`,
		"service?id=abc": `{"Error":"404 Not Found"}`,
		"webhooks":       `{"Value":[{"Name":"ops"}]}`,
		"volumes":        `{"Error":"403 Forbidden"}`,
	} {
		if got, _ := io.ReadAll(v.do("GET", "/api/lookup/"+path, "").Body); string(got) != want+"\n" {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
}

func TestTerminal(t *testing.T) {
	v := start(t, newManager(t, "one"))
	// talk sends each message, and expects the answer after it.
	talk := func(query string, dialogue ...string) {
		t.Helper()
		cfg, _ := websocket.NewConfig("ws"+v.origin[len("http"):]+"/api/terminal?"+query, v.origin)
		cfg.Protocol = []string{terminalProtocol, v.key}
		conn, err := cfg.DialContext(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		for i := 0; i < len(dialogue); i += 2 {
			if dialogue[i] != "" {
				_ = websocket.Message.Send(conn, dialogue[i])
			}
			for got := ""; !strings.Contains(got, dialogue[i+1]); {
				if err := websocket.Message.Receive(conn, &got); err != nil {
					t.Fatalf("after %s: %q, want %s: %v", dialogue[i], got, dialogue[i+1], err)
				}
			}
		}
	}
	talk("task=abc&command=sh+-c+'a+b'", "", `abc [\"sh\" \"-c\" \"a b\"]`, `{"Rows":24,"Columns":80}`, "24x80",
		`{"Rows":70000,"Columns":70000}`, "200x500",
		`{"Keys":"\u001b[9;7H\u001b[6n"}`, `"X":6,"Y":8`,
		`{"Keys":"hello\n"}`, "hello", `{"Keys":"\u0004"}`, `{"Done":true}`)
	talk("task=abc&command=sh+'a", "", "quotes")
	talk("task=../abc&command=sh", "", "name a task")
}

// TestTerminalHangsUp: a shell ends when its page has gone. Otherwise the server would wait for it.
func TestTerminalHangsUp(t *testing.T) {
	v := start(t, newManager(t, "one"))
	cfg, _ := websocket.NewConfig("ws"+v.origin[len("http"):]+"/api/terminal?task=abc&command=sh", v.origin)
	cfg.Protocol = []string{terminalProtocol, v.key}
	conn, err := cfg.DialContext(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	conn.Close()
	ended := make(chan struct{})
	go func() { v.server.requests.Wait(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Fatal("the command still runs")
	}
}
