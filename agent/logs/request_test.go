package logs

import (
	"net/url"
	"strings"
	"testing"
	"time"
)

// TestRequestLines: these lines are on the disks of nodes, so they never change.
func TestRequestLines(t *testing.T) {
	for want, r := range map[string]Request{
		"502 GET a.test/x dur=1234ms task=t1 reason=no-answer": {
			Status: 502, Method: "GET", Host: "a.test", Path: "/x", Duration: 1234 * time.Millisecond, Task: "t1",
			Reason: "no-answer",
		},
		"502 GET a.test/ dur=0ms task=t1 reason=refused port=81": {
			Status: 502, Method: "GET", Host: "a.test", Path: "/", Task: "t1", Reason: "refused", Port: 81,
		},
		"200 PUT a.test/ dur=0.3ms client=::1 bytes=7": {
			Status: 200, Method: "PUT", Host: "a.test", Path: "/", Duration: 300 * time.Microsecond, Client: "::1",
			Bytes: 7,
		},
	} {
		if got := string(r.AppendLine(nil)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if got, err := ParseRequest([]byte(want + " later=1")); got != r || err != nil {
			t.Errorf("%q is read as %+v: %v", want, got, err)
		}
	}
}

// FuzzRequest: whatever a client sends stays one short line of printable text, and cannot pass for another field.
func FuzzRequest(f *testing.F) {
	f.Add("GET", "a.test", "/x")
	f.Add("G T", "a/b reason=auth", "/\x1b[2J\r\n200 GET task=x \u202e\xff")
	f.Add("", "", strings.Repeat("\x00", 5000))
	f.Fuzz(func(t *testing.T, method, host, path string) {
		r := Request{Status: 503, Method: method, Host: host, Path: path, Reason: "no-task"}
		line := r.AppendLine(nil)
		if strings.ContainsFunc(string(line), func(c rune) bool { return c < ' ' || c > '~' }) || len(line) > 4<<10 {
			t.Errorf("the line is %q", line)
		}
		got, err := ParseRequest(line)
		got.Method, got.Host, got.Path = method, host, path
		if got != r || err != nil {
			t.Errorf("%q is read as %+v: %v", line, got, err)
		}
		_, _ = ParseRequest([]byte(path))
	})
}

func TestStatusFilter(t *testing.T) {
	for pattern, want := range map[string]string{
		"": "200 502 510", "5xx": "502 510", "50x": "502", "510": "510", "2xx": "200", "404": "",
		"5": "refused", "xxx": "refused", "5x2": "refused", "502\n": "refused",
	} {
		q, err := ParseQuery("", url.Values{"kind": {"requests"}, "status": {pattern}})
		var got []string
		for _, status := range []string{"200", "502", "510"} {
			source := Source{Kind: Requests, Failed: status >= "500"}
			l := Line{Stream: Stdout, Text: []byte(status + " GET a.test/502")}
			if q.Selects(&source) && NewMatcher(q).Matches(l) {
				got = append(got, status)
			}
		}
		if err != nil {
			got = []string{"refused"}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: got %q, want %q", pattern, got, want)
		}
	}
}
