package apiserver

import (
	"fmt"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/control"
)

// The unlock key follows the spec: it exists while managers are to be locked, and changes when it is rotated.
func TestAutolock(t *testing.T) {
	fc := newFakeCluster(t)
	made := 0
	_, c := start(t, Config{Node: managerNode(fc), NewUnlockKey: func() (string, error) {
		made++
		return fmt.Sprintf("SWMKEY-1-%d", made), nil
	}})
	wantError(t, c.SwarmUnlock(t.Context(), swarm.UnlockRequest{UnlockKey: "x"}), cerrdefs.IsConflict,
		"swarm is not locked")
	for i, step := range []struct {
		on, rotate bool
		key        string
		version    uint64
	}{
		{key: ""},
		{rotate: true, key: ""},
		{on: true, key: "SWMKEY-1-1", version: 1},
		{on: true, key: "SWMKEY-1-1", version: 1},
		{on: true, rotate: true, key: "SWMKEY-1-2", version: 2},
		{key: "", version: 3},
		{on: true, rotate: true, key: "SWMKEY-1-3", version: 4},
	} {
		s, err := c.SwarmInspect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		s.Spec.EncryptionConfig.AutoLockManagers = step.on
		if err := c.SwarmUpdate(t.Context(), s.Version, s.Spec,
			swarm.UpdateFlags{RotateManagerUnlockKey: step.rotate}); err != nil {
			t.Fatal(err)
		}
		got, err := c.SwarmGetUnlockKey(t.Context())
		if v := fc.store.View().Cluster().LockVersion; err != nil || got.UnlockKey != step.key || v != step.version {
			t.Errorf("step %d: key %q, version %d, %v; want %q and %d",
				i, got.UnlockKey, v, err, step.key, step.version)
		}
	}
}

func TestUnlock(t *testing.T) {
	_, c := start(t, Config{Node: &fakeNode{status: control.Status{State: swarm.LocalNodeStateLocked, NodeID: "n"}}})
	wantError(t, c.SwarmUnlock(t.Context(), swarm.UnlockRequest{UnlockKey: "SWMKEY-1-wrong"}), cerrdefs.IsUnauthorized,
		"invalid key provided")
	wantError(t, c.SwarmLeave(t.Context(), false), cerrdefs.IsUnavailable, "encrypted and locked")
	_, err := c.SwarmInit(t.Context(), swarm.InitRequest{})
	wantError(t, err, cerrdefs.IsUnavailable, "already part of a swarm")
	if err := c.SwarmUnlock(t.Context(), swarm.UnlockRequest{UnlockKey: "SWMKEY-1-right"}); err != nil {
		t.Error(err)
	}
}

// A new swarm gets this program's heartbeat period if the docker command sends its default, and otherwise the period
// that the user has chosen.
func TestInitSpec(t *testing.T) {
	l := &fakeNode{status: control.Status{State: swarm.LocalNodeStateInactive}}
	_, c := start(t, Config{Node: l, NewSpec: func() swarm.Spec {
		return swarm.Spec{
			Dispatcher: swarm.DispatcherConfig{HeartbeatPeriod: time.Second},
			CAConfig:   swarm.CAConfig{NodeCertExpiry: 90 * 24 * time.Hour},
		}
	}})
	for asked, want := range map[time.Duration]time.Duration{
		0: time.Second, 5 * time.Second: time.Second, 2 * time.Second: 2 * time.Second,
	} {
		req := swarm.InitRequest{AutoLockManagers: true}
		req.Spec.Dispatcher.HeartbeatPeriod, req.Spec.CAConfig.NodeCertExpiry = asked, 2*time.Hour
		if _, err := c.SwarmInit(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		got := l.made.Spec
		if got.Dispatcher.HeartbeatPeriod != want || got.CAConfig.NodeCertExpiry != 2*time.Hour ||
			!got.EncryptionConfig.AutoLockManagers {
			t.Errorf("asked for %s: %+v", asked, got)
		}
	}
	req := swarm.InitRequest{}
	req.Spec.CAConfig.NodeCertExpiry = time.Minute
	_, err := c.SwarmInit(t.Context(), req)
	wantError(t, err, cerrdefs.IsInvalidArgument, "minimum certificate expiry")
}
