package command

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

const (
	// headStart is how long a manager may take to answer before the next one is asked, too.
	headStart = 300 * time.Millisecond
	// probeTimeout is longer than a manager waits for an election.
	probeTimeout = 20 * time.Second
)

// failover keeps a command at one of several managers for as long as that one accepts connections: some requests are
// about the manager's own engine. The zero value is ready.
type failover struct {
	mu     sync.Mutex
	chosen *endpoint
}

func (f *failover) dial(ctx context.Context, all []endpoint) (net.Conn, error) {
	f.mu.Lock()
	e := f.chosen
	f.mu.Unlock()
	if e != nil {
		if conn, err := e.dial(ctx); err == nil {
			return conn, nil
		}
	}
	e, err := firstAnswering(ctx, all)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	f.chosen = e
	f.mu.Unlock()
	return e.dial(ctx)
}

// firstAnswering returns the first manager that admits the caller. A manager that is cut off from the others does not.
func firstAnswering(ctx context.Context, all []endpoint) (*endpoint, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(all))
	done := make(chan int, len(all))
	for asked, answered := 0, 0; answered < len(all); {
		if i := asked; i < len(all) {
			asked++
			go func() {
				errs[i] = all[i].Probe(ctx)
				done <- i
			}()
		}
		select {
		case i := <-done:
			if answered++; errs[i] == nil {
				return &all[i], nil
			}
		case <-time.After(headStart):
		}
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	var reasons []string
	for _, err := range errs {
		if !slices.Contains(reasons, err.Error()) {
			reasons = append(reasons, err.Error())
		}
	}
	return nil, &unreachableError{strings.Join(reasons, "\n")}
}

// Probe returns why the manager does not serve the caller, nil if it does.
func (e endpoint) Probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	node, err := e.client()
	if err != nil {
		return err
	}
	answer, err := ownapi.New(node).Open(ctx, http.MethodGet, ownapi.PathSelf, nil)
	var unreachable *unreachableError
	switch {
	case errors.As(err, &unreachable):
		return unreachable
	case err != nil:
		return err
	}
	return answer.Close()
}
