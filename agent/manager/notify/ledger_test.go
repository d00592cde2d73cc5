package notify

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
)

// TestLedger has a line for each service, with a character for each second: an error, a warning, an info, or nothing.
// The grace time is 4 s. While the receiver's line has an x, it fails; at an L another leader begins, and at a ? the
// look is incomplete.
func TestLedger(t *testing.T) {
	for name, c := range map[string]struct{ a, b, receiver, want string }{
		"begun and over":      {a: "eeeeeee", want: "4 +a, 11 -a"},
		"too short":           {a: "eeee.eeee.www"},
		"an info":             {a: "iiiiiiiiiiii"},
		"a crash loop":        {a: "ewewewew..ewewe", want: "4 +a, 19 -a"},
		"worse":               {a: "wwwwwweeeeeww", want: "4 +a, 10 +a, 17 -a"},
		"one cause":           {a: "eeeeeeeee", b: ".eeeeeeee", want: "5 +a +b, 13 -a -b"},
		"not held for long":   {a: "eeeeeeeeeeee", b: "...eeeeeeeee", want: "6 +a, 7 +b, 16 -a -b"},
		"tried again":         {a: "eeeeeeeeee", receiver: "xxxxxxx", want: "7 +a, 14 -a"},
		"over before it came": {a: "eeeeee", receiver: "xxxxxxxxxxxx", want: "12 -a"},
		"a new leader":        {a: "eeeeeeeeeeeeee", receiver: "......L", want: "4 +a, 18 -a"},
		"over under the next": {a: "eeeeee", receiver: ".......L", want: "4 +a, 11 -a"},
		"without metrics":     {a: "eeeee.......ee", receiver: ".....L??????", want: "4 +a, 18 -a"},
	} {
		l, got := newLedger(4*time.Second, nil), []string{}
		for second := range 30 {
			at := func(line string) byte { return (line + strings.Repeat(".", 30))[second] }
			if at(c.receiver) == 'L' {
				l = newLedger(l.grace, l.reported())
			}
			var problems []health.Problem
			for i, line := range []string{c.a, c.b} {
				severity := map[byte]string{'e': health.Error, 'w': health.Warning, 'i': health.Info}[at(line)]
				if id := "ab"[i : i+1]; severity != "" {
					problems = append(problems, health.Problem{Severity: severity, Kind: health.KindService, ID: id,
						Name: id, Text: fmt.Sprint(second), Command: "meshswarm service " + severity})
				}
			}
			l.observe(time.Unix(int64(second), 0), problems, at(c.receiver) != '?')
			n, due := l.due()
			if !due {
				continue
			}
			l.sent(n, at(c.receiver) != 'x')
			if at(c.receiver) == 'x' {
				continue
			}
			text := fmt.Sprint(second)
			for _, p := range n.begun {
				text += " +" + p.Name
			}
			for _, p := range n.over {
				text += " -" + p.Name
			}
			got = append(got, text)
		}
		if text := strings.Join(got, ", "); text != c.want {
			t.Errorf("%s: the messages are %q, want %q", name, text, c.want)
		}
	}
}

func TestThousandNodesAreOneMessage(t *testing.T) {
	var problems []health.Problem
	for i := range 1000 {
		problems = append(problems, health.Problem{Severity: health.Error, Kind: health.KindNode, ID: fmt.Sprint(i)})
	}
	l, messages := newLedger(time.Second, nil), 0
	for second := range 10 {
		l.observe(time.Unix(int64(second), 0), problems, true)
		if n, due := l.due(); due {
			messages++
			if !strings.HasSuffix(n.begun[maxProblems].Text, ": 900") {
				t.Errorf("the rest is %+v", n.begun[maxProblems])
			}
			l.sent(n, true)
		}
	}
	if messages != 1 || len(l.reported()) != maxProblems+1 {
		t.Errorf("%d messages, and %d problems are stored", messages, len(l.reported()))
	}
}
