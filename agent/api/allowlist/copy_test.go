package allowlist_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
)

// TestCopy: both ways to apply a list have the same result, with a value in every field of each type.
func TestCopy(t *testing.T) {
	testCopy[swarm.Service](t, allowlist.Service)
	testCopy[swarm.Task](t, allowlist.Task)
	testCopy[swarm.Node](t, allowlist.Node)
	testCopy[swarm.Config](t, allowlist.Content)
	testCopy[network.Summary](t, allowlist.Network)
	testCopy[events.Message](t, allowlist.Event)
	testCopy[api.Stats](t, allowlist.Stats)
	testCopy[map[string]state.Runs](t, allowlist.Runs)
}

func testCopy[T any](t *testing.T, list allowlist.List) {
	t.Helper()
	value := goldentest.Filled[T]()
	whole, _ := json.Marshal(value)
	reduced, err := list.Reduce(whole)
	var want T
	if err := errors.Join(err, json.Unmarshal(reduced, &want)); err != nil {
		t.Fatal(err)
	}
	wantJSON, _ := json.Marshal(want)
	if got, _ := json.Marshal(allowlist.Copy(list, value)); string(got) != string(wantJSON) {
		t.Errorf("%T:\n got %s\nwant %s", value, got, wantJSON)
	}
	if after, _ := json.Marshal(value); string(after) != string(whole) {
		t.Errorf("%T was changed", value)
	}
}
