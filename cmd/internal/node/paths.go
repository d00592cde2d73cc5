package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"sort"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/fvbommel/sortorder"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// ShowPaths is `doctor network`: it shows how the node reaches each of the others.
func ShowPaths(ctx context.Context, p *command.Program, asJSON bool) error {
	node, err := p.Client()
	if err != nil {
		return err
	}
	defer node.Close()
	peers, err := api.New(node).Peers(ctx, api.ProbeOptions{Measure: true})
	if err != nil {
		return err
	}
	if asJSON {
		e := json.NewEncoder(p.Out)
		e.SetIndent("", "    ")
		return e.Encode(peers)
	}
	return printPaths(p, peers)
}

func printPaths(p *command.Program, peers []api.PeerProbe) error {
	if len(peers) == 0 {
		fmt.Fprintln(p.Out, "There are no other nodes.")
		return nil
	}
	sort.SliceStable(peers, func(i, j int) bool { return sortorder.NaturalLess(peers[i].Hostname, peers[j].Hostname) })
	w := tabwriter.NewWriter(p.Out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "NODE\tADDRESS\tWAY\tROUND TRIP\tLOSS\tMTU\tNAT")
	var hints []string
	nodes := map[string][]string{} // by hint
	for _, peer := range peers {
		trip, loss, mtu := "-", "-", "-"
		if peer.RTT > 0 && peer.Err == "" {
			trip = peer.RTT.Round(10 * time.Microsecond).String()
		}
		if peer.Pings > 0 {
			loss = fmt.Sprintf("%d%%", 100*peer.Lost/peer.Pings)
		}
		if peer.MTU > 0 {
			mtu = fmt.Sprint(peer.MTU)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", peer.Hostname, cmp.Or(peer.Direct, peer.Addr, "-"),
			PathTo(peer),
			trip, loss, mtu, output.OrDash(peer.NAT))
		if hint := pathHint(peer); hint != "" {
			if nodes[hint] == nil {
				hints = append(hints, hint)
			}
			nodes[hint] = append(nodes[hint], peer.Hostname)
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(p.Out, "\nNAT of this node: %s\n", cmp.Or(peers[0].OwnNAT, "unknown"))
	for _, hint := range hints {
		fmt.Fprintf(p.Out, "%s: %s.\n", strings.Join(nodes[hint], ", "), hint)
	}
	return nil
}

// pathHint says what would make the path to a node direct; "" if there is nothing to do.
func pathHint(p api.PeerProbe) string {
	port := "UDP port " + p.Addr[strings.LastIndex(p.Addr, ":")+1:]
	behind := func(nat string) bool { return nat != "" && nat != "none" }
	switch path := PathTo(p); {
	case path == "direct" && p.Lost*10 > p.Pings: // there and back
		return "the direct path has high packet loss. Under load, traffic is relayed by a manager"
	case path == "direct", path == "down":
		return ""
	case p.Addr == "":
		return "joined, but never started. Start the node there, or remove it"
	case path == "none":
		return "no path. Let " + port + " through between the two machines, or TCP from both to one manager's " +
			"control port"
	case p.Avoided > 0:
		return fmt.Sprintf("the direct path failed or lost too many packets, and is avoided for another %v. Look for "+
			"what drops or throttles UDP", max(p.Avoided.Round(time.Second), time.Second))
	case p.OwnNAT == "" && p.NAT != "":
		return "this node cannot reach any other over UDP. For a direct path, let UDP out of this machine, and its " +
			"answers in"
	case p.NAT == "" && p.OwnNAT != "":
		return "that node cannot reach any other over UDP. For a direct path, let UDP out there, and its answers in"
	case p.NAT == "":
		return "neither side can reach any node over UDP. For a direct path, let " + port + " through between them"
	case behind(p.NAT) && behind(p.OwnNAT):
		return "both sides are behind NATs. For a direct path, forward " + port + " on one of the routers, and give " +
			"that node the router's address with --advertise-addr"
	case behind(p.NAT):
		return "behind a NAT. For a direct path, open this machine's UDP port (--data-path-port)"
	}
	return "for a direct path, let this machine reach " + port + " there"
}
