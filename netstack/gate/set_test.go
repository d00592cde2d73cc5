package gate

import (
	"net/netip"
	"testing"
)

func TestCallersWaitUncounted(t *testing.T) {
	caller, other := netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.0.3")
	members := map[netip.Addr]string{caller: "blog", other: "blog"}
	waking := Spec{Stack: "blog", Idle: idle, Closed: true, Limit: idle, Callers: []netip.Addr{caller}}
	call := func(f fixture) <-chan error {
		f.Apply(map[string]Spec{"web": waking}, members, func() {})
		result := make(chan error, 1)
		go func() { result <- f.Of("web", caller).Pass(f.t.Context(), because("a sibling")) }()
		f.wantWaiting(result)
		return result
	}

	run(t, "until the routes are there", asleep, func(f fixture) {
		result := call(f)
		f.wantUsage()
		if f.Of("web", other) != nil {
			f.t.Error("a task that is no caller has a gate")
		}

		f.Apply(map[string]Spec{"web": awake}, members, func() {
			if f.Of("web", caller).IsOpen() {
				f.t.Error("a caller passes before the routes have changed")
			}
		})
		f.want(result, nil)
		f.wantUsage()
	})
	run(t, "until the limit", asleep, func(f fixture) {
		result := call(f)
		f.after(waking.Limit)
		f.want(result, nil)
	})
}
