package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// recordProblems reports the hosts whose DNS records have a problem or are unused. Hosts with the same problem are
// reported together.
func recordProblems(records map[string]state.HostRecords) (found []Problem) {
	hosts := map[Problem][]string{}
	for _, host := range slices.Sorted(maps.Keys(records)) {
		r := records[host]
		p := Problem{
			Severity: Warning, Kind: KindSite, Topic: "dns", Command: cmp.Or(r.Command, "meshswarm web ls"),
			Text: "has a DNS problem: " + r.Problem,
			Code: CodeDNSRecord,
		}
		if !r.Unused.IsZero() {
			p.Severity, p.Topic = Info, "unused records"
			p.Text = "was removed or no longer has the dns option: its address records remain, but are no longer " +
				"updated; delete them at your DNS provider if you do not need the domain"
		}
		hosts[p] = append(hosts[p], host)
	}
	for p, names := range hosts {
		p.ID, p.Name = names[0], names[0]
		if len(names) > 1 {
			p.Text += fmt.Sprintf(" (%d hosts in all)", len(names))
		}
		found = append(found, p)
	}
	return found
}
