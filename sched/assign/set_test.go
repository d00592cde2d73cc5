package assign

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

// TestSharesAreSplit: changes that are too long for one share are split into several, and assembled again.
func TestSharesAreSplit(t *testing.T) {
	s := share{Network: "net", Full: true}
	for _, id := range []string{"a", "b", "c", "d"} {
		s.Services = append(s.Services, sharedService{ID: id, Name: strings.Repeat("x", shareText/3)})
	}
	messages := s.encode()
	if len(messages) != 2 {
		t.Errorf("%d messages", len(messages))
	}
	p := NewSet()
	for _, m := range messages {
		if !IsShare(m) {
			t.Error("not known as a share")
		}
		if err := p.Share(m); err != nil {
			t.Fatal(err)
		}
	}
	a, err := p.Apply(state.Delta{Full: true, Shares: len(messages)})
	if err != nil || len(a.Services) != 4 {
		t.Errorf("%d services, %v", len(a.Services), err)
	}
}

// TestSetRefuses: updates that do not fit together are errors, until there is a full one.
func TestSetRefuses(t *testing.T) {
	full := share{Network: "net", Full: true, Endpoints: []sharedEndpoint{{ID: "t", Name: "web.1.",
		Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.2")}, State: state.EndpointUp}}}
	serving := func(id string) share {
		return share{Network: "net", States: map[string]state.EndpointState{id: state.EndpointServing}}
	}
	p := NewSet()
	tell := func(d state.Delta, shares ...share) (state.Assignments, error) {
		var errs []error
		for _, s := range shares {
			errs = append(errs, p.Share(s.encode()[0]))
		}
		a, err := p.Apply(d)
		return a, errors.Join(append(errs, err)...)
	}
	if _, err := tell(state.Delta{Shares: 1}, serving("t")); err == nil {
		t.Error("changes of what was never told")
	}
	old, err := tell(state.Delta{Full: true, Shares: 1}, serving("left out"), full)
	if err != nil || old.Endpoints["t"].Name != "web.1.t" {
		t.Fatalf("%+v, %v", old, err)
	}
	now, err := tell(state.Delta{Shares: 1}, serving("t"))
	if err != nil || now.Endpoints["t"].State != state.EndpointServing || old.Endpoints["t"].State != state.EndpointUp {
		t.Errorf("%+v, before %+v, %v", now, old, err)
	}
	if _, err := tell(state.Delta{Shares: 1}, serving("other")); err == nil {
		t.Error("state of an unknown endpoint")
	}
	if _, err := tell(state.Delta{Shares: 2}, full); err == nil {
		t.Error("a share is missing")
	}
}

// FuzzShare: a Set refuses a share, or has exactly its rows afterwards. A share changes no earlier result, and leaves
// nothing after the next full update. The input is tried as a message, and as the text in one, since few changes of a
// compressed text can be inflated.
//
//test:tags fuzzed
func FuzzShare(f *testing.F) {
	first := share{
		Network: "net", Full: true, Networks: []state.AssignedNetwork{{ID: "net"}},
		Services:  []sharedService{{ID: "s", Name: "web"}},
		Endpoints: []sharedEndpoint{{ID: "t", Service: "s", State: state.EndpointUp}, {ID: "u", Service: "s"}},
	}
	draining := map[string]state.EndpointState{"t": state.EndpointDraining}
	for _, s := range []share{
		first,
		{Common: true, Full: true, Nodes: []state.AssignedNode{{ID: "n"}}},
		{Network: "net", Full: true, Services: []sharedService{{ID: "other"}}},
		{Network: "net", Remove: state.Removals{Endpoints: []string{"u"}, Services: []string{"s"}}, States: draining},
		{Network: "net", Remove: state.Removals{Endpoints: []string{"t"}}, States: draining},
		{Network: "unknown"},
	} {
		text, err := json.Marshal(s)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
		f.Add(s.encode()[0])
	}
	f.Add([]byte{shareFormat})
	full := first.encode()[0]
	f.Fuzz(func(t *testing.T, input []byte) {
		messages := [][]byte{input}
		if s := (share{}); json.Unmarshal(input, &s) == nil {
			messages = append(messages, s.encode()...)
		}
		for _, message := range messages {
			p := NewSet()
			reset := func() state.Assignments {
				err := p.Share(full)
				a, err2 := p.Apply(state.Delta{Full: true, Shares: 1})
				if err = errors.Join(err, err2); err != nil {
					t.Fatalf("a full update is refused: %v", err)
				}
				return a
			}
			before := reset()
			want := fmt.Sprint(before)
			if p.Share(message) == nil {
				s, _ := decodeShare(message)
				after, err := p.Apply(state.Delta{Shares: 1})
				checkShare(t, s, before, after, err)
			}
			if got := fmt.Sprint(before); got != want {
				t.Errorf("an earlier result became %s, it was %s", got, want)
			}
			if got := fmt.Sprint(reset()); got != want {
				t.Errorf("after a full update: %s, want %s", got, want)
			}
		}
	})
}

// checkShare checks what a share made of a Set whose only topic was the network "net".
func checkShare(t *testing.T, s share, before, after state.Assignments, err error) {
	t.Helper()
	known := s.Network == "net" && !s.Common
	// ids returns the rows that the share's topic has afterwards, and those of all topics.
	ids := func(old iter.Seq[string], removed []string, n int, id func(int) string) (topic, all []string) {
		if known && !s.Full {
			topic = slices.DeleteFunc(slices.Collect(old), func(id string) bool { return slices.Contains(removed, id) })
		}
		for i := range n {
			topic = append(topic, id(i))
		}
		all = slices.Clone(topic)
		if !known {
			all = slices.AppendSeq(all, old)
		}
		slices.Sort(all)
		return topic, slices.Compact(all)
	}
	_, networks := ids(maps.Keys(before.Networks), s.Remove.Networks, len(s.Networks),
		func(i int) string { return s.Networks[i].ID })
	_, services := ids(maps.Keys(before.Services), s.Remove.Services, len(s.Services),
		func(i int) string { return s.Services[i].ID })
	inTopic, endpoints := ids(maps.Keys(before.Endpoints), s.Remove.Endpoints, len(s.Endpoints),
		func(i int) string { return s.Endpoints[i].ID })
	fits := known || s.Full
	for id, want := range s.States {
		fits = fits && slices.Contains(inTopic, id)
		if got := after.Endpoints[id].State; err == nil && known && got != want {
			t.Errorf("endpoint %q has the state %v, want %v", id, got, want)
		}
	}
	if fits != (err == nil) {
		t.Fatalf("%+v fits: %v, but the error is %v", s, fits, err)
	}
	got := [][]string{
		slices.Sorted(maps.Keys(after.Networks)), slices.Sorted(maps.Keys(after.Services)),
		slices.Sorted(maps.Keys(after.Endpoints)),
	}
	if want := [][]string{networks, services, endpoints}; fits && !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("%+v leaves the networks, services and endpoints %q, want %q", s, got, want)
	}
}
