package reach

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
)

// check is the name of the findings in doctor's table.
const check = "reachable"

// causes has the explanation for each way in which a port can be closed, in the order of the findings.
var causes = []struct {
	outcome     outcome
	likely, fix string
}{
	{
		rejected, "connections are rejected, probably by the machine's own firewall rules",
		"allow them on the machine (`sudo iptables -S` or `sudo nft list ruleset` shows its rules)",
	},
	{
		dropped, "nothing answers, so probably a cloud's security group, a router or ufw drops the packets",
		"allow them in the provider's firewall, and on the machine",
	},
	{
		refused, "connections are refused, so nothing listens at this address, or a rule on the machine refuses them",
		"see whether `meshswarm status` reports the ports, and check the node's --listen-addr and --publish-addr",
	},
}

// NotChecked returns the finding for a node to whose ports this computer has not connected.
func NotChecked(reason string) []api.Finding {
	return []api.Finding{{Check: check, State: api.FindingOK, Found: "not checked: " + reason}}
}

// explain returns the findings for the attempts at an address. untried is the number of further ports.
func (s *Swarm) explain(at netip.Addr, attempts []attempt, untried int) []api.Finding {
	by := map[outcome][]attempt{}
	for _, a := range attempts {
		if a.outcome == refused && a.idle {
			a.outcome = accepted
		}
		by[a.outcome] = append(by[a.outcome], a)
	}
	var found []api.Finding
	for _, c := range causes {
		if len(by[c.outcome]) == 0 {
			continue
		}
		fix := "unless that is intended, " + c.fix
		needsRoot := func(a attempt) bool { return a.number < 1024 }
		if c.outcome == refused && slices.ContainsFunc(by[refused], needsRoot) {
			fix = "`meshswarm doctor` on the machine says why; `node add --sudo` allows ports below 1024"
		}
		if c.outcome != refused {
			fix += fmt.Sprintf("; nodes also use UDP %d, which only `meshswarm doctor network` can test", s.meshPort)
		}
		text := fmt.Sprintf("this computer cannot reach %s on TCP %s: %s", at, describe(by[c.outcome]), c.likely)
		found = append(found, api.Finding{Check: check, State: api.FindingLimited, Found: text, Fix: fix})
	}
	switch {
	case len(found) > 0:
		return found
	case len(by[unsent]) > 0:
		return NotChecked(by[unsent][0].err.Error())
	case len(attempts) == 0:
		return NotChecked("it needs no open TCP port")
	}
	text := fmt.Sprintf("%s answers this computer on TCP %s", at, describe(attempts))
	if untried > 0 {
		text += fmt.Sprintf("; %d more ports were not tried", untried)
	}
	return []api.Finding{{Check: check, State: api.FindingOK, Found: text}}
}

// describe lists ports with their purposes: "2377 (for other nodes), 80, 443 (for sites)".
func describe(attempts []attempt) string {
	var words []string
	for i, a := range attempts {
		word := fmt.Sprint(a.number)
		if i+1 == len(attempts) || attempts[i+1].purpose != a.purpose {
			word += " (for " + a.purpose + ")"
		}
		words = append(words, word)
	}
	return strings.Join(words, ", ")
}
