package locks

import (
	"testing"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/sentry/platform"
	_ "gvisor.dev/gvisor/pkg/sentry/platform/systrap"
	"gvisor.dev/gvisor/pkg/sync"
	"gvisor.dev/gvisor/runsc/boot/filter/config"
)

// The sentry's filter allows locks. Without directfs it allows no call that could leave a directory whose descriptor
// the gofer has given away for its locks.
func TestFilter(t *testing.T) {
	systrap, err := platform.Lookup("systrap")
	if err != nil {
		t.Fatal(err)
	}
	for _, hostNetwork := range []bool{false, true} {
		allowed, _ := config.Rules(config.Options{
			Platform: systrap.PrecompiledSeccompInfo()[0], HostNetwork: hostNetwork,
		})
		for number, want := range map[uintptr]bool{
			unix.SYS_FLOCK: true, unix.SYS_SOCKET: hostNetwork, unix.SYS_OPENAT2: false,
			unix.SYS_OPENAT: sync.RaceEnabled, // for the reports of the race detector
			unix.SYS_FCHDIR: false, unix.SYS_GETDENTS64: false, unix.SYS_UNLINKAT: false, unix.SYS_FCHMODAT: false,
		} {
			if allowed.Has(number) != want {
				t.Errorf("system call %d is allowed: %t, with the machine's network: %t", number, !want, hostNetwork)
			}
		}
	}
}
