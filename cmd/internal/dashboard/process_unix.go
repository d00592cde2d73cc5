//go:build unix

package dashboard

import (
	"os/signal"
	"syscall"
)

// allowBackground lets a read of the terminal fail in the background, instead of stopping the process.
func allowBackground() { signal.Ignore(syscall.SIGTTIN) }

func detached() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
