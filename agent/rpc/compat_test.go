package rpc

import (
	"net/http"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/secrets"
)

// A program for version 0.1 can still call with and without a certificate.
func TestOldNames(t *testing.T) {
	h := newHarness(t, Limits{}, func(s *Server) {
		s.handle(post("/answers", AccessAnyone), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			WriteJSON(w, s.Answers("w1", r.RemoteAddr, time.Minute))
		}))
	})
	var known bool
	if err := h.call("w1", "/answers", &known); err != nil || !known {
		t.Errorf("with a certificate: %t, %v", known, err)
	}
	c := h.client(h.identity("w1", secrets.RoleWorker))
	if err := c.CallBare(t.Context(), h.addr, "/answers", struct{}{}, &known); err != nil || known {
		t.Errorf("without a certificate: %t, %v", known, err)
	}
}
