package server

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestSearch(t *testing.T) {
	m := newManager(t, "one")
	v := start(t, m)
	search := func(query string) (result found) {
		t.Helper()
		if err := json.NewDecoder(v.do("GET", "/api/search?"+query, "").Body).Decode(&result); err != nil {
			t.Fatal(err)
		}
		return result
	}
	if got := search("stack=shop"); !strings.Contains(got.Error, "404") {
		t.Errorf("with a manager's error: %+v", got)
	}
	if got := search("since=soon"); !strings.HasPrefix(got.Error, "since:") {
		t.Errorf("with a wrong time: %+v", got)
	}

	m.set("/meshswarm/stacks/shop/logs", []byte(`s 0 {"Service":"shop_web","Hook":"pre_start","Deploy":7}`+"\n"+
		strings.Repeat("o 0 1000000 early\n", maxFound)+"e 0 2000000 late\nw node3 is down\n. end\n"))
	got := search("stack=shop")
	want := foundLine{Time: 2, Service: "shop_web", Hook: "pre_start", Deploy: 7, Text: "late"}
	if len(got.Lines) != maxFound || !got.More || got.Lines[maxFound-1] != want || len(got.Warnings) != 1 {
		t.Errorf("got %d lines, more: %t, warnings %q, error %q", len(got.Lines), got.More, got.Warnings, got.Error)
	}

	m.set("/meshswarm/logs", []byte(`s 0 {"Kind":"requests"}`+"\no 0 1 502 GET a.test/x dur=1ms reason=refused\n"))
	got = search("kind=requests")
	if len(got.Lines) != 1 || got.Lines[0].Request.Reason != "refused" || got.Error == "" {
		t.Errorf("from a stream that breaks off: %+v", got)
	}
}
