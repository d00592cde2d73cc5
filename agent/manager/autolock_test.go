package manager

import (
	"errors"
	"testing"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// A manager seals its key as the swarm's state demands, unless that state is older than the key's present lock: then it
// is replaying the log. On the leader the state is right whatever its version, as it may come from a backup.
func TestAutolock(t *testing.T) {
	key, err := secrets.NewSealKey()
	if err != nil {
		t.Fatal(err)
	}
	on, off := secrets.Lock{Key: key, Version: 1}, secrets.Lock{}
	locked := &state.Cluster{UnlockKey: secrets.FormatUnlockKey(key), LockVersion: 1}
	failed := errors.New("no space left on device")
	for name, c := range map[string]struct {
		current secrets.Lock
		cluster *state.Cluster
		leads   bool
		fails   error
		want    *secrets.Lock // nil: the key stays as it is
		done    bool
	}{
		"no cluster yet":              {cluster: nil, done: true},
		"switched on":                 {current: off, cluster: locked, want: &on, done: true},
		"the key cannot be written":   {current: off, cluster: locked, fails: failed, want: &on},
		"an old entry of the log":     {current: on, cluster: &state.Cluster{}},
		"a backup from before":        {current: on, cluster: &state.Cluster{}, leads: true, want: &off, done: true},
		"a state that cannot be read": {current: off, cluster: &state.Cluster{UnlockKey: "x", LockVersion: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			var got *secrets.Lock
			lock := func(l secrets.Lock) error { got = &l; return c.fails }
			done, err := applyAutolock(c.current, lock, c.cluster, c.leads)
			if done != c.done || (c.fails != nil && !errors.Is(err, c.fails)) {
				t.Errorf("done %t, %v", done, err)
			}
			if (got == nil) != (c.want == nil) || (got != nil && !got.Equal(*c.want)) {
				t.Errorf("the key's lock is %v, not %v", got, c.want)
			}
		})
	}
}
