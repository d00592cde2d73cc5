package health

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// TestPublicSiteProblems: both filters keep the advice for sites and their records, and drop the private parts.
func TestPublicSiteProblems(t *testing.T) {
	const advice, command = "use a name in a domain of yours", "meshswarm node ls"
	problem := reason.Sprintf("it leads to %s: "+advice, reason.Private("hush.test"))
	var records state.HostRecords
	records.SetProblem(problem, reason.Public(command))
	stats := api.Stats{
		TroubledSites:   []api.Site{{Host: "a.test", Problem: problem.String(), Reasons: reason.TableOf(problem)}},
		TroubledRecords: map[string]state.HostRecords{"a.test": records},
	}
	whole, _ := json.Marshal(stats)
	answer, err := allowlist.Stats.Reduce(whole)
	if err != nil {
		t.Fatal(err)
	}
	var reduced api.Stats
	if err := json.Unmarshal(answer, &reduced); err != nil {
		t.Fatal(err)
	}

	const want = "it leads to …: " + advice + " " + reason.Hidden
	digest, _, _ := strings.Cut(string(reason.TableOf(problem)), ",")
	for name, got := range map[string]api.Stats{
		"Reduce": reduced,
		"Copy":   allowlist.Copy(allowlist.Stats, stats),
		"both":   allowlist.Copy(allowlist.Stats, reduced),
	} {
		site, r := got.TroubledSites[0], got.TroubledRecords["a.test"]
		if site.Problem != want || r.Problem != want || r.Command != command {
			t.Errorf("%s: got %+v and %+v", name, site, r)
		}
		if strings.Contains(string(site.Reasons+r.Reasons), digest) {
			t.Errorf("%s: a table has the digest of the private text", name)
		}
	}
}
