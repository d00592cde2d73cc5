package netstack

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/log"
)

// gvisorLog passes gVisor's warnings to the logger of the latest proxy, at the debug level. They are about single
// packets, which any client can cause, and would otherwise go to standard error. gVisor's log is global.
type gvisorLog struct{ to atomic.Pointer[slog.Logger] }

var redirectedLog = sync.OnceValue(func() *gvisorLog {
	l := new(gvisorLog)
	log.SetLevel(log.Warning) // first, because some of gVisor's packages keep the logger that SetTarget replaces
	log.SetTarget(l)
	return l
})

// Emit implements log.Emitter.
func (l *gvisorLog) Emit(_ int, _ log.Level, _ time.Time, format string, args ...any) {
	if to := l.to.Load(); to != nil {
		to.Debug("gVisor warns", "text", fmt.Sprintf(format, args...))
	}
}
