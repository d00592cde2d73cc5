package firewall

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/egress"
)

// testFirewall is that of a machine with public addresses, in a swarm with the node 198.51.100.9.
func testFirewall() *Firewall {
	w := New(slog.New(slog.DiscardHandler))
	w.interfaceAddrs = func() (addrs []net.Addr, err error) {
		for _, text := range []string{"198.51.100.1/24", "2001:db8:1::1/64", "172.17.0.1/16"} {
			ip, subnet, _ := net.ParseCIDR(text)
			addrs = append(addrs, &net.IPNet{IP: ip, Mask: subnet.Mask})
		}
		return addrs, nil
	}
	w.localRoutes = func() ([]netip.Prefix, error) {
		return []netip.Prefix{netip.MustParsePrefix("10.8.0.0/24")}, nil
	}
	w.SetNodes(map[netip.Addr]bool{netip.MustParseAddr("198.51.100.9"): true})
	return w
}

func list(value string) *egress.List {
	if value == "" {
		return nil
	}
	return egress.In(map[string]string{egress.Label: value})
}

func to(text string) Destination { return Destination{To: netip.MustParseAddrPort(text)} }

func allows(f *Filter, text string) bool {
	_, ok := f.Check(to(text), Pass{})
	return ok
}

func learn(f *Filter, name, addr string) { f.Learn(name, []netip.Addr{netip.MustParseAddr(addr)}) }

// rotating returns the address with a number.
func rotating(i int) string { return fmt.Sprintf("[2001:db8:2::%x]:443", i) }

func rotate(f *Filter, name string, first, count int) {
	var addrs []netip.Addr
	for i := range count {
		addrs = append(addrs, to(rotating(first+i)).To.Addr())
	}
	for reply := range slices.Chunk(addrs, 100) {
		f.Learn(name, reply)
	}
}

func TestCheck(t *testing.T) {
	for value, cases := range map[string]struct{ allowed, refused string }{
		"":     {"10.0.0.1:22 198.51.100.1:22", ""},
		"none": {"", "192.0.2.1:443 192.0.2.1:0 203.0.113.1:443"},
		"public": {
			"192.0.2.1:443 198.51.100.2:22 [2001:db8:2::1]:80 [64:ff9b::192.0.2.1]:80",
			"10.0.0.5:443 100.64.0.1:80 198.51.100.1:22 198.51.100.9:22 [2001:db8:1::1]:22 [2001:db8:1::77]:631 " +
				"[64:ff9b::10.0.0.1]:80 [64:ff9b::198.51.100.1]:22 [2002:c633:6401::1]:22",
		},
		"192.0.2.0/24:5432": {"192.0.2.1:5432 192.0.2.1:0 [64:ff9b::192.0.2.1]:5432", "192.0.2.1:443 192.0.3.1:5432"},
		"api.example.com:443,*.lan": {
			"192.0.2.1:443 192.0.2.1:0 10.0.0.5:22", "192.0.2.1:80 192.0.2.2:443 203.0.113.1:443 172.17.0.1:80",
		},
		"fixed.example.com:443,host.docker.internal:80": {
			"203.0.113.1:443 172.17.0.1:80 198.51.100.1:80", "203.0.113.1:80 172.17.0.1:22 172.17.0.2:80",
		},
	} {
		f := testFirewall().Open(Task{List: list(value), Hosts: []string{
			"203.0.113.1 other.example.com Fixed.example.com", "host-gateway host.docker.internal", "nonsense",
		}})
		learn(f, "api.example.com", "192.0.2.1")
		learn(f, "other.example.com", "192.0.2.2")
		learn(f, "nas.lan", "10.0.0.5")
		for want, all := range map[bool]string{true: cases.allowed, false: cases.refused} {
			for text := range strings.FieldsSeq(all) {
				if allows(f, text) != want {
					t.Errorf("%q: %s: want %t", value, text, want)
				}
			}
		}
	}
}

func TestPrivateAddressBehindOwnNAT64(t *testing.T) {
	f := testFirewall().Open(Task{List: list("public")})
	for behind, want := range map[string]bool{"10.0.0.1": false, "192.0.2.1": true} {
		d := Destination{netip.MustParseAddrPort("[2001:db8:64::" + behind + "]:80"), netip.MustParseAddr(behind)}
		if _, got := f.Check(d, Pass{}); got != want {
			t.Errorf("%s: got %t", behind, got)
		}
	}
}

func TestNothingIsPublicWithoutOwnAddresses(t *testing.T) {
	w := testFirewall()
	w.interfaceAddrs = func() ([]net.Addr, error) { return nil, errors.New("too many open files") }
	if w.IsPublic(netip.MustParseAddr("198.51.100.1")) {
		t.Error("the machine's address is public")
	}
}

func TestFullTableDropsFromTheLargestName(t *testing.T) {
	task := Task{List: list("*.example.com"), File: filepath.Join(t.TempDir(), "learned")}
	f := testFirewall().Open(task)
	learn(f, "db.example.com", "192.0.2.3")
	learn(f, "store.example.com", "192.0.2.1")
	learn(f, "store.example.com", "192.0.2.2")
	open, _ := f.Check(to("192.0.2.2:443"), Pass{})
	const step, steps = 1000, 20
	for i := range steps {
		rotate(f, "store.example.com", i*step, step)
		if !allows(f, "192.0.2.1:443") {
			t.Fatalf("an address in use was dropped after %d others", (i+1)*step)
		}
	}
	for name, f := range map[string]*Filter{"this agent": f, "the next": testFirewall().Open(task)} {
		if !allows(f, "192.0.2.1:443") || !allows(f, rotating(steps*step-6000)) || allows(f, "192.0.2.2:443") {
			t.Errorf("%s has the wrong addresses", name)
		}
		if !allows(f, "192.0.2.3:443") {
			t.Errorf("%s has lost the only address of an idle name", name)
		}
		if f.learned.pairs > maxLearned || f.file.lines > maxLearned {
			t.Errorf("%s has %d pairs, and %d lines", name, f.learned.pairs, f.file.lines)
		}
	}
	for value, want := range map[string]bool{"store.example.com": true, "db.example.com": false} {
		f.SetList(list(value))
		if _, got := f.Check(to("192.0.2.2:443"), open); got != want {
			t.Errorf("the open connection with the list %s: got %t", value, got)
		}
	}
}

func TestNamesOfOneAddressAreBounded(t *testing.T) {
	f := testFirewall().Open(Task{List: list("*.example.com"), File: filepath.Join(t.TempDir(), "learned")})
	const addresses = 100
	for i := range 3 * maxLearned / addresses {
		rotate(f, fmt.Sprint(i, ".example.com"), 0, addresses)
	}
	if f.learned.pairs != addresses*maxNames || f.file.lines > 2*maxLearned+addresses {
		t.Errorf("%d pairs, and %d lines", f.learned.pairs, f.file.lines)
	}
}

func TestFileHasOnlyWhatIsNeeded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "learned")
	f := testFirewall().Open(Task{File: path})
	expect := func(when, want string) {
		t.Helper()
		if got, _ := os.ReadFile(path); string(got) != want {
			t.Errorf("%s: the file has %q, want %q", when, got, want)
		}
	}
	rotate(f, "store.example.com", 0, 2*maxWithoutList)
	learn(f, "api.example.com", "192.0.2.1")
	expect("without a list", "")
	if f.learned.pairs > maxWithoutList {
		t.Errorf("%d pairs without a list", f.learned.pairs)
	}
	f.SetList(list("public"))
	learn(f, "other.example.com", "192.0.2.2")
	expect("with public", "")
	f.SetList(list("api.example.com"))
	learn(f, "api.example.com", "192.0.2.1")
	expect("with a name", "192.0.2.1 api.example.com\n")
}

// In an upgrade, the old agent answers queries after the new one has opened the file.
func TestNewAgentLearnsFromOld(t *testing.T) {
	task := Task{List: list("*.example.com"), File: filepath.Join(t.TempDir(), "learned")}
	old, next := testFirewall().Open(task), testFirewall().Open(task)
	learn(old, "api.example.com", "192.0.2.1")
	if !allows(next, "192.0.2.1:443") {
		t.Error("an appended address is refused")
	}
	rotate(old, "store.example.com", 0, maxLearned+1)
	if !allows(next, rotating(maxLearned)) {
		t.Error("an address of a replaced file is refused")
	}
}

func TestFileIsCompletedAfterFailure(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "missing")
	task := Task{List: list("*.example.com"), File: filepath.Join(dir, "learned")}
	f := testFirewall().Open(task)
	learn(f, "a.example.com", "192.0.2.1")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	learn(f, "b.example.com", "192.0.2.2")
	if !allows(f, "192.0.2.1:443") || !allows(testFirewall().Open(task), "192.0.2.1:443") {
		t.Error("the address whose write has failed is refused")
	}
}

// Later versions have to read these lines, too.
func FuzzLearnedFile(f *testing.F) {
	f.Add("2001:db8::1 b.example.com\n")
	f.Add("\x00\x00 x\n192.0.2.9\n192.0.2.9 cut.exam")
	f.Fuzz(func(t *testing.T, tail string) {
		task := Task{List: list("*.example.com"), File: filepath.Join(t.TempDir(), "learned")}
		if err := os.WriteFile(task.File, []byte("192.0.2.1 a.example.com\n"+tail), 0o600); err != nil {
			t.Fatal(err)
		}
		if len(tail) < maxNames && !allows(testFirewall().Open(task), "192.0.2.1:443") {
			t.Error("the first line is lost")
		}
	})
}

func refusalsOf(w *Firewall) string {
	var all []string
	for _, r := range w.Refusals("s") {
		all = append(all, fmt.Sprintf("%s/%s:%d×%d", r.Protocol, r.Host, r.Port, r.Count))
	}
	return strings.Join(all, " ")
}

func TestRefusals(t *testing.T) {
	w := testFirewall()
	f := w.Open(Task{ServiceID: "s", List: list("api.example.com:443")})
	learn(f, "api.example.com", "192.0.2.1")
	f.Refuse("tcp", to("10.0.0.1:22"))
	f.Refuse("udp", to("192.0.2.1:80"))
	f.AdmitQuery("other.example.com")
	w.Open(Task{ServiceID: "s", List: f.List()}).Refuse("tcp", to("10.0.0.1:22"))
	if got := refusalsOf(w); got != "tcp/10.0.0.1:22×2 dns/other.example.com:0×1 udp/api.example.com:80×1" {
		t.Errorf("got %s", got)
	}
	if all := w.Refusals("s"); all[0].Addr != "" || !all[0].Private || all[2].Addr != "192.0.2.1" || all[2].Private {
		t.Errorf("the addresses: %+v", all)
	}
	w.ForgetAllowed("s", list("*.example.com"))
	if got := refusalsOf(w); got != "tcp/10.0.0.1:22×2" {
		t.Errorf("after a change: %s", got)
	}
	for port := range 2 * maxRefusals {
		f.Refuse("tcp", to(fmt.Sprint("10.0.0.1:", port)))
	}
	if got := w.Refusals("s"); len(got) != maxRefusals || got[0].Port != 2*maxRefusals-1 {
		t.Errorf("after a scan: %s", refusalsOf(w))
	}
	for i := range 2 * maxServices {
		w.Open(Task{ServiceID: fmt.Sprint(i)}).Refuse("tcp", to("10.0.0.1:22"))
	}
	if got := len(w.refusals.byService); got != maxServices {
		t.Errorf("%d services", got)
	}
}

func TestNamesThatNobodyMeant(t *testing.T) {
	for queries, want := range map[string]string{
		"x.example.com x.example.com.corp.lan":                   "x.example.com",
		"x.example.com.corp.lan x.example.com":                   "x.example.com",
		"api.example.com api.example.com.corp.lan":               "",
		"db.corp.lan db.corp.lan.corp.lan":                       "db.corp.lan",
		"db.eu.corp.lan":                                         "db.eu.corp.lan",
		"db db.corp.lan":                                         "db",
		"nas nas.corp.lan":                                       "",
		"1.2.0.192.in-addr.arpa localhost localhost.corp.lan":    "",
		"_http._tcp.example.com _http._tcp.example.com.corp.lan": "",
		"_mongodb._tcp.api.example.com":                          "_mongodb._tcp.api.example.com",
	} {
		w := testFirewall()
		f := w.Open(Task{ServiceID: "s", List: list("api.example.com,nas.corp.lan"), Search: []string{"Corp.lan."}})
		for name := range strings.FieldsSeq(queries) {
			if f.AdmitQuery(name) {
				learn(f, name, "192.0.2.1")
			}
		}
		if want != "" {
			want = "dns/" + want + ":0×1"
		}
		if got := refusalsOf(w); got != want {
			t.Errorf("%s: got %q, want %q", queries, got, want)
		}
	}
}
