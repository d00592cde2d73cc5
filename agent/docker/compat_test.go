package docker

import (
	"net/http"
	"testing"
)

// A program for version 0.1 can still inspect an engine.
func TestOldNames(t *testing.T) {
	e, err := AskEngine(t.Context(), podmanAPI(t, map[string]http.HandlerFunc{
		"GET info": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`{"Name":"one"}`)) },
	}))
	if err != nil || e.Name != "one" {
		t.Errorf("%+v, %v", e, err)
	}
}
