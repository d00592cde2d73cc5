package allowlist

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestReduce(t *testing.T) {
	const list List = `ID Tags Spec{Name Global{} Labels:l} Ways{*} Err:t Source:n`
	for answer, want := range map[string]string{
		`{"ID":18446744073709551615,"New":"x"}`:             `{"ID":18446744073709551615}`,
		`[{"ID":1,"id":"x"},"x",{"Spec":null}]`:             `[{"ID":1},{"Spec":null}]`,
		`{"Source":["data","/srv/x","./x"]}`:                `{"Source":["data"]}`,
		`{"ID":"at https://me:x@ca.test/a@b"}`:              `{"ID":"at https://ca.test/a@b"}`,
		`[]`:                                                `[]`,
		`{"ID":{"New":"x"},"Tags":["a",{"New":"x"}]}`:       `{"Tags":["a"]}`,
		`{"Spec":"x","Err":{"New":"x"}}`:                    `{}`,
		`{"Spec":[{"Name":"a","Env":["x"]}]}`:               `{"Spec":[{"Name":"a"}]}`,
		`{"Spec":{"Global":{"New":"x"},"Labels":["k=x"]}}`:  `{"Spec":{"Global":{},"Labels":[]}}`,
		`{"Ways":{"a":"direct","b":{"New":"x"}}}`:           `{"Ways":{"a":"direct"}}`,
		`{"Err":["started","x"]}`:                           `{"Err":["started","` + reason.Hidden + `"]}`,
		`{"Spec":{"Labels":{"k":"x","meshswarm.k":"x"}}}`:   `{"Spec":{"Labels":{}}}`,
		`{"Spec":{"Labels":{"meshswarm.version.of":"db"}}}`: `{"Spec":{"Labels":{"meshswarm.version.of":"db"}}}`,
	} {
		if got, err := list.Reduce([]byte(answer)); err != nil || string(got) != want+"\n" {
			t.Errorf("%s: %s %v, want %s", answer, got, err, want)
		}
	}
	for _, answer := range []string{"", "PW=x", `[{"ID":1},{"ID"`} {
		if got, err := list.Reduce([]byte(answer)); err == nil {
			t.Errorf("%q: %s", answer, got)
		}
	}
}

// TestCopy: both ways to apply a list have the same result, with a value in every field of each type.
func TestCopy(t *testing.T) {
	testCopy[swarm.Service](t, Service)
	testCopy[swarm.Task](t, Task)
	testCopy[swarm.Node](t, Node)
	testCopy[swarm.Config](t, Content)
	testCopy[network.Summary](t, Network)
	testCopy[events.Message](t, Event)
	testCopy[api.Stats](t, Stats)
	testCopy[map[string]state.Runs](t, Runs)
}

func testCopy[T any](t *testing.T, list List) {
	t.Helper()
	value := goldentest.Filled[T]()
	whole, _ := json.Marshal(value)
	reduced, err := list.Reduce(whole)
	var want T
	if err := errors.Join(err, json.Unmarshal(reduced, &want)); err != nil {
		t.Fatal(err)
	}
	wantJSON, _ := json.Marshal(want)
	if got, _ := json.Marshal(Copy(list, value)); string(got) != string(wantJSON) {
		t.Errorf("%T:\n got %s\nwant %s", value, got, wantJSON)
	}
	if after, _ := json.Marshal(value); string(after) != string(whole) {
		t.Errorf("%T was changed", value)
	}
}

func FuzzReduce(f *testing.F) {
	f.Add(`[{"ID":"a","Spec":{"Labels":{"k":"v"},"TaskTemplate":{"ContainerSpec":{"Env":["A=b"]}}}}]`)
	f.Fuzz(func(t *testing.T, answer string) {
		if got, err := Service.Reduce([]byte(answer)); err == nil && len(got) > 0 && !json.Valid(got) {
			t.Errorf("not JSON: %s", got)
		}
	})
}
