package command

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// `ufw limit ssh` refuses the sixth connection within 30 s, and counts those that it refuses. This pace allows five.
const (
	// LoginInterval is the time between two logins to a machine after the first loginBurst, once they are paced.
	LoginInterval = 10 * time.Second
	loginBurst    = 2
)

// loginPace spaces a command's ssh logins to each machine. The zero value lets all of them pass at once.
type loginPace struct {
	mu sync.Mutex
	// byMachine is nil until PaceLogins.
	byMachine map[string]*rate.Limiter
}

// PaceLogins is for a command that logs in to a machine again and again. From now on, its logins stay below the usual
// limits of firewalls, including the logins that carry its requests to a manager.
func (p *Program) PaceLogins() {
	p.loginPace.mu.Lock()
	defer p.loginPace.mu.Unlock()

	p.loginPace.byMachine = map[string]*rate.Limiter{}
}

// AwaitLoginTurn returns when the command may log in at an ssh address.
func (p *Program) AwaitLoginTurn(ctx context.Context, host string) error {
	return p.loginPace.await(ctx, host)
}

func (lp *loginPace) await(ctx context.Context, host string) error {
	spec, err := ParseSSH(host)
	if err != nil {
		return err
	}

	if limiter := lp.limiterOf(spec.Host + ":" + spec.Port); limiter != nil {
		return limiter.Wait(ctx)
	}
	return nil
}

// limiterOf returns nil if logins are not paced.
func (lp *loginPace) limiterOf(machine string) *rate.Limiter {
	lp.mu.Lock()
	defer lp.mu.Unlock()

	if lp.byMachine != nil && lp.byMachine[machine] == nil {
		lp.byMachine[machine] = rate.NewLimiter(rate.Every(LoginInterval), loginBurst)
	}
	return lp.byMachine[machine]
}
