package dns

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/miekg/dns"
)

// stacks are two stacks, one and two, with a network each and one that they share. Both have a service db in each of
// their networks.
func stacks() []Network {
	noVIP := func(netip.Addr) bool { return false }

	of := func(stack, a string) Name { return Name{Owner: stack + "_db", Stack: stack, Addrs: addrs(a)} }
	plain := Name{Owner: "plain", Addrs: addrs("10.3.0.9")}
	return []Network{
		{ID: "a", IsVIP: noVIP, Name: "proxy", Names: map[string][]Name{
			"db":     {of("one", "10.1.0.2"), of("two", "10.1.0.3")},
			"one_db": {of("one", "10.1.0.2")},
			"two_db": {of("two", "10.1.0.3")},
			"mail":   {{Owner: "two_mail", Stack: "two", Addrs: addrs("10.1.0.4")}},
			"plain":  {plain},
		}},
		{ID: "b", IsVIP: noVIP, Name: "one_default", Names: map[string][]Name{
			"db": {of("one", "10.2.0.2")}, "one_db": {of("one", "10.2.0.2")},
		}},
		{ID: "c", IsVIP: noVIP, Name: "back", Internal: true, Names: map[string][]Name{
			"plain": {{Owner: "other", Addrs: addrs("10.4.0.9")}},
		}},
		{ID: "d", IsVIP: noVIP, Name: "shop", Names: map[string][]Name{}},
	}
}

// If several stacks have a name on a network that they share, each gets its own service. Other names that several
// networks have are looked up in the most private one.
func TestNamesOfStacks(t *testing.T) {
	all := stacks()
	for _, tt := range []struct {
		name, stack string
		networks    []int // of stacks()
		query       string
		want        []string // nil: unknown
	}{
		{"own network first", "one", []int{0, 1}, "db", []string{"10.2.0.2"}},
		{"the other way round", "one", []int{1, 0}, "db", []string{"10.2.0.2"}},
		{"shared network only", "one", []int{0}, "db", []string{"10.1.0.2"}},
		{"the other stack", "two", []int{0}, "db", []string{"10.1.0.3"}},
		{"the other stack by its full name", "one", []int{0, 1}, "two_db", []string{"10.1.0.3"}},
		{"what only the other stack has", "one", []int{0, 1}, "mail", []string{"10.1.0.4"}},
		{"a third stack shares the alias", "three", []int{0}, "db", []string{"10.1.0.2", "10.1.0.3"}},
		{"no stack, an internal network first", "", []int{0, 2}, "plain", []string{"10.4.0.9"}},
		{"in a network", "one", []int{0, 1}, "db.proxy", []string{"10.1.0.2"}},
		{"in another one", "two", []int{0, 1}, "db.one_default", []string{"10.2.0.2"}},
		{"in a network that the task does not have", "two", []int{0}, "db.one_default", nil},
		{"unknown in a network", "one", []int{0, 1}, "mail.one_default", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var nets []*Network
			for _, i := range tt.networks {
				nets = append(nets, &all[i])
			}
			got, _, ok := NewNames(nets, tt.stack).lookup(tt.query)
			if ok != (tt.want != nil) || !slices.Equal(got, addrs(tt.want...)) {
				t.Errorf("%s is %v, %v; want %v", tt.query, got, ok, tt.want)
			}
		})
	}
}

// Queries for names of the swarm never leave the node; those for names that may be a domain do.
func TestInternalNames(t *testing.T) {
	all := stacks()
	names := NewNames([]*Network{&all[0], &all[1], &all[3], {Name: "internal"}, {Name: "lan"}}, "one")
	for name, want := range map[string]bool{
		"gone.one_default": true, "gone.proxy": true, "one_gone": true, "db.two_default": true, "tasks.gone": true,
		"example.com": false, "www.example.shop": false, "nas": false, "_http._tcp.example.com": false,
		"tasks.example.com": false, "tasks.org": false,
		"db.eu.compute.internal": false, "nas.lan": false, "tasks.lan": false, "www.office.proxy": false,
		"peers.gone": true, "tasks.gone.proxy": true, "2.gone.proxy": true,
		"gone.2.iamy8re96r78bnw635mxdqfb6.proxy": true,
	} {
		if got := names.internal(name); got != want {
			t.Errorf("%s is internal: %v, want %v", name, got, want)
		}
	}
}

func TestReverseNamesContainTheNetwork(t *testing.T) {
	n := Network{Name: "one_default", PTR: map[netip.Addr]string{netip.MustParseAddr("10.2.0.2"): "one_db"}}
	req := new(dns.Msg).SetQuestion("2.0.2.10.in-addr.arpa.", dns.TypePTR)
	r, ok := NewNames([]*Network{&n}, "").answer(req)
	if !ok || len(r.Answer) != 1 || r.Answer[0].(*dns.PTR).Ptr != "one_db.one_default." {
		t.Errorf("%v, %v", r, ok)
	}
}
