package facts

import (
	"context"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// machine is an engine with paths. A look at /hangs never returns.
type machine struct {
	describes
	paths *sync.Map
}

func (m machine) BindSource(ctx context.Context, path string) (state.BindSource, error) {
	if path == "/hangs" {
		<-ctx.Done()
	}
	if _, ok := m.paths.Load(path); ok {
		return state.SourcePresent, nil
	}
	return state.SourceMissing, nil
}

func TestSourcesAreWatched(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		engine, changes := machine{paths: new(sync.Map)}, make(chan struct{}, 10)
		f := newFacts(Config{
			Engine: engine, Changed: func() { changes <- struct{}{} }, Trusts: func() []string { return nil },
		})
		close(f.looked)
		go f.followSources(t.Context())
		want := func(answers map[string]state.BindSource, reports int) {
			t.Helper()
			synctest.Wait()
			if got := f.Get().BindSources; !maps.Equal(got, answers) || len(changes) != reports {
				t.Errorf("%v after %d reports, want %v after %d", got, len(changes), answers, reports)
			}
		}
		f.WatchSources([]string{"/hangs", "/later"})
		want(map[string]state.BindSource{"/later": state.SourceMissing}, 1)

		engine.paths.Store("/later", true)
		<-time.After(3 * sourcesEvery) // on the bubble's clock
		want(map[string]state.BindSource{"/later": state.SourcePresent}, 2)

		f.WatchSources(nil)
		<-time.After(3 * sourcesEvery) // on the bubble's clock
		want(nil, 2)
	})
}
