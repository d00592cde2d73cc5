package web

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/logs"
)

func TestJSONHasThePortOfARefusal(t *testing.T) {
	for record, want := range map[string]string{
		"502 GET a.test/ dur=1ms task=t1 reason=refused port=81": `"Reason":"refused","Port":81}`,
		"500 GET a.test/ dur=1ms task=t1 reason=task":            `"Reason":"task"}`,
	} {
		got := appendJSON(nil, logs.Line{Source: &logs.Source{}, Text: []byte(record)})
		if !strings.HasSuffix(string(got), want+"\n") {
			t.Errorf("%q becomes %s, which does not end with %s", record, got, want)
		}
	}
}
