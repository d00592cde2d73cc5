package docker

import (
	"net/http"
	"testing"
)

// TestRemovalUnderWay: if the engine is already removing a container, removeContainer waits until it is gone.
func TestRemovalUnderWay(t *testing.T) {
	requests := 0
	e := &Executor{api: podmanAPI(t, map[string]http.HandlerFunc{
		"DELETE containers/one": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if requests++; requests < 3 {
				w.WriteHeader(http.StatusConflict)
				_, _ = w.Write([]byte(`{"message":"removal of container one is already in progress"}`))
				return
			}
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte(`{"message":"No such container: one"}`))
		},
	})}
	if err := e.removeContainer(t.Context(), "one"); err != nil || requests != 3 {
		t.Errorf("%v after %d requests", err, requests)
	}
}

func TestRemovalWhileTheProcessExits(t *testing.T) {
	for failures, succeeds := range map[int]bool{1: true, removalTries: false} {
		requests := 0
		e := &Executor{api: podmanAPI(t, map[string]http.HandlerFunc{
			"DELETE containers/one": func(w http.ResponseWriter, _ *http.Request) {
				if requests++; requests <= failures {
					http.Error(w, "container state improper: stopped", http.StatusInternalServerError)
					return
				}
				w.WriteHeader(http.StatusNoContent)
			},
		})}
		if err := e.removeContainer(t.Context(), "one"); (err == nil) != succeeds {
			t.Errorf("after %d failures: %v", failures, err)
		}
	}
}
