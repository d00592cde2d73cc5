package csi

import "testing"

// The machine sees the mounts of a managed plugin where Docker propagates them, in whichever directory of the plugin.
func TestHostPath(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ propagated, inside, want string }{
		{"/data/published", "/data/published", "/p/propagated-mount"},
		{"/data/published", "/data", "/p/rootfs/data"},
		{"/data", "/data/published", "/p/propagated-mount/published"},
		{"/data/", "/data", "/p/propagated-mount"},
		{"/", "/data", "/p/propagated-mount/data"},
		{"/data/pub", "/data/published", "/p/rootfs/data/published"},
		{"", "/data/published", "/p/rootfs/data/published"},
	} {
		if got := hostPath("/p", tt.propagated, tt.inside); got != tt.want {
			t.Errorf("with %q propagated %s is %s, not %s", tt.propagated, tt.inside, got, tt.want)
		}
	}
}
