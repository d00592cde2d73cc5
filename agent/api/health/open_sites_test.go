package health

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestOpenSiteIsAnError(t *testing.T) {
	const why = "is open without the auth of a.test"
	got := openSiteProblems([]api.Site{{Route: "a.test/api", Service: "api", OpenProblem: why}})
	if len(got) != 1 || got[0].Severity != Error || got[0].Name != "a.test/api" || got[0].Text != why {
		t.Errorf("got %+v, want an error that a.test/api %s", got, why)
	}
}
