package access

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/raft/state"
)

func TestReduce(t *testing.T) {
	rule := &Rule{fields: parseFields(`ID Tags Spec{Name Global{} Labels:l} Ways{*} Err:t`)}
	for answer, want := range map[string]string{
		`{"ID":18446744073709551615,"New":"x"}`:             `{"ID":18446744073709551615}`,
		`[{"ID":1,"id":"x"},"x",{"Spec":null}]`:             `[{"ID":1},{"Spec":null}]`,
		`[]`:                                                `[]`,
		`{"ID":{"New":"x"},"Tags":["a",{"New":"x"}]}`:       `{"Tags":["a"]}`,
		`{"Spec":"x","Err":{"New":"x"}}`:                    `{}`,
		`{"Spec":[{"Name":"a","Env":["x"]}]}`:               `{"Spec":[{"Name":"a"}]}`,
		`{"Spec":{"Global":{"New":"x"},"Labels":["k=x"]}}`:  `{"Spec":{"Global":{},"Labels":[]}}`,
		`{"Ways":{"a":"direct","b":{"New":"x"}}}`:           `{"Ways":{"a":"direct"}}`,
		`{"Err":["started","x"]}`:                           `{"Err":["started","` + Hidden + `"]}`,
		`{"Spec":{"Labels":{"k":"x","meshswarm.k":"x"}}}`:   `{"Spec":{"Labels":{}}}`,
		`{"Spec":{"Labels":{"meshswarm.version.of":"db"}}}`: `{"Spec":{"Labels":{"meshswarm.version.of":"db"}}}`,
	} {
		if got, err := rule.Reduce([]byte(answer)); err != nil || string(got) != want+"\n" {
			t.Errorf("%s: %s %v, want %s", answer, got, err, want)
		}
	}
	for _, answer := range []string{"", "PW=x", `[{"ID":1},{"ID"`} {
		if got, err := rule.Reduce([]byte(answer)); err == nil {
			t.Errorf("%q: %s", answer, got)
		}
	}
}

// TestText: a viewer gets the known beginning of a message, and nothing of what it quotes.
func TestText(t *testing.T) {
	for _, message := range []string{
		"", "task: non-zero exit (3)", "node2 is at it: preparing", "service web not found",
		"update paused due to failure or early termination of task q1w2",
		state.UnreachableMessage, "unreachable: node node2 is down; " + state.WhyHookWaits,
		"failure of pre_start task q1w2, which had not finished after 10m0s",
		"no suitable node (insufficient resources on 3 nodes: 8GiB of memory)",
		"ended (failed: task: non-zero exit (1)) and is not restarted: the 3 attempts are used up",
	} {
		if got := Text(message); got != message {
			t.Errorf("%q became %q", message, got)
		}
	}
	for _, c := range []struct{ start, rest, closing string }{
		{"", "hidden", ""},
		{"", "startedhidden", ""},
		{"start container", `: exec: "hidden": executable file not found`, ""},
		{"task: non-zero exit (1): dockerexec: unhealthy container", ": hidden", ""},
		{"no suitable node (scheduling constraints not satisfied on 3 nodes", ": node.labels.down == hidden)", ")"},
		{"image reg.example/web:1: not on this node and cannot be pulled", ": login hidden", ""},
	} {
		if got, want := Text(c.start+c.rest), strings.TrimSpace(c.start+c.closing+" "+Hidden); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func FuzzReduce(f *testing.F) {
	f.Add(`[{"ID":"a","Spec":{"Labels":{"k":"v"},"TaskTemplate":{"ContainerSpec":{"Env":["A=b"]}}}}]`)
	rule := rules()["GET /services"]
	f.Fuzz(func(t *testing.T, answer string) {
		if got, err := rule.Reduce([]byte(answer)); err == nil && len(got) > 0 && !json.Valid(got) {
			t.Errorf("not JSON: %s", got)
		}
	})
}
