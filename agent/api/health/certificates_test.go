package health

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestCertificateProblems(t *testing.T) {
	now := time.Date(2030, 1, 2, 3, 0, 0, 0, time.UTC)
	var got []string
	for _, p := range certificateProblems([]api.Site{
		{Host: "a", State: api.SitePending},
		{Host: "b", State: api.SiteFailed, Problem: "refused", Retry: now.Add(time.Hour)},
		{Host: "c", State: api.SiteAtRisk, Problem: "rotate", Expires: now.Add(time.Hour)},
		{Host: "d", State: api.SiteFailed, Problem: "rotate", Expires: now.Add(-time.Hour)},
		{Route: "e/x", State: api.SiteReady, AuthProblem: "no service"},
	}, now) {
		got = append(got, p.Severity+": "+p.Name+" "+p.Text+" → "+p.Command)
	}
	if diff := cmp.Diff([]string{
		"info: a is waiting for its certificate → meshswarm web ls",
		"error: b has no certificate: refused (next attempt: Jan 2 04:00 UTC) → meshswarm web retry b",
		"warning: c has a certificate that expires at 2030-01-02 04:00 UTC: rotate → meshswarm web ls",
		"error: d has a certificate that expired at 2030-01-02 02:00 UTC: rotate → meshswarm web ls",
		"error: e/x rejects every visitor: no service → meshswarm web ls",
	}, got); diff != "" {
		t.Error(diff)
	}
}
