package engine

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"

	"github.com/meshswarm/meshswarm/engine/apparmor"
)

// appArmor loads the profile of containers for an engine that runs as root, as Docker loads its own. An account's
// engine depends on the step that doctor prints.
type appArmor struct {
	mu sync.Mutex // lets one start load the profile, while the others wait for it
	// failed is set after the first failure, whose cause is usually permanent, such as being in a container.
	failed bool
}

// load is called when the engine starts, so that doctor can tell whether it works. It is called again before each
// container starts, because aa-remove-unknown unloads a profile that has no file.
func (a *appArmor) load(ctx context.Context, log *slog.Logger) {
	if os.Geteuid() != 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failed || !errors.Is(apparmor.Check(), apparmor.ErrNotLoaded) {
		return
	}
	if err := apparmor.Load(ctx); err != nil && ctx.Err() == nil {
		a.failed = true
		log.Warn("load the AppArmor profile of containers: the machine's profiles apply to their programs", "err", err)
	}
}
