package dataplane

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
)

func TestShortageOfPortsIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	p := &Plane{Budget: budget.ForMemory(0), Assignments: &Assignments{}}
	p.cfg.Settings.Logger = slog.New(slog.NewTextHandler(&log, nil))

	logged := map[loggedShortage]time.Time{}
	for range 2 {
		p.Budget.LackPort("shop", netip.MustParseAddrPort("192.0.2.1:5432"))

		select {
		case <-p.Budget.Changed():
			p.logRefusals(p.Budget.State(), logged)
		default:
			t.Fatal("the budget has not signalled the shortage")
		}
	}

	const want = "service=shop cause=ports addr=192.0.2.1:5432"
	if strings.Count(log.String(), want) != 1 {
		t.Errorf("the log has %q, want one line with %q", log.String(), want)
	}
}
